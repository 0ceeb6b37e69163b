//! A program's standard input or output, on which a blocked read or write can be cancelled.

use std::io::{self, ErrorKind, Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::Stdio;
use std::time::Duration;

use crate::program::Watch;

const WATCH_INTERVAL: Duration = Duration::from_millis(200);

/// This process's end. It is a socket, because a pipe has no timeouts.
pub(crate) struct Pipe<'a> {
    socket: UnixStream,
    watch: Watch<'a>,
}

impl<'a> Pipe<'a> {
    /// Returns this process's end and the program's.
    pub(crate) fn open(watch: Watch<'a>) -> io::Result<(Self, Stdio)> {
        let (socket, other) = UnixStream::pair()?;
        socket.set_read_timeout(Some(WATCH_INTERVAL))?;
        socket.set_write_timeout(Some(WATCH_INTERVAL))?;
        Ok((Self { socket, watch }, OwnedFd::from(other).into()))
    }

    fn retry(
        &mut self,
        mut transfer: impl FnMut(&mut UnixStream) -> io::Result<usize>,
    ) -> io::Result<usize> {
        loop {
            (self.watch)()?;
            match transfer(&mut self.socket) {
                Err(error)
                    if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {}
                Err(error) if error.kind() == ErrorKind::ConnectionReset => {
                    return Err(ErrorKind::BrokenPipe.into());
                }
                result => return result,
            }
        }
    }
}

impl Read for Pipe<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.retry(|socket| socket.read(buffer))
    }
}

impl Write for Pipe<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.retry(|socket| socket.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_to_a_stalled_program_can_be_cancelled() {
        let mut allowed = 0..2;
        let mut watch = || allowed.next().map(drop).ok_or_else(|| io::Error::other("cancelled"));
        let (mut pipe, _unread) = Pipe::open(&mut watch).expect("a pipe");
        assert_eq!(
            pipe.write_all(&vec![0; 64 << 20]).expect_err("it is full").to_string(),
            "cancelled"
        );
    }
}
