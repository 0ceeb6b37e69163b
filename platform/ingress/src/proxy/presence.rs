//! Finds that a client has closed its connection while the proxy is not reading it, as behind the body of a held request.

use std::cell::RefCell;
use std::io::{self, IoSlice};
use std::os::fd::AsFd;
use std::pin::Pin;
use std::rc::{Rc, Weak};
use std::task::{Context, Poll};
use std::time::Duration;

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

/// A client's socket.
pub(super) struct ClientSocket(Rc<RefCell<TcpStream>>);

/// Observes a [`ClientSocket`] without keeping it open.
pub(super) struct Presence(Weak<RefCell<TcpStream>>);

impl ClientSocket {
    pub(super) fn new(stream: TcpStream) -> (Self, Presence) {
        let stream = Rc::new(RefCell::new(stream));
        let presence = Presence(Rc::downgrade(&stream));
        (Self(stream), presence)
    }
}

impl Presence {
    /// Returns whether the end of the connection has arrived, even if unread data precedes it.
    pub(super) fn has_left(&self) -> bool {
        let Some(stream) = self.0.upgrade() else { return true };
        let (stream, closed) = (stream.borrow(), PollFlags::from_bits_retain(nix::libc::POLLRDHUP));
        poll(&mut [PollFd::new(stream.as_fd(), closed)], PollTimeout::ZERO) == Ok(1)
    }

    /// Makes closing the socket reset the connection.
    pub(super) fn reset_on_close(&self) {
        if let Some(stream) = self.0.upgrade() {
            let _ = SockRef::from(&*stream.borrow()).set_linger(Some(Duration::ZERO));
        }
    }
}

impl AsyncRead for ClientSocket {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.0.borrow_mut()).poll_read(cx, buffer)
    }
}

impl AsyncWrite for ClientSocket {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.0.borrow_mut()).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.0.borrow_mut()).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.0.borrow_mut()).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.0.borrow_mut()).poll_shutdown(cx)
    }
}
