//! Decodes a scheduler's RecordIO event stream.

use std::time::Duration;

use http_body_util::BodyExt;
use hyper::body::{Bytes, Frame, Incoming};
use protocol::json::{self, JsonError};
use protocol::recordio::{Decoder, RecordError};
use protocol::v1::scheduler::Event;
use tokio::time::timeout;

/// Masters send a heartbeat every 15 s, so this much silence means that the master is gone.
const SILENCE_MAX: Duration = Duration::from_secs(45);

/// The event stream of a subscription.
#[derive(Debug)]
pub(crate) struct EventStream {
    body: Incoming,
    decoder: Decoder,
}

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
    #[error("the stream is not RecordIO")]
    Record(#[from] RecordError),
    #[error("cannot decode an event")]
    Malformed(#[from] JsonError),
}

impl EventStream {
    pub(super) fn new(body: Incoming) -> Self {
        Self { body, decoder: Decoder::default() }
    }

    /// Returns the next event, including heartbeats. Cancel safe: received bytes stay buffered.
    pub(crate) async fn next(&mut self) -> Result<Event, StreamError> {
        loop {
            if let Some(record) = self.decoder.next_record()? {
                return Ok(json::from_slice(&record)?);
            }
            if let Some(data) = next_frame(&mut self.body).await?.data_ref() {
                self.decoder.feed(data);
            }
        }
    }
}

/// Returns the next frame of a stream with heartbeats, or fails if it stays silent.
pub(super) async fn next_frame(body: &mut Incoming) -> Result<Frame<Bytes>, StreamError> {
    let frame = timeout(SILENCE_MAX, body.frame()).await.map_err(|_| StreamError::Silent)?;
    frame.ok_or(StreamError::Ended)?.map_err(StreamError::Broken)
}
