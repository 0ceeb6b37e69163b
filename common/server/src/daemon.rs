//! Runs a daemon behind a non-generic entry point.
//!
//! An `async fn` is compiled in the crate that polls it, with everything it awaits or spawns. Boxing
//! the daemon's future in a non-generic function compiles it once, in its own crate, instead of in
//! every binary and test that starts it.

pub use tokio_util::sync::CancellationToken;

/// Starts a daemon and waits for it to end. Cancels its token when `shutdown` completes.
pub async fn run_until<D: Future + Unpin>(
    shutdown: impl Future<Output = ()>,
    start: impl FnOnce(CancellationToken) -> D,
) -> D::Output {
    let stop = CancellationToken::new();
    let mut daemon = start(stop.clone());
    tokio::select! {
        result = &mut daemon => return result,
        () = shutdown => stop.cancel(),
    }
    daemon.await
}
