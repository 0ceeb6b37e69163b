//! Work on threads of its own that ends soon after nobody waits for it any more.

use std::io::{self, Read};

use tokio_util::sync::CancellationToken;

/// An error once it is cancelled.
pub fn check(cancelled: &CancellationToken) -> io::Result<()> {
    if cancelled.is_cancelled() {
        return Err(io::Error::other("nobody waits for it any more"));
    }
    Ok(())
}

/// What is read for as long as somebody waits for it.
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
