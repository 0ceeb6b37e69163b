//! The status of one order, which its thread shares with the loop that reports and cancels it.

use std::io;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use backup::orders::Status;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

const RETRY_INTERVAL: Duration = Duration::from_millis(20);
const FAILURE_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct Work {
    status: Mutex<Option<Status>>,
    cancellation: CancellationToken,
}

impl Work {
    pub(super) fn status(&self) -> Status {
        let status = self.status.lock().unwrap_or_else(PoisonError::into_inner).clone();
        status.unwrap_or_else(|| Status::Running("starting".into()))
    }

    pub(super) fn finish(&self, status: Status) {
        *self.status.lock().unwrap_or_else(PoisonError::into_inner) = Some(status);
    }

    /// Describes the progress.
    pub(super) fn say(&self, progress: impl Into<String>) {
        self.finish(Status::Running(progress.into()));
    }

    pub(super) fn cancel(&self) {
        self.cancellation.cancel();
    }

    pub(super) fn is_cancelled(&self) -> bool {
        self.cancellation.is_cancelled()
    }

    /// Fails once the order is withdrawn.
    pub(super) fn check(&self) -> io::Result<()> {
        if self.is_cancelled() { Err(cancelled()) } else { Ok(()) }
    }

    /// Blocks on a future until the order is withdrawn.
    pub(super) fn wait<T>(&self, future: impl Future<Output = io::Result<T>>) -> io::Result<T> {
        Handle::current()
            .block_on(self.cancellation.run_until_cancelled(future))
            .ok_or_else(cancelled)?
    }

    /// Repeats a step until it succeeds, and reports its error meanwhile. [`io::ErrorKind::WouldBlock`] is no failure.
    pub(super) fn insist(&self, mut step: impl FnMut() -> io::Result<()>) -> io::Result<()> {
        while let Err(error) = step() {
            let (status, delay) = match error.kind() {
                io::ErrorKind::WouldBlock => (Status::Running(error.to_string()), RETRY_INTERVAL),
                _ => (Status::Failed(error.to_string()), FAILURE_INTERVAL),
            };
            self.finish(status);
            self.wait(async {
                tokio::time::sleep(delay).await;
                Ok(())
            })?;
        }
        Ok(())
    }

    /// Repeats a step for at most `limit`, while it fails with [`io::ErrorKind::WouldBlock`].
    pub(super) fn retry<T>(
        &self,
        limit: Duration,
        mut step: impl FnMut() -> io::Result<T>,
    ) -> io::Result<T> {
        let deadline = Instant::now() + limit;
        loop {
            match step() {
                Err(error)
                    if error.kind() == io::ErrorKind::WouldBlock && Instant::now() < deadline =>
                {
                    self.check()?;
                    std::thread::sleep(RETRY_INTERVAL);
                }
                result => return result,
            }
        }
    }
}

fn cancelled() -> io::Error {
    io::Error::other("the order was withdrawn")
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind::{NotFound, WouldBlock};

    use super::*;

    #[test]
    fn only_a_step_that_would_block_is_retried_and_only_until_its_limit() {
        let run = |limit, results: &[Result<u8, io::ErrorKind>]| {
            let mut results = results.iter();
            let step = || results.next().expect("no further step").map_err(io::Error::from);
            Work::default().retry(limit, step).map_err(|error| error.kind())
        };
        let hour = Duration::from_secs(3600);
        assert_eq!(run(hour, &[Err(WouldBlock), Err(WouldBlock), Ok(1)]), Ok(1));
        assert_eq!(run(hour, &[Err(WouldBlock), Err(NotFound)]), Err(NotFound));
        assert_eq!(run(Duration::ZERO, &[Err(WouldBlock)]), Err(WouldBlock));
    }
}
