//! The ordered queue of operations between the log and its writer thread.

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use super::latency::CommitLatency;
use crate::types::format::Mark;
use crate::types::raft::LogId;

/// Called once, after the operation is durable or has failed.
pub(crate) type Completion = Box<dyn FnOnce(io::Result<()>) + Send>;

/// One change to the tail. Operations take effect in the order they were queued in.
pub(crate) enum Operation {
    /// Encoded entries by index.
    Append(Vec<(u64, Vec<u8>)>, Completion),
    /// The encoded vote.
    Vote(Vec<u8>, Completion),
    /// The commit index. It is written with the next operation, because peers can supply it again.
    Committed(LogId),
    /// Deletes the entries from this index on, which were never committed.
    Truncate(u64, Completion),
    /// Deletes the entries up to this mark, which were pruned.
    Purge(Mark, Completion),
    /// Deletes the entries up to this mark, which are now in a segment.
    Trim(Mark, Completion),
    /// Completes when all earlier operations have.
    Barrier(Completion),
}

impl Operation {
    /// Returns the operation's callback, if it has one.
    pub(crate) fn into_done(self) -> Option<Completion> {
        match self {
            Self::Committed(_) => None,
            Self::Append(_, done)
            | Self::Vote(_, done)
            | Self::Truncate(_, done)
            | Self::Purge(_, done)
            | Self::Trim(_, done)
            | Self::Barrier(done) => Some(done),
        }
    }
}

/// A commit mark is written by itself after this long without another operation, so that a reader beside an idle
/// master sees all committed entries.
pub(super) const COMMITTED_IDLE: Duration = Duration::from_millis(200);

/// Beyond this many queued operations the disk is not keeping up, and callers block.
const MAX_WAITING: usize = 65_536;

#[derive(Default)]
pub(crate) struct Queue {
    waiting: Mutex<PendingOperations>,
    changed: Condvar,
    pub(super) latency: CommitLatency,
    /// Has references until both the log and its writer have closed the tail.
    pub(super) open: Arc<()>,
    /// Wakes a simulated writer, which cannot block.
    #[cfg(feature = "simulation")]
    pub(super) ready: tokio::sync::Notify,
}

#[derive(Default)]
struct PendingOperations {
    operations: VecDeque<Operation>,
    closed: bool,
    /// Whether the writer wakes up soon anyway, so that a commit mark need not wake it.
    defers_marks: bool,
}

impl PendingOperations {
    fn is_urgent(&self, operation: &Operation) -> bool {
        !self.defers_marks || !matches!(operation, Operation::Committed(_))
    }
}

impl Queue {
    /// Queues one operation. After [`close`](Self::close) it fails at once.
    pub(crate) fn push(&self, operation: Operation) {
        let waiting = self.lock();
        let mut waiting = self
            .changed
            .wait_while(waiting, |waiting| {
                waiting.operations.len() >= MAX_WAITING && !waiting.closed
            })
            .unwrap_or_else(PoisonError::into_inner);
        if waiting.closed {
            drop(waiting);
            if let Some(done) = operation.into_done() {
                done(Err(closed()));
            }
            return;
        }
        let is_urgent = waiting.is_urgent(&operation);
        waiting.operations.push_back(operation);
        drop(waiting);
        if is_urgent {
            self.wake_writer();
        }
    }

    /// Takes all queued operations, waiting at most `idle` for one. Returns `None` when the queue is closed and empty.
    pub(crate) fn take(&self, idle: Duration) -> Option<VecDeque<Operation>> {
        let mut waiting = self.lock();
        waiting.defers_marks = idle == COMMITTED_IDLE;
        let (mut waiting, _) = self
            .changed
            .wait_timeout_while(waiting, idle, |waiting| {
                !waiting.operations.iter().any(|it| waiting.is_urgent(it)) && !waiting.closed
            })
            .unwrap_or_else(PoisonError::into_inner);
        if waiting.operations.is_empty() && waiting.closed {
            return None;
        }
        let taken = std::mem::take(&mut waiting.operations);
        if taken.len() >= MAX_WAITING {
            self.changed.notify_all();
        }
        Some(taken)
    }

    /// Rejects further operations. Queued ones are still written.
    pub(crate) fn close(&self) {
        self.lock().closed = true;
        self.wake_writer();
    }

    fn wake_writer(&self) {
        self.changed.notify_all();
        #[cfg(feature = "simulation")]
        self.ready.notify_one();
    }

    fn lock(&self) -> MutexGuard<'_, PendingOperations> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn closed() -> io::Error {
    io::Error::new(io::ErrorKind::BrokenPipe, "the journal is closed")
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[test]
    fn operations_are_taken_in_order_until_the_queue_closes() {
        let queue = Queue::default();
        for index in 0..3 {
            queue.push(Operation::Truncate(index, Box::new(|_| {})));
        }
        let taken = queue.take(Duration::ZERO).expect("open");
        let indexes: Vec<u64> = taken
            .iter()
            .map(|operation| match operation {
                Operation::Truncate(index, _) => *index,
                _ => u64::MAX,
            })
            .collect();
        assert_eq!(indexes, [0, 1, 2]);
        assert_eq!(queue.take(Duration::ZERO).map(|taken| taken.len()), Some(0));
        queue.close();
        assert!(queue.take(Duration::ZERO).is_none());
    }

    #[test]
    fn a_closed_queue_fails_operations_immediately() {
        let queue = Queue::default();
        queue.close();
        let (sender, receiver) = mpsc::channel();
        let done = move |result: io::Result<()>| sender.send(result.is_err()).expect("listening");
        queue.push(Operation::Barrier(Box::new(done)));
        assert_eq!(receiver.try_recv(), Ok(true));
    }
}
