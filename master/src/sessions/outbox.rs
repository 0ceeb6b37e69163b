//! The send queue of one stream, limited in bytes so that a slow client cannot exhaust memory.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};

use tokio::sync::mpsc;

/// Maximum size of one client's queue.
pub(crate) const OUTBOX_BYTES_MAX: usize = 64 << 20;

/// The queue is full or the client has disconnected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PushError;

/// The sending end.
#[derive(Debug)]
pub(crate) struct Outbox<T> {
    sender: mpsc::UnboundedSender<(usize, T)>,
    waiting: Arc<AtomicUsize>,
}

/// The end that the client's connection drains.
#[derive(Debug)]
pub(crate) struct Drain<T> {
    receiver: mpsc::UnboundedReceiver<(usize, T)>,
    waiting: Arc<AtomicUsize>,
}

/// Creates a queue. When the outbox is dropped, the drain ends after the queued messages.
pub(crate) fn outbox<T>() -> (Outbox<T>, Drain<T>) {
    let (sender, receiver) = mpsc::unbounded_channel();
    let waiting = Arc::new(AtomicUsize::new(0));
    (Outbox { sender, waiting: waiting.clone() }, Drain { receiver, waiting })
}

impl<T> Outbox<T> {
    /// Queues a message of approximately `bytes` bytes.
    pub(crate) fn push(&self, bytes: usize, message: T) -> Result<(), PushError> {
        let before = self.waiting.fetch_add(bytes, Ordering::Relaxed);
        // The first message always fits, however large it is.
        if before > 0 && before.saturating_add(bytes) > OUTBOX_BYTES_MAX {
            return Err(PushError);
        }
        self.sender.send((bytes, message)).map_err(|_| PushError)
    }
}

impl<T> Drain<T> {
    /// Waits for the next message. Returns `None` at the end of the stream.
    pub(crate) async fn next(&mut self) -> Option<T> {
        let (bytes, message) = self.receiver.recv().await?;
        self.waiting.fetch_sub(bytes, Ordering::Relaxed);
        Some(message)
    }

    /// Returns the next message if one is queued.
    pub(crate) fn try_next(&mut self) -> Option<T> {
        let (bytes, message) = self.receiver.try_recv().ok()?;
        self.waiting.fetch_sub(bytes, Ordering::Relaxed);
        Some(message)
    }

    /// Polls for the next message.
    pub(crate) fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<T>> {
        self.receiver.poll_recv(context).map(|next| {
            let (bytes, message) = next?;
            self.waiting.fetch_sub(bytes, Ordering::Relaxed);
            Some(message)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn messages_are_delivered_in_order_and_free_capacity() {
        let (outbox, mut drain) = outbox();
        for number in 0..3 {
            outbox.push(OUTBOX_BYTES_MAX / 3, number).expect("it fits");
        }
        assert_eq!(drain.next().await, Some(0));
        outbox.push(OUTBOX_BYTES_MAX / 3, 3).expect("capacity was freed");
        drop(outbox);
        let rest = [drain.next().await, drain.next().await, drain.next().await, drain.next().await];
        assert_eq!(rest, [Some(1), Some(2), Some(3), None]);
    }

    #[test]
    fn a_full_queue_rejects_messages() {
        let (outbox, drain) = outbox();
        outbox.push(2 * OUTBOX_BYTES_MAX, ()).expect("one message always fits");
        assert_eq!(outbox.push(1, ()), Err(PushError));
        drop(drain);
    }

    #[test]
    fn a_closed_queue_rejects_messages() {
        let (outbox, drain) = outbox();
        drop(drain);
        assert_eq!(outbox.push(1, ()), Err(PushError));
    }
}
