//! One connection from the agent to the switchboard.

use std::io::{self, Read, Write};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::net::UnixStream;

use bytes::{Buf, BytesMut};

use super::frame::Frame;

/// Size of one read.
pub(crate) const CHUNK_BYTES: usize = 16 << 10;

/// A non-blocking connection.
#[derive(Debug)]
pub(super) struct Peer {
    stream: UnixStream,
    received: BytesMut,
    to_send: BytesMut,
    /// Whether it has subscribed to the program's output.
    pub(super) is_watching: bool,
    pub(super) has_sent_input: bool,
}

impl Peer {
    pub(super) fn new(stream: UnixStream) -> io::Result<Self> {
        stream.set_nonblocking(true)?;
        let (received, to_send) = (BytesMut::new(), BytesMut::new());
        Ok(Self { stream, received, to_send, is_watching: false, has_sent_input: false })
    }

    /// Appends the received frames. Returns false if the peer has disconnected or sent an invalid frame.
    pub(crate) fn receive(&mut self, frames: &mut Vec<Frame>) -> bool {
        let mut chunk = [0; CHUNK_BYTES];
        match self.stream.read(&mut chunk) {
            Ok(0) => return false,
            Ok(count) => self.received.extend_from_slice(&chunk[..count]),
            Err(error) => return is_retryable(&error),
        }
        loop {
            match Frame::decode(&mut self.received) {
                Ok(Some(frame)) => frames.push(frame),
                Ok(None) => return true,
                Err(_) => return false,
            }
        }
    }

    pub(crate) fn enqueue(&mut self, frame: &Frame) {
        frame.encode(&mut self.to_send);
    }

    /// Returns the number of unsent bytes.
    pub(crate) fn pending_bytes(&self) -> usize {
        self.to_send.len()
    }

    /// Sends as much as possible without blocking. Returns false if the peer has disconnected.
    pub(super) fn send(&mut self) -> bool {
        write(&mut self.stream, &mut self.to_send)
    }
}

impl AsFd for Peer {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.stream.as_fd()
    }
}

/// Writes as much as possible without blocking. Returns false if the reader is gone.
pub(crate) fn write(to: &mut impl Write, from: &mut BytesMut) -> bool {
    while !from.is_empty() {
        match to.write(from) {
            Ok(count) => from.advance(count),
            Err(error) => return is_retryable(&error),
        }
    }
    // Releases the buffer, which may have grown large.
    *from = BytesMut::new();
    true
}

/// Returns whether the operation may be retried.
pub(crate) fn is_retryable(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted)
}
