//! Delays process exit until queued calls are delivered.
//!
//! Executors commonly send a terminal status update and call `System.exit` on the next line.

use std::sync::Once;
use std::time::{Duration, Instant};

use mesolith_framework::transport::outbox::Undelivered;

/// Maximum time that `stop()` or process exit waits for queued calls.
pub(crate) const FLUSH_TIMEOUT: Duration = Duration::from_secs(10);

/// Makes process exit wait for undelivered calls, for at most [`FLUSH_TIMEOUT`].
#[expect(unsafe_code, reason = "std has no exit hook")]
pub(super) fn delay() {
    static REGISTER: Once = Once::new();
    REGISTER.call_once(|| {
        // SAFETY: the handler does not unwind, and only reads an atomic and sleeps.
        unsafe { libc::atexit(wait_for_calls) };
    });
}

extern "C" fn wait_for_calls() {
    let start = Instant::now();
    while Undelivered::any() && start.elapsed() < FLUSH_TIMEOUT {
        std::thread::sleep(Duration::from_millis(2));
    }
}
