//! A link: one outbound connection to a pid. When it breaks, the process counts as exited.

use std::io;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::client::TlsStream;
use tokio_util::either::Either;

use super::{LinkPermit, frame};
use crate::Pid;
use crate::messages::Encoded;

/// A link breaks if the peer does not read one batch within this time.
const STALL_TIMEOUT: Duration = Duration::from_secs(120);
/// Time for the peer to read the last messages of a closing link.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);
const BATCH_BYTES: usize = 64 << 10;

type Stream = Either<TcpStream, TlsStream<TcpStream>>;

/// An open link.
#[derive(Debug)]
pub struct Link {
    reader: ReadHalf<Stream>,
    writer: WriteHalf<Stream>,
    from: Pid,
    to: Pid,
    queued: Vec<u8>,
    _permit: LinkPermit,
}

impl Link {
    pub(super) fn new(stream: Stream, from: Pid, to: Pid, permit: LinkPermit) -> Self {
        let (reader, writer) = tokio::io::split(stream);
        Self { reader, writer, from, to, queued: Vec::new(), _permit: permit }
    }

    /// Queues a message for the next [`flush`](Self::flush).
    pub fn queue(&mut self, message: impl Into<Encoded>) {
        self.queued.append(&mut frame(&self.from, &self.to, &message.into()));
    }

    /// Queues a message from another process of this daemon, which then receives the reply.
    pub fn queue_from(&mut self, from: &Pid, message: impl Into<Encoded>) {
        self.queued.append(&mut frame(from, &self.to, &message.into()));
    }

    /// Checks whether enough is queued that the caller should flush before queueing more.
    pub fn is_full(&self) -> bool {
        self.queued.len() >= BATCH_BYTES
    }

    /// Writes the queued messages. The link is unusable if this fails or is cancelled.
    pub async fn flush(&mut self) -> io::Result<()> {
        let queued = std::mem::take(&mut self.queued);
        let write = async {
            for batch in queued.chunks(BATCH_BYTES) {
                timeout(STALL_TIMEOUT, self.writer.write_all(batch)).await??;
            }
            timeout(STALL_TIMEOUT, self.writer.flush()).await?
        };
        tokio::select! {
            written = write => written,
            error = discard_responses(&mut self.reader) => Err(error),
        }
    }

    /// Queues and writes one message.
    pub async fn send(&mut self, message: impl Into<Encoded>) -> io::Result<()> {
        self.queue(message);
        self.flush().await
    }

    /// Waits until the link breaks, and returns the cause. Safe to cancel.
    pub async fn broken(&mut self) -> io::Error {
        discard_responses(&mut self.reader).await
    }

    /// Writes the queued messages and closes the link.
    pub async fn close(mut self) {
        let close = async {
            // Closing with unread responses would reset the connection and lose the last messages.
            if self.flush().await.is_ok() && self.writer.shutdown().await.is_ok() {
                self.broken().await;
            }
        };
        // The socket is closed either way.
        let _ = timeout(CLOSE_TIMEOUT, close).await;
    }
}

async fn discard_responses(reader: &mut ReadHalf<Stream>) -> io::Error {
    let mut buffer = [0; 1024];
    loop {
        match reader.read(&mut buffer).await {
            Ok(0) => return io::Error::other("the peer closed the connection"),
            Ok(_) => {}
            Err(error) => return error,
        }
    }
}
