//! Charges unfinished HTTP request heads and v0 messages to the memory budget of [`bodies`](super::bodies).
//!
//! Their parsers buffer internally, so the bytes are counted as they are read from the connection.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_util::sync::CancellationToken;

use super::bodies::BodyBudget;

/// This much is free of charge, so that ordinary requests do not take the budget's lock.
const FREE_BYTES: usize = 4 << 10;

/// Counts the bytes that one connection has buffered.
#[derive(Debug, Default)]
pub(super) struct Meter {
    count: Mutex<Count>,
    eviction: CancellationToken,
}

#[derive(Debug, Default)]
struct Count {
    bytes: usize,
    max_bytes: usize,
    budget: Option<BodyBudget>,
}

impl Meter {
    /// Wraps a stream, and returns it with its meter. The parser buffers at most `max_bytes`.
    pub(super) fn attach<S>(stream: S, max_bytes: usize) -> (Metered<S>, Arc<Self>) {
        let meter = Arc::new(Self::default());
        meter.restart(max_bytes);
        (Metered { stream, meter: Arc::clone(&meter) }, meter)
    }

    /// Releases the counted bytes, and counts up to `max_bytes` again.
    pub(super) fn restart(&self, max_bytes: usize) {
        *self.lock() = Count { max_bytes, ..Count::default() };
    }

    /// Stops counting until the guard is dropped, while a handler accounts for a request's body.
    pub(super) fn pause(self: &Arc<Self>, max_bytes: usize) -> Paused {
        self.restart(0);
        Paused { meter: Arc::clone(self), max_bytes }
    }

    /// Waits until the connection must be closed to free memory.
    pub(super) async fn evicted(&self) {
        self.eviction.cancelled().await;
    }

    fn add(&self, bytes: usize) {
        let mut count = self.lock();
        let total = (count.bytes + bytes).min(count.max_bytes);
        if std::mem::replace(&mut count.bytes, total) != total && total > FREE_BYTES {
            count.budget.get_or_insert_with(|| BodyBudget::new(self.eviction.clone())).set(total);
        }
    }

    fn lock(&self) -> MutexGuard<'_, Count> {
        self.count.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Restarts a meter when it is dropped.
#[derive(Debug)]
pub(super) struct Paused {
    meter: Arc<Meter>,
    max_bytes: usize,
}

impl Drop for Paused {
    fn drop(&mut self) {
        self.meter.restart(self.max_bytes);
    }
}

/// A stream whose reads are counted.
#[derive(Debug)]
pub(super) struct Metered<S> {
    stream: S,
    meter: Arc<Meter>,
}

impl<S: AsyncRead + Unpin> AsyncRead for Metered<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let polled = Pin::new(&mut self.stream).poll_read(context, buffer);
        self.meter.add(buffer.filled().len() - before);
        polled
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Metered<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, slices)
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

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, copy, repeat, sink};

    use super::*;

    async fn read(megabytes: u64, max_bytes: usize) -> Arc<Meter> {
        let (mut stream, meter) = Meter::attach(repeat(0).take(megabytes << 20), max_bytes);
        copy(&mut stream, &mut sink()).await.expect("read");
        meter
    }

    #[tokio::test]
    async fn unfinished_messages_share_the_budget() {
        let (small, finished) = (read(1, 2 * FREE_BYTES).await, read(100, usize::MAX).await);
        finished.restart(usize::MAX);
        let (stalled, next) = (read(100, usize::MAX).await, read(28, usize::MAX).await);
        let evicted = [small, finished, stalled, next].map(|it| it.eviction.is_cancelled());
        assert_eq!(evicted, [false, false, true, false]);
    }
}
