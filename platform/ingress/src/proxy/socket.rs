//! A connection to an instance. It detects a request that the instance did not read, and can be closed from outside.

use std::collections::HashSet;
use std::io;
use std::os::fd::{AsRawFd, RawFd};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use nix::sys::socket::{Shutdown, shutdown};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Sleep, sleep};

/// How long after the end of a connection its reset is awaited. It takes at most one round trip.
const RESET_DELAY: Duration = Duration::from_millis(50);

/// The instance sent no byte of a response, and reset the connection, as a kernel does for data that was not read.
#[derive(Debug, thiserror::Error)]
#[error("the instance closed the connection without reading the request")]
struct Unread;

/// Returns whether an exchange failed because the instance closed the connection without reading the request.
pub(super) fn is_unread(error: &hyper::Error) -> bool {
    let cause = std::error::Error::source(error).and_then(|it| it.downcast_ref::<io::Error>());
    cause.and_then(io::Error::get_ref).is_some_and(|it| it.downcast_ref::<Unread>().is_some())
}

/// The open connections to one port of an instance.
#[derive(Clone, Default)]
pub(super) struct Sockets(Arc<Mutex<HashSet<RawFd>>>);

impl Sockets {
    fn lock(&self) -> MutexGuard<'_, HashSet<RawFd>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn add(&self, stream: TcpStream) -> Socket {
        self.lock().insert(stream.as_raw_fd());
        Socket { stream, all: self.clone(), is_waiting: false, reset_delay: None }
    }

    /// Ends all of them, as if the instance had closed them.
    pub(super) fn shut_down(&self) {
        for descriptor in &*self.lock() {
            // It may have ended already.
            let _ = shutdown(*descriptor, Shutdown::Both);
        }
    }
}

/// One of the [`Sockets`].
pub(super) struct Socket {
    stream: TcpStream,
    all: Sockets,
    /// Whether nothing has arrived since the last write.
    is_waiting: bool,
    reset_delay: Option<Pin<Box<Sleep>>>,
}

impl Socket {
    fn explain(&self, error: io::Error) -> io::Error {
        use io::ErrorKind::{BrokenPipe, ConnectionReset};
        match error.kind() {
            BrokenPipe | ConnectionReset if self.is_waiting => io::Error::other(Unread),
            _ => error,
        }
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        self.all.lock().remove(&self.stream.as_raw_fd());
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let (this, space) = (self.get_mut(), buffer.remaining());
        if this.reset_delay.is_none() {
            let result = ready!(Pin::new(&mut this.stream).poll_read(cx, buffer));
            result.map_err(|it| this.explain(it))?;
            this.is_waiting &= buffer.remaining() == space;
            if !this.is_waiting || space == 0 {
                return Poll::Ready(Ok(()));
            }
        }
        ready!(
            this.reset_delay.get_or_insert_with(|| Box::pin(sleep(RESET_DELAY))).as_mut().poll(cx)
        );
        Poll::Ready(this.stream.take_error()?.map_or(Ok(()), |it| Err(this.explain(it))))
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.is_waiting = true;
        let result = Pin::new(&mut self.stream).poll_write(cx, bytes);
        result.map_err(|it| self.explain(it))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
