//! Delays process exit until queued calls are delivered.
//!
//! Executors commonly send a terminal status update and call `System.exit` on the next line.

use std::sync::Once;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

/// Maximum time that `stop()` or process exit waits for queued calls.
pub(crate) const FLUSH_TIMEOUT: Duration = Duration::from_secs(10);

static GUARDS: AtomicUsize = AtomicUsize::new(0);

/// Delays process exit until it is dropped, for at most [`FLUSH_TIMEOUT`].
pub(crate) struct ExitGuard(());

impl ExitGuard {
    #[expect(unsafe_code, reason = "std has no exit hook")]
    pub(crate) fn new() -> Self {
        static REGISTER: Once = Once::new();
        REGISTER.call_once(|| {
            // SAFETY: the handler does not unwind, and only reads an atomic and sleeps.
            unsafe { libc::atexit(wait_for_guards) };
        });
        GUARDS.fetch_add(1, Ordering::Relaxed);
        Self(())
    }
}

impl Drop for ExitGuard {
    fn drop(&mut self) {
        GUARDS.fetch_sub(1, Ordering::Relaxed);
    }
}

extern "C" fn wait_for_guards() {
    let start = Instant::now();
    while GUARDS.load(Ordering::Relaxed) > 0 && start.elapsed() < FLUSH_TIMEOUT {
        std::thread::sleep(Duration::from_millis(2));
    }
}
