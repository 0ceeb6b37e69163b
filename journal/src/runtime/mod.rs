//! Time, tasks and randomness for the journal and the leader loop.
//!
//! Shipped builds use tokio and the operating system directly. With the `simulation` feature, a thread can install a
//! deterministic replacement. Code on top of this module starts no threads in a simulation, and its `select!` is `biased`.

#[cfg(not(feature = "simulation"))]
mod native;
#[cfg(feature = "simulation")]
mod raft;
#[cfg(feature = "simulation")]
mod simulated;

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::{BoxFuture, select};
use tokio::sync::oneshot;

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

/// Runs `task`, which may block, on a new thread; in place if none can be started. Dropping the future cancels it.
/// The thread holds `alive` until the blocking calls that the task started have returned.
pub(crate) async fn on_own_thread(name: &str, alive: Arc<()>, task: BoxFuture<'static, ()>) {
    if is_simulated() {
        return task.await;
    }
    // A thread that is ready returns the channel on which it takes the task.
    let (ready, started) = oneshot::channel();
    let (mut finished, has_finished) = oneshot::channel::<()>();
    let _detached = std::thread::Builder::new().name(name.into()).spawn(move || {
        let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() else {
            return;
        };
        let (sender, receiver) = oneshot::channel::<BoxFuture<'static, ()>>();
        let _ = ready.send(sender);
        if let Ok(task) = receiver.blocking_recv() {
            runtime.block_on(async {
                select(Box::pin(finished.closed()), task).await;
            });
        }
        // Dropping the runtime waits for its blocking calls.
        drop(runtime);
        drop(alive);
    });
    let Ok(sender) = started.await else { return task.await };
    let _ = sender.send(task);
    let _ = has_finished.await;
}

/// Cancels a task when it is dropped.
#[derive(Debug)]
pub struct AbortOnDrop(pub JoinHandle<()>);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}
