//! Receives messages on an accepted connection.
//!
//! A general HTTP server does not fit here. Drivers pipeline messages and may exit without reading a
//! response, yet every message must be handled; and an executor treats a closed idle connection as
//! the loss of its agent.

use std::io;
use std::net::IpAddr;
use std::time::Duration;

use bytes::BytesMut;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::{Instant, timeout, timeout_at};

use super::codec::{Decoder, Envelope, Request};
use crate::RejectionLog;

/// Time from the first to the last byte of a message.
const MESSAGE_TIMEOUT: Duration = Duration::from_secs(30);
/// A client that does not read responses for this long receives no more of them.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);
const READ_BYTES: usize = 8 << 10;

/// The receiving end of a v0 connection.
#[derive(Debug)]
pub struct Inbound<S> {
    stream: S,
    peer: IpAddr,
    is_receiver: fn(&str) -> bool,
    decoder: Decoder,
    input: BytesMut,
    responses: Vec<u8>,
    is_writable: bool,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Inbound<S> {
    /// Wraps a connection from `peer`. `is_receiver` selects the process ids that exist here.
    pub fn new(
        stream: S,
        peer: IpAddr,
        is_receiver: fn(&str) -> bool,
        body_bytes_max: usize,
    ) -> Self {
        let (decoder, input) = (Decoder::new(body_bytes_max), BytesMut::new());
        Self { stream, peer, is_receiver, decoder, input, responses: Vec::new(), is_writable: true }
    }

    /// Changes the size limit for later messages.
    pub fn set_body_bytes_max(&mut self, bytes: usize) {
        self.decoder.body_bytes_max = bytes;
    }

    /// Returns the next message, or `None` at the end of the connection. Logs invalid requests.
    pub async fn next(&mut self, log: &RejectionLog) -> Option<Envelope> {
        self.next_with(log, &|_| ()).await
    }

    /// Like [`Self::next`], and passes `release` the number of bytes that were read and take no memory.
    pub async fn next_with(
        &mut self,
        log: &RejectionLog,
        release: &(dyn Fn(usize) + Sync),
    ) -> Option<Envelope> {
        loop {
            match self.read(release).await {
                Ok(None) => return None,
                Ok(Some(Ok(envelope))) if (self.is_receiver)(&envelope.to) => {
                    let fits = envelope.body.is_some();
                    self.respond(if fits { "202 Accepted" } else { "413 Payload Too Large" }).await;
                    return Some(envelope);
                }
                Ok(Some(Ok(Envelope { from, to, .. }))) => {
                    log.warn(from, format_args!("there is no process '{to}' on this port"));
                    self.respond("404 Not Found").await;
                }
                Ok(Some(Err(reason))) => {
                    log.warn(self.peer, reason);
                    self.respond("400 Bad Request").await;
                }
                Err(error) => {
                    log.warn(self.peer, error);
                    self.input.clear();
                    self.respond("400 Bad Request").await;
                    return None;
                }
            }
        }
    }

    async fn read(&mut self, release: &(dyn Fn(usize) + Sync)) -> io::Result<Option<Request>> {
        let mut deadline = None;
        loop {
            let request = self.decoder.decode(&mut self.input)?;
            if self.decoder.omitted_bytes > 0 {
                release(std::mem::take(&mut self.decoder.omitted_bytes));
            }
            if request.is_some() {
                return Ok(request);
            }
            self.flush().await;
            let is_idle = self.input.is_empty() && self.decoder.is_idle();
            self.input.reserve(READ_BYTES);
            let read = self.stream.read_buf(&mut self.input);
            if is_idle {
                if !matches!(read.await, Ok(1..)) {
                    return Ok(None);
                }
                continue;
            }
            let deadline = *deadline.get_or_insert_with(|| Instant::now() + MESSAGE_TIMEOUT);
            if timeout_at(deadline, read).await?? == 0 {
                return Err(io::Error::other("the connection closed in the middle of a message"));
            }
        }
    }

    /// Queues a response. The responses to pipelined requests share one write.
    async fn respond(&mut self, status: &str) {
        for part in ["HTTP/1.1 ", status, "\r\nContent-Length: 0\r\n\r\n"] {
            self.responses.extend_from_slice(part.as_bytes());
        }
        if self.input.is_empty() {
            self.flush().await;
        }
    }

    async fn flush(&mut self) {
        if self.is_writable && !self.responses.is_empty() {
            let write = async {
                self.stream.write_all(&self.responses).await?;
                self.stream.flush().await
            };
            self.is_writable = matches!(timeout(RESPONSE_TIMEOUT, write).await, Ok(Ok(())));
        }
        self.responses.clear();
    }
}
