//! Deadlines for peer requests. openraft cancels no request, and sends no heartbeat while the previous one is in flight.

use std::task::Poll;
use std::time::Duration;

use futures::{FutureExt, Stream, StreamExt, stream};
use tokio::sync::oneshot;

use crate::runtime;
use crate::types::transport::{BoxFuture, Frames, TransportError};

/// Resolves when the responses of a stream are overdue.
pub(super) type Expiry = BoxFuture<'static, TransportError>;

/// Waits up to `limit` for a response.
pub(super) async fn within<T>(
    limit: Duration,
    response: impl Future<Output = Result<T, TransportError>>,
) -> Result<T, TransportError> {
    runtime::timeout(limit, response).await.unwrap_or_else(|_| Err(overdue(limit)))
}

/// Starts a deadline of `limit` when `requests` ends or is dropped. An open stream has none, because a large append on a
/// slow link may take any time.
pub(super) fn after_end<S: Stream + Unpin>(
    mut requests: S,
    limit: Duration,
) -> (impl Stream<Item = S::Item> + Unpin, Expiry) {
    let (open, ended) = oneshot::channel::<()>();
    let mut open = Some(open);
    let requests = stream::poll_fn(move |context| {
        let next = requests.poll_next_unpin(context);
        if matches!(next, Poll::Ready(None)) {
            open.take();
        }
        next
    });
    let expiry = async move {
        // Nothing is ever sent.
        let _dropped = ended.await;
        runtime::sleep(limit).await;
        overdue(limit)
    };
    (requests, Box::pin(expiry))
}

/// Ends `responses` with an error at `expiry`.
pub(super) fn until(responses: Frames, expiry: Expiry) -> Frames {
    let mut pending = Some((responses, expiry));
    Box::pin(stream::poll_fn(move |context| {
        let Some((responses, expiry)) = &mut pending else { return Poll::Ready(None) };
        if let Poll::Ready(next) = responses.poll_next_unpin(context) {
            return Poll::Ready(next);
        }
        let error = std::task::ready!(expiry.poll_unpin(context));
        pending = None;
        Poll::Ready(Some(Err(error)))
    }))
}

fn overdue(limit: Duration) -> TransportError {
    TransportError(format!("no response within {limit:?}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_silent_peer_fails_a_stream_only_after_its_last_request() {
        let limit = Duration::from_millis(5);
        let (mut requests, expiry) = after_end(stream::iter([1]), limit);
        let mut responses = until(Box::pin(stream::pending()), expiry);
        assert_eq!(requests.next().await, Some(1));
        assert!(runtime::timeout(limit * 10, responses.next()).await.is_err());
        assert_eq!(requests.next().await, None);
        let error = responses.next().await.expect("an item").expect_err("overdue");
        assert!(error.to_string().contains("no response within 5ms"), "{error}");
        assert!(responses.next().await.is_none());
    }
}
