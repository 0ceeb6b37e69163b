//! Time, tasks and randomness for the journal and the leader loop.
//!
//! Shipped builds use tokio and the operating system directly. With the `simulation` feature, a thread can install a
//! deterministic replacement. Code on top of this module starts no threads of its own, and its `select!` is `biased`.

#[cfg(not(feature = "simulation"))]
mod native;
#[cfg(feature = "simulation")]
mod raft;
#[cfg(feature = "simulation")]
mod simulated;

use std::time::{Duration, Instant};

#[cfg(not(feature = "simulation"))]
pub use native::*;
#[cfg(not(feature = "simulation"))]
pub(crate) use openraft::impls::TokioRuntime as RaftRuntime;
#[cfg(feature = "simulation")]
pub(crate) use raft::RaftRuntime;
#[cfg(feature = "simulation")]
pub use simulated::*;

/// Returns the time since `start`.
pub fn elapsed(start: Instant) -> Duration {
    now().saturating_duration_since(start)
}

/// Returns a random number from 0 to 1.
pub(crate) fn jitter() -> f64 {
    random() as f64 / u64::MAX as f64
}

/// Cancels a task when it is dropped.
#[derive(Debug)]
pub struct AbortOnDrop(pub JoinHandle<()>);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}
