//! One connection from the agent to the switchboard.

use std::io::{self, Read, Write};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::net::UnixStream;

use bytes::{Buf, BytesMut};

use super::frame::Frame;

/// Bytes that are read at a time.
pub(crate) const PIECE_BYTES: usize = 16 << 10;

/// See the module. Nothing here waits.
#[derive(Debug)]
pub(super) struct Peer {
    stream: UnixStream,
    received: BytesMut,
    to_send: BytesMut,
    /// Whether it wants to see what the program writes.
    pub(super) is_watching: bool,
    pub(super) has_typed: bool,
}

impl Peer {
    pub(super) fn new(stream: UnixStream) -> io::Result<Self> {
        stream.set_nonblocking(true)?;
        let (received, to_send) = (BytesMut::new(), BytesMut::new());
        Ok(Self { stream, received, to_send, is_watching: false, has_typed: false })
    }

    /// Adds what it has said to `frames`. False once it says no more: it is gone, or talks nonsense.
    pub(crate) fn receive(&mut self, frames: &mut Vec<Frame>) -> bool {
        let mut piece = [0; PIECE_BYTES];
        match self.stream.read(&mut piece) {
            Ok(0) => return false,
            Ok(count) => self.received.extend_from_slice(&piece[..count]),
            Err(error) => return is_patient(&error),
        }
        loop {
            match Frame::decode(&mut self.received) {
                Ok(Some(frame)) => frames.push(frame),
                Ok(None) => return true,
                Err(_) => return false,
            }
        }
    }

    pub(crate) fn say(&mut self, frame: &Frame) {
        frame.encode(&mut self.to_send);
    }

    /// Bytes that it has not taken yet.
    pub(crate) fn owed(&self) -> usize {
        self.to_send.len()
    }

    /// Sends as much as it takes. False if it is gone.
    pub(super) fn send(&mut self) -> bool {
        write(&mut self.stream, &mut self.to_send)
    }
}

impl AsFd for Peer {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.stream.as_fd()
    }
}

/// Writes as much as can be without waiting. False if nobody will ever read.
pub(crate) fn write(to: &mut impl Write, from: &mut BytesMut) -> bool {
    while !from.is_empty() {
        match to.write(from) {
            Ok(count) => from.advance(count),
            Err(error) => return is_patient(&error),
        }
    }
    // what was much once is not kept for ever
    *from = BytesMut::new();
    true
}

/// Whether the same may be tried again later.
pub(crate) fn is_patient(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted)
}
