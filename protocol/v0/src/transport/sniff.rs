//! Separates v0 connections from other HTTP connections on a shared port, by the first request line.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};

/// The request line of a message is recognized within this many bytes.
const PREFIX_BYTES_MAX: usize = 256;

/// The protocol of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// The connection starts with `POST /<process id>/mesos.`.
    V0,
    /// Anything else.
    Http,
}

/// Reads until the protocol is known. The returned stream starts again at the first byte.
pub async fn sniff<S: AsyncRead + Unpin>(mut stream: S) -> io::Result<(Protocol, Replay<S>)> {
    let mut prefix = Vec::with_capacity(PREFIX_BYTES_MAX);
    let protocol = loop {
        if let Some(protocol) = classify(&prefix) {
            break protocol;
        }
        if prefix.len() >= PREFIX_BYTES_MAX || stream.read_buf(&mut prefix).await? == 0 {
            break Protocol::Http;
        }
    };
    Ok((protocol, Replay { prefix: prefix.into(), stream }))
}

/// Returns `None` while the prefix is too short to decide.
pub(super) fn classify(prefix: &[u8]) -> Option<Protocol> {
    let Some(path) = prefix.strip_prefix(b"POST /") else {
        return (!b"POST /".starts_with(prefix)).then_some(Protocol::Http);
    };
    let rest = &path[path.iter().position(|byte| b"/? \r\n".contains(byte))?..];
    if rest.starts_with(b"/mesos.") {
        return Some(Protocol::V0);
    }
    (!b"/mesos.".starts_with(rest)).then_some(Protocol::Http)
}

/// A stream that first returns the bytes that [`sniff`] has read.
#[derive(Debug)]
pub struct Replay<S> {
    prefix: Bytes,
    stream: S,
}

impl<S: AsyncRead + Unpin> AsyncRead for Replay<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.prefix.is_empty() {
            return Pin::new(&mut self.stream).poll_read(context, buffer);
        }
        let length = self.prefix.len().min(buffer.remaining());
        buffer.put_slice(&self.prefix.split_to(length));
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Replay<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, data)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        data: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, data)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
