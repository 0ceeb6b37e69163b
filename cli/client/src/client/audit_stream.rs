//! Client of `/events`, the stream of JSON lines that every master serves.

use event_log::{Field, Filter};
use hyper::body::Incoming;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::events::{StreamError, next_frame};
use super::http::{self as wire, HttpError};
use super::leader::{Leader, LeaderError};

/// Maximum length of a line.
const LINE_BYTES_MAX: usize = 64 << 20;

/// An open `/events` stream.
#[derive(Debug)]
pub(crate) struct AuditStream {
    body: Incoming,
    /// Received bytes. The unread part starts at `begin`.
    bytes: Vec<u8>,
    begin: usize,
}

/// Why the stream could not be opened.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AuditStreamError {
    #[error(transparent)]
    Leader(#[from] LeaderError),
    #[error(transparent)]
    Http(#[from] HttpError),
    /// The master rejected the request, for example because the index was pruned.
    #[error("{0}")]
    Rejected(String),
}

impl Leader {
    /// Opens a stream of the matching events, from an index or from the next event.
    pub(crate) async fn audit_stream(
        &self,
        from: Option<u64>,
        filter: &Filter,
    ) -> Result<AuditStream, AuditStreamError> {
        let encode = |(field, name): (Field, &str)| {
            format!("{}={}", field.name(), utf8_percent_encode(name, NON_ALPHANUMERIC))
        };
        let from = from.map(|from| format!("from={from}"));
        let parameters: Vec<_> = from.into_iter().chain(filter.asked().map(encode)).collect();
        let path = format!("/events?{}", parameters.join("&"));
        let (address, reply) = self.get(&path).await?;
        if reply.status().is_success() {
            return Ok(AuditStream { body: reply.into_body(), bytes: Vec::new(), begin: 0 });
        }
        let body = wire::body(&address, reply).await?;
        Err(AuditStreamError::Rejected(String::from_utf8_lossy(&body).trim().to_owned()))
    }
}

impl AuditStream {
    /// Returns the next line.
    pub(crate) async fn next(&mut self) -> Result<String, StreamError> {
        let mut scanned = self.begin;
        loop {
            if let Some(length) = self.bytes[scanned..].iter().position(|byte| *byte == b'\n') {
                let line = &self.bytes[self.begin..scanned + length];
                let line = String::from_utf8_lossy(line).into_owned();
                self.begin = scanned + length + 1;
                return Ok(line);
            }
            self.bytes.drain(..self.begin);
            (self.begin, scanned) = (0, self.bytes.len());
            if scanned > LINE_BYTES_MAX {
                return Err(StreamError::Endless);
            }
            if let Some(data) = next_frame(&mut self.body).await?.data_ref() {
                self.bytes.extend_from_slice(data);
            }
        }
    }
}
