//! Runs blocking work that ends with its order.

use std::io;

use backup::program::Watch;
use tokio_util::sync::CancellationToken;

/// Runs `work` on a blocking thread. Its watch fails once the future is dropped.
pub(crate) async fn run<T: Send + 'static>(
    work: impl FnOnce(Watch<'_>) -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let token = CancellationToken::new();
    let _guard = token.clone().drop_guard();
    let mut watch = move || {
        if token.is_cancelled() { Err(io::Error::other("the order was cancelled")) } else { Ok(()) }
    };
    tokio::task::spawn_blocking(move || work(&mut watch)).await?
}
