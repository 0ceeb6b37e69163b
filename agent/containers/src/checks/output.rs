//! Keeps the end of a check command's output.

use std::convert::Infallible;
use std::io;
use std::os::fd::OwnedFd;

use task_secrets::masking::{Truncation, mask};
use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe::Receiver;

const TAIL_BYTES: usize = 200;
const CHUNK_BYTES: usize = 4096;
/// Enough chunks to empty a pipe of the default size.
const DRAIN_CHUNKS: usize = 16;

/// The reading end of a command's standard output and standard error.
pub(super) struct OutputTail {
    pipe: Receiver,
    tail: Vec<u8>,
}

impl OutputTail {
    /// Returns the reader and the command's end of the pipe.
    pub(super) fn new() -> io::Result<(Self, OwnedFd)> {
        let (reader, writer) = io::pipe()?;
        Ok((
            Self { pipe: Receiver::from_owned_fd(reader.into())?, tail: Vec::new() },
            writer.into(),
        ))
    }

    /// Reads until it is cancelled, so that the command never blocks.
    pub(super) async fn follow(&mut self) -> Infallible {
        let mut chunk = vec![0; CHUNK_BYTES];
        while let Ok(count @ 1..) = self.pipe.read(&mut chunk).await {
            self.append(&chunk[..count]);
        }
        std::future::pending().await
    }

    /// Discards the output so far.
    pub(super) fn clear(&mut self) {
        self.drain();
        self.tail.clear();
    }

    /// Reads what is left without waiting, and returns the tail as one line without the secrets.
    pub(super) fn finish(mut self, secrets: &[Vec<u8>]) -> String {
        self.drain();
        let is_cut = self.tail.len() > TAIL_BYTES;
        let masked =
            mask(&self.tail[usize::from(is_cut)..], is_cut.then_some(Truncation::Start), secrets);
        let text = String::from_utf8_lossy(&masked).replace(char::is_control, " ");
        let line = text.split_whitespace().collect::<Vec<_>>().join(" ");
        if is_cut { format!("...{line}") } else { line }
    }

    fn drain(&mut self) {
        let mut chunk = [0; CHUNK_BYTES];
        for _ in 0..DRAIN_CHUNKS {
            let Ok(count @ 1..) = nix::unistd::read(&self.pipe, &mut chunk) else { break };
            self.append(&chunk[..count]);
        }
    }

    /// Keeps one extra byte, which shows that the output was cut.
    fn append(&mut self, data: &[u8]) {
        self.tail.extend_from_slice(data);
        self.tail.drain(..self.tail.len().saturating_sub(TAIL_BYTES + 1));
    }
}
