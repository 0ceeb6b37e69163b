//! Sends the responses to pipelined requests with one system call.
//!
//! hyper flushes after each response. Its `pipeline_flush` would withhold them for as long as unparsed input remains, even
//! while the next request waits for a commit. Here they are sent whenever the connection's task stops running.

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Maximum number of deferred bytes. They are not charged to the budget.
const DEFERRED_BYTES_MAX: usize = 4 << 10;

/// A stream that defers small writes. Only the future that [`Self::drive`] runs may use it.
#[derive(Debug)]
pub(crate) struct CoalescingStream<S>(Arc<Mutex<Shared<S>>>);

#[derive(Debug)]
struct Shared<S> {
    stream: S,
    deferred: Vec<u8>,
    /// Whether a flush is incomplete. Later flushes then wait, so that a slow client still applies backpressure.
    is_blocked: bool,
}

impl<S: AsyncWrite + Unpin> Shared<S> {
    fn poll_send(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.is_blocked = true;
        while !self.deferred.is_empty() {
            match ready!(Pin::new(&mut self.stream).poll_write(context, &self.deferred))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                // This frees the buffer of a connection that becomes idle.
                sent => self.deferred = self.deferred.split_off(sent),
            }
        }
        ready!(Pin::new(&mut self.stream).poll_flush(context))?;
        self.is_blocked = false;
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> CoalescingStream<S> {
    /// Returns two handles: one for the connection's future, and one to drive that future.
    pub(crate) fn new(stream: S) -> (Self, Self) {
        let shared = Shared { stream, deferred: Vec::new(), is_blocked: false };
        let shared = Arc::new(Mutex::new(shared));
        (Self(shared.clone()), Self(shared))
    }

    /// Runs `connection`, and sends what it wrote after each poll. It must shut the stream down to wait for its last bytes.
    pub(crate) async fn drive<E: From<io::Error>>(
        &self,
        mut connection: impl Future<Output = Result<(), E>> + Unpin,
    ) -> Result<(), E> {
        poll_fn(|context| {
            let result = Pin::new(&mut connection).poll(context);
            let mut shared = self.lock();
            let was_blocked = shared.is_blocked;
            if was_blocked || !shared.deferred.is_empty() {
                match shared.poll_send(context) {
                    Poll::Ready(Err(error)) => return Poll::Ready(Err(error.into())),
                    // The connection may be waiting for this flush.
                    Poll::Ready(Ok(())) if was_blocked => context.waker().wake_by_ref(),
                    Poll::Ready(Ok(())) | Poll::Pending => {}
                }
            }
            result
        })
        .await
    }

    fn lock(&self) -> MutexGuard<'_, Shared<S>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for CoalescingStream<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.lock().stream).poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for CoalescingStream<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let mut shared = self.lock();
        let bytes: usize = slices.iter().map(|it| it.len()).sum();
        if shared.deferred.len() + bytes <= DEFERRED_BYTES_MAX {
            for slice in slices {
                shared.deferred.extend_from_slice(slice);
            }
            return Poll::Ready(Ok(bytes));
        }
        if !shared.deferred.is_empty() {
            ready!(shared.poll_send(context))?;
        }
        Pin::new(&mut shared.stream).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.lock().stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut shared = self.lock();
        if shared.is_blocked || shared.deferred.is_empty() {
            shared.poll_send(context)
        } else {
            Poll::Ready(Ok(()))
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut shared = self.lock();
        ready!(shared.poll_send(context))?;
        Pin::new(&mut shared.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    use super::*;

    #[tokio::test]
    async fn responses_are_sent_together_when_the_connection_waits() -> io::Result<()> {
        let (server, mut client) = duplex(64);
        let (mut stream, driver) = CoalescingStream::new(server);
        let connection = async {
            for response in [b"a", b"b"] {
                stream.write_all(response).await?;
                stream.flush().await?;
            }
            assert!(client.read_u8().now_or_never().is_none());
            assert_eq!(client.read_u16().await?.to_be_bytes(), *b"ab");
            Ok(())
        };
        driver.drive(Box::pin(connection)).await
    }

    #[tokio::test]
    async fn a_slow_client_receives_every_byte_in_order() -> io::Result<()> {
        let sizes = [1, 100, DEFERRED_BYTES_MAX, 3, 3 * DEFERRED_BYTES_MAX, 2000, 2000, 2000, 50];
        let writes: Vec<_> =
            sizes.into_iter().zip(0_u8..).map(|(size, it)| vec![it; size]).collect();
        let (server, mut client) = duplex(7);
        let (mut stream, driver) = CoalescingStream::new(server);
        let connection = async {
            for bytes in &writes {
                stream.write_all(bytes).await?;
                stream.flush().await?;
                assert!(driver.lock().deferred.len() <= DEFERRED_BYTES_MAX);
            }
            stream.shutdown().await
        };
        let mut received = Vec::new();
        tokio::try_join!(driver.drive(Box::pin(connection)), client.read_to_end(&mut received))?;
        assert_eq!(received, writes.concat());
        Ok(())
    }

    #[tokio::test]
    async fn a_failed_write_ends_the_connection() {
        let (mut stream, driver) = CoalescingStream::new(duplex(64).0);
        let connection = async {
            stream.write_all(b"a").await?;
            std::future::pending::<io::Result<()>>().await
        };
        let error = driver.drive(Box::pin(connection)).await.expect_err("the client is gone");
        assert_eq!(error.kind(), io::ErrorKind::BrokenPipe);
    }
}
