//! Runs an allocator module outside the leader loop, and falls back to DRF while it fails.

mod explain;
mod request;
mod session;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use modules::Module;
use protocol_server::metrics::Metrics;
use statemachine::allocator::Allocate;
use statemachine::{Command, State, Time};
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;

pub use self::session::AllocatorSession;

/// Minimum interval between trial calls to a failed module.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// The module in `--allocator`.
#[derive(Debug)]
pub(crate) struct AllocatorModule {
    module: Arc<Module>,
    session: Arc<Mutex<AllocatorSession>>,
    is_active: AtomicBool,
    fallbacks: AtomicU64,
}

impl AllocatorModule {
    pub(crate) fn new(session: AllocatorSession) -> Self {
        Self {
            module: Arc::clone(&session.module),
            session: Arc::new(Mutex::new(session)),
            is_active: AtomicBool::new(true),
            fallbacks: AtomicU64::new(0),
        }
    }

    /// Returns the command for one cycle: the module's proposals, or the built-in allocation.
    pub(super) async fn allocate(
        self: Arc<Self>,
        state: State,
        cycle: Allocate,
        now: Time,
    ) -> Command {
        if self.is_active() {
            let (mut session, cycle) =
                (Arc::clone(&self.session).lock_owned().await, cycle.clone());
            let error = match spawn_blocking(move || session.propose(&state, cycle, now)).await {
                Ok(Ok(proposed)) => return proposed.into(),
                Ok(Err(error)) => error.to_string(),
                Err(error) => error.to_string(),
            };
            tracing::warn!(error, "allocator module failed; falling back to DRF");
            self.is_active.store(false, Ordering::Relaxed);
        } else {
            Arc::clone(&self).retry(state, now);
        }
        self.fallbacks.fetch_add(1, Ordering::Relaxed);
        cycle.into()
    }

    /// Makes a trial call in the background and discards its proposals, so that a hung module delays no further cycle.
    fn retry(self: Arc<Self>, state: State, now: Time) {
        let Ok(mut session) = Arc::clone(&self.session).try_lock_owned() else { return };
        spawn_blocking(move || {
            if session.propose_all(&state, now).is_ok() {
                tracing::info!(module = self.module.name(), "allocator module recovered");
                self.is_active.store(true, Ordering::Relaxed);
            } else {
                std::thread::sleep(RETRY_INTERVAL);
            }
        });
    }

    fn is_active(&self) -> bool {
        self.is_active.load(Ordering::Relaxed)
    }

    pub(crate) fn add_metrics(&self, metrics: &mut Metrics) {
        metrics.gauge("allocator/module/active", f64::from(u8::from(self.is_active())));
        metrics
            .counter("allocator/module/fallbacks", self.fallbacks.load(Ordering::Relaxed) as f64);
    }
}
