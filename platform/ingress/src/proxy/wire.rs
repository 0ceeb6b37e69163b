//! A client's socket, with or without TLS, which records what the timeouts depend on.

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::client::Client;

/// A byte stream.
pub(super) trait Stream: AsyncRead + AsyncWrite + Unpin {}

impl<T: AsyncRead + AsyncWrite + Unpin> Stream for T {}

/// The stream of a [`Client`].
pub(super) struct Wire {
    pub(super) stream: Box<dyn Stream>,
    /// Bytes that were read ahead.
    pub(super) pending: Bytes,
    pub(super) client: Rc<Client>,
    pub(super) is_http1: bool,
}

impl Wire {
    /// Appends what arrives next to `pending`. It holds no buffer while it waits. Returns `false` at the end.
    pub(super) async fn read_ahead(&mut self) -> bool {
        poll_fn(|cx| {
            let mut space = [MaybeUninit::uninit(); 4096];
            let mut buffer = ReadBuf::uninit(&mut space);
            let result = ready!(Pin::new(&mut self.stream).poll_read(cx, &mut buffer));
            self.pending = [&self.pending[..], buffer.filled()].concat().into();
            Poll::Ready(result.is_ok() && !buffer.filled().is_empty())
        })
        .await
    }

    fn note_write(&self, result: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        if result.is_pending() {
            self.client.is_blocked.set(true);
        } else if self.is_http1 {
            // HTTP/2 also writes replies to pings, which deliver no response.
            self.client.progress.update(|it| it + 1);
        }
        result
    }
}

impl AsyncRead for Wire {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let start = buffer.filled().len();
        if self.pending.is_empty() {
            ready!(Pin::new(&mut self.stream).poll_read(cx, buffer))?;
        } else if self.pending.len() <= buffer.remaining() {
            buffer.put_slice(&std::mem::take(&mut self.pending));
        } else {
            let length = buffer.remaining();
            buffer.put_slice(&self.pending[..length]);
            self.pending.advance(length);
        }
        if self.is_http1 && self.client.active.get() == 0 {
            self.client.head.borrow_mut().extend_from_slice(&buffer.filled()[start..]);
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Wire {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let result = Pin::new(&mut self.stream).poll_write(cx, bytes);
        self.note_write(result)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let result = Pin::new(&mut self.stream).poll_write_vectored(cx, slices);
        self.note_write(result)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let result = Pin::new(&mut self.stream).poll_flush(cx);
        self.client.is_blocked.set(result.is_pending());
        result
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let result = Pin::new(&mut self.stream).poll_shutdown(cx);
        self.client.is_blocked.set(result.is_pending());
        result
    }
}
