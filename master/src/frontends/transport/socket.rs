//! An accepted connection. Charges the bytes that were read from it and that no request has taken: an incomplete head,
//! a v0 message, or HTTP/2 data ahead of its handler.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use nix::sys::socket::{setsockopt, sockopt};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

use super::pending::Pending;
use crate::quorum::handoff::MovableStream;
use crate::sessions::budget::{Budget, Class, Evicted, Lease};

/// Up to this many bytes are not charged, so that ordinary traffic does not lock the budget.
const FREE_BYTES: usize = 16 << 10;

/// A handle on one connection, for its requests. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct Socket(Arc<Mutex<State>>);

#[derive(Debug)]
struct State {
    budget: Budget,
    lease: Lease,
    /// The class of the latest request.
    class: Class,
    unconsumed: usize,
    open_bodies: usize,
    pending: Option<Pending>,
    /// Applied at the next read or write.
    ack_timeout: Option<Duration>,
}

impl State {
    fn set_unconsumed(&mut self, bytes: usize) -> Result<(), Evicted> {
        self.unconsumed = bytes;
        self.lease.resize(self.class, if bytes > FREE_BYTES { bytes } else { 0 })
    }

    fn release(&mut self, bytes: usize) {
        // `Socket::evicted` reports an eviction.
        let _ = self.set_unconsumed(self.unconsumed.saturating_sub(bytes));
    }
}

impl Socket {
    pub(crate) fn new(budget: &Budget, pending: Pending) -> Self {
        Self(Arc::new(Mutex::new(State {
            budget: budget.clone(),
            lease: budget.lease(),
            class: Class::Anonymous,
            unconsumed: 0,
            open_bodies: 0,
            pending: Some(pending),
            ack_timeout: None,
        })))
    }

    pub(crate) fn wrap(&self, stream: MovableStream) -> MeteredStream {
        MeteredStream { stream, socket: self.clone() }
    }

    /// Waits until the connection must close to free its memory.
    pub(crate) async fn evicted(&self) {
        let eviction = self.lock().lease.eviction().clone();
        eviction.wait().await;
    }

    /// Exempts the connection from the limit on pending connections.
    pub(crate) fn establish(&self) {
        self.lock().pending = None;
    }

    pub(crate) fn set_class(&self, class: Class) {
        self.lock().class = class;
    }

    /// Applies [`set_ack_timeout`] to the connection.
    pub(crate) fn require_acks(&self, timeout: Duration) {
        self.lock().ack_timeout = Some(timeout);
    }

    /// Releases the charge for bytes that have left the connection's buffers.
    pub(crate) fn consume(&self, bytes: usize) {
        self.lock().release(bytes);
    }

    pub(super) fn lease(&self) -> Lease {
        self.lock().budget.lease()
    }

    pub(super) fn open_body(&self, head_bytes: usize) {
        let mut state = self.lock();
        state.open_bodies += 1;
        state.release(head_bytes);
    }

    /// Records that a body has no buffered data. If it is the only one, the remaining charge is for control frames and
    /// discarded data.
    pub(super) fn body_is_drained(&self) {
        let mut state = self.lock();
        if state.open_bodies == 1 {
            state.release(usize::MAX);
        }
    }

    pub(super) fn close_body(&self) {
        self.body_is_drained();
        self.lock().open_bodies -= 1;
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Makes the kernel close a connection whose peer acknowledges neither data nor keepalive probes for `timeout`, or keeps
/// its receive window closed for that long.
pub(crate) fn set_ack_timeout(stream: &TcpStream, timeout: Duration) {
    let probe_seconds = (timeout.as_secs() / 4).clamp(1, 15) as u32;
    let milliseconds = timeout.as_millis().min(i32::MAX as u128) as u32;
    let result = setsockopt(stream, sockopt::TcpKeepIdle, &probe_seconds)
        .and_then(|()| setsockopt(stream, sockopt::TcpKeepInterval, &probe_seconds))
        .and_then(|()| setsockopt(stream, sockopt::KeepAlive, &true))
        .and_then(|()| setsockopt(stream, sockopt::TcpUserTimeout, &milliseconds));
    if let Err(error) = result {
        tracing::warn!(%error, "cannot set the TCP timeout of a scheduler's connection");
    }
}

/// The byte stream of a [`Socket`], below TLS.
#[derive(Debug)]
pub(crate) struct MeteredStream {
    stream: MovableStream,
    socket: Socket,
}

impl MeteredStream {
    fn stream(&mut self) -> Pin<&mut MovableStream> {
        let timeout = self.socket.lock().ack_timeout.take();
        if let Some((stream, timeout)) = self.stream.tcp().zip(timeout) {
            set_ack_timeout(stream, timeout);
        }
        Pin::new(&mut self.stream)
    }
}

impl AsyncRead for MeteredStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(self.stream().poll_read(context, buffer))?;
        let mut state = self.socket.lock();
        let unconsumed = state.unconsumed + (buffer.filled().len() - before);
        Poll::Ready(state.set_unconsumed(unconsumed).map_err(io::Error::other))
    }
}

impl AsyncWrite for MeteredStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.stream().poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.stream().poll_write_vectored(context, slices)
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
