//! A client's socket, with or without TLS, which records what the timeouts depend on.

use std::future::poll_fn;
use std::io;
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::budget::{BLOCKED_BYTES, Charge};
use super::client::Client;
use super::request_line::Position;

/// A byte stream over TCP.
pub(super) trait Stream: AsyncRead + AsyncWrite + Unpin {}

impl<T: AsyncRead + AsyncWrite + Unpin> Stream for T {}

/// The stream of a [`Client`].
pub(super) struct Wire {
    pub(super) stream: Box<dyn Stream>,
    /// Bytes that were read ahead.
    pub(super) pending: Bytes,
    pub(super) client: Rc<Client>,
    pub(super) is_http1: bool,
    position: Position,
    /// For the buffers that a full socket fills.
    charge: Charge,
}

impl Wire {
    pub(super) fn new(stream: Box<dyn Stream>, client: Rc<Client>, is_http1: bool) -> Self {
        let charge = client.account.charge(0);
        Self { stream, pending: Bytes::new(), client, is_http1, position: Position::Method, charge }
    }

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

    fn set_blocked(&mut self, is_blocked: bool) {
        if self.client.is_blocked.replace(is_blocked) != is_blocked {
            self.charge.set(usize::from(is_blocked) * BLOCKED_BYTES, true);
        }
    }

    fn poll_send(&mut self, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let result = Pin::new(&mut self.stream).poll_write(cx, bytes);
        if result.is_pending() {
            self.set_blocked(true);
        } else if self.is_http1 {
            // HTTP/2 also writes replies to pings, which deliver no response.
            self.client.note_progress();
        }
        result
    }

    fn poll_interim(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.client.interim.borrow().is_empty() {
            let mut bytes = self.client.interim.take();
            let result = self.poll_send(cx, &bytes)?;
            let rest = bytes.split_off(if let Poll::Ready(length) = result { length } else { 0 });
            self.client.interim.replace(rest);
            if ready!(result) == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl Drop for Wire {
    fn drop(&mut self) {
        if self.client.is_blocked.get() || self.client.account.is_shed() {
            // A reset frees the kernel's buffers too.
            self.client.presence.reset_on_close();
        }
    }
}

impl AsyncRead for Wire {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let (this, start) = (self.get_mut(), buffer.filled().len());
        loop {
            if this.pending.is_empty() {
                ready!(Pin::new(&mut this.stream).poll_read(cx, buffer))?;
            } else if this.pending.len() <= buffer.remaining() {
                buffer.put_slice(&std::mem::take(&mut this.pending));
            } else {
                buffer.put_slice(&this.pending.split_to(buffer.remaining()));
            }
            if !this.is_http1 || this.client.active.get() > 0 {
                return Poll::Ready(Ok(()));
            }
            let (mut head, bytes) = (this.client.head.borrow_mut(), &buffer.filled()[start..]);
            if head.bytes.is_empty() {
                let is_request = !this.client.has_abandoned_body.get();
                this.position = if is_request { Position::Method } else { Position::Rest };
            }
            let Some(escaped) = this.position.escape(bytes) else {
                head.extend(bytes);
                return Poll::Ready(Ok(()));
            };
            this.pending = [&escaped[..], &this.pending[..]].concat().into();
            buffer.set_filled(start);
        }
    }
}

impl AsyncWrite for Wire {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_interim(cx))?;
        self.poll_send(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_interim(cx))?;
        let result = Pin::new(&mut self.stream).poll_flush(cx);
        self.set_blocked(result.is_pending());
        result
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let result = Pin::new(&mut self.stream).poll_shutdown(cx);
        self.set_blocked(result.is_pending());
        result
    }
}
