//! Runs blocking work that stops soon after its future is dropped.

use std::io::{self, Read};

use tokio_util::sync::CancellationToken;

/// Fails if the token is cancelled.
pub fn check(cancelled: &CancellationToken) -> io::Result<()> {
    if cancelled.is_cancelled() {
        return Err(io::Error::other("the operation was cancelled"));
    }
    Ok(())
}

/// A reader that fails once its token is cancelled.
#[derive(Debug)]
pub struct Cancellable<'a, R> {
    pub content: R,
    pub cancelled: &'a CancellationToken,
}

impl<R: Read> Read for Cancellable<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        check(self.cancelled)?;
        self.content.read(buffer)
    }
}
