//! Joins the writes of an HTTP/2 connection. h2 flushes after each DATA frame, which would cost every response a TLS
//! record and a system call.

use std::cell::RefCell;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::wire::Wire;

/// The size from which a batch is written without waiting for more.
const BATCH_BYTES: usize = 32 << 10;

/// A stream that ignores flushes. [`Batch::drive`] flushes it instead.
#[derive(Clone)]
pub(super) struct Batch(Rc<RefCell<Buffered>>);

struct Buffered {
    wire: Wire,
    bytes: BytesMut,
    is_flushed: bool,
    /// Whether a write has had to wait.
    has_writer: bool,
}

impl Batch {
    pub(super) fn new(wire: Wire) -> Self {
        let buffered =
            Buffered { wire, bytes: BytesMut::new(), is_flushed: true, has_writer: false };
        Self(Rc::new(RefCell::new(buffered)))
    }

    /// Runs a future that uses the stream, and flushes whenever it waits. Returns `None` if that fails.
    pub(super) async fn drive<T>(&self, future: impl Future<Output = T>) -> Option<T> {
        let mut future = pin!(future);
        poll_fn(|cx| {
            let polled = future.as_mut().poll(cx).map(Some);
            let mut buffered = self.0.borrow_mut();
            if polled.is_ready() || buffered.is_flushed {
                return polled;
            } else if ready!(buffered.poll_flush(cx)).is_err() {
                return Poll::Ready(None);
            } else if std::mem::take(&mut buffered.has_writer) {
                cx.waker().wake_by_ref();
            }
            Poll::Pending
        })
        .await
    }
}

impl Buffered {
    fn poll_drain(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.bytes.is_empty() {
            match ready!(Pin::new(&mut self.wire).poll_write(cx, &self.bytes))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                length => self.bytes.advance(length),
            }
        }
        Poll::Ready(Ok(()))
    }

    fn poll_flush(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_drain(cx))?;
        ready!(Pin::new(&mut self.wire).poll_flush(cx))?;
        // An idle connection holds no buffer.
        (self.bytes, self.is_flushed) = (BytesMut::new(), true);
        Poll::Ready(Ok(()))
    }
}

impl AsyncRead for Batch {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0.borrow_mut().wire).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Batch {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let buffered = &mut *self.0.borrow_mut();
        if buffered.bytes.len() >= BATCH_BYTES {
            buffered.has_writer = true;
            ready!(buffered.poll_drain(cx))?;
        }
        let start = buffered.bytes.len();
        buffered.bytes.reserve(BATCH_BYTES.saturating_sub(start));
        for slice in slices {
            buffered.bytes.extend_from_slice(slice);
        }
        (buffered.is_flushed, buffered.has_writer) = (false, false);
        Poll::Ready(Ok(buffered.bytes.len() - start))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let buffered = &mut *self.0.borrow_mut();
        ready!(buffered.poll_flush(cx))?;
        Pin::new(&mut buffered.wire).poll_shutdown(cx)
    }
}
