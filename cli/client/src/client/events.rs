//! Reads a stream with heartbeats.

use std::time::Duration;

use http_body_util::BodyExt;
use hyper::body::{Bytes, Frame, Incoming};
use tokio::time::timeout;

/// Masters send a heartbeat every 15 s, so this much silence means that the master is gone.
const SILENCE_MAX: Duration = Duration::from_secs(45);

/// Why a stream ended. Resubscribing may succeed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StreamError {
    #[error("the master closed the stream")]
    Ended,
    #[error("lost the connection to the master")]
    Broken(#[source] hyper::Error),
    #[error("no heartbeat for {SILENCE_MAX:?}")]
    Silent,
    #[error("a line of the stream exceeds the size limit")]
    Endless,
}

/// Returns the next frame of a stream with heartbeats, or fails if it stays silent.
pub(super) async fn next_frame(body: &mut Incoming) -> Result<Frame<Bytes>, StreamError> {
    let frame = timeout(SILENCE_MAX, body.frame()).await.map_err(|_| StreamError::Silent)?;
    frame.ok_or(StreamError::Ended)?.map_err(StreamError::Broken)
}
