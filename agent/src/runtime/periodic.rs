//! Repeats blocking work on a thread of its own.

use std::sync::mpsc;
use std::time::Duration;

/// Runs `work` with the pauses that it returns, until the result is dropped.
pub(super) fn repeat(
    name: &str,
    mut work: impl FnMut() -> Duration + Send + 'static,
) -> mpsc::Sender<()> {
    let (running, stopped) = mpsc::channel();
    let run = move || while stopped.recv_timeout(work()) == Err(mpsc::RecvTimeoutError::Timeout) {};
    if let Err(error) = std::thread::Builder::new().name(name.into()).spawn(run) {
        tracing::error!(name, %error, "cannot start a thread; its monitor is disabled");
    }
    running
}
