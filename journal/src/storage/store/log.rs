//! Implements openraft's log storage. An append is cached and queued; its callback runs once it is durable.

use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::thread;
use std::time::Duration;

use bytes::Bytes;
use openraft::OptionalSend;
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use tokio::sync::oneshot;

use super::chain_check::WeakLog;
use super::check::{check_continues_from, check_continuity, check_tail};
use super::copy::copy_tail;
use super::ownership::{check_member, check_newest};
use super::queue::{Completion, Operation, Queue};
use super::state::State;
use super::tail::{Disk, Tail, with_remedy};
use super::writer::Writer;
use crate::runtime;
use crate::storage::history::{History, Segment};
use crate::storage::identity::Identity;
use crate::types::chain::Hash;
use crate::types::entry::Entry;
use crate::types::error::{OpenError, ReadError, Report};
use crate::types::fault::Fault;
use crate::types::format::Mark;
use crate::types::gate::TermGate;
use crate::types::raft::{LogId, RaftEntry, TypeConfig, Vote};
use crate::types::subject::Subjects;
use crate::types::transport::BoxFuture;

/// The interval and number of polls for the store to close.
const CLOSE_POLL: Duration = Duration::from_millis(5);
const CLOSE_POLLS: u32 = 1000;

/// Rebuilds lost or corrupt segments. The Raft layer implements it with entries from peers.
pub(crate) trait SegmentRepair: Send + Sync {
    /// Returns the rules by which segments are indexed.
    fn subjects(&self) -> Subjects;
    /// Writes the segment at `path` again.
    fn rebuild<'a>(&'a self, path: &'a Path) -> BoxFuture<'a, Result<Segment, OpenError>>;
}

/// A handle on the log. The writer exits when the last clone is dropped.
#[derive(Clone)]
pub(crate) struct LogStore(pub(super) Arc<Shared>);

pub(super) struct Shared {
    state: Mutex<State>,
    queue: Arc<Queue>,
    pub(super) tail: Tail,
    pub(super) history: Arc<History>,
    pub(super) repairer: Option<Box<dyn SegmentRepair>>,
    /// Held while a segment is repaired.
    pub(super) repairing: tokio::sync::Mutex<()>,
    /// Held while a segment is closed.
    pub(super) closing: Mutex<()>,
    writer: Mutex<Option<thread::JoinHandle<()>>>,
    /// Dropped last, when the files are closed.
    open: Arc<()>,
}

impl Drop for Shared {
    fn drop(&mut self) {
        self.queue.close();
        let writer = self.writer.get_mut().unwrap_or_else(PoisonError::into_inner).take();
        // The last handle may belong to a callback on the writer's own thread.
        if let Some(writer) = writer.filter(|it| it.thread().id() != thread::current().id()) {
            // A writer that panicked has dropped its callbacks, which reports the failure.
            let _ = writer.join();
        }
    }
}

impl LogStore {
    /// Opens the log in `dir` and verifies its tail. With `since`, the mark of a snapshot, the log starts there for
    /// openraft, and missing or corrupt entries before it are ignored.
    pub(crate) fn open(
        dir: &Path,
        cache_bytes: usize,
        disk: &dyn Disk,
        (fault, gate): (Fault, TermGate),
        repairer: Option<Box<dyn SegmentRepair>>,
        since: Option<Mark>,
    ) -> Result<Self, OpenError> {
        // Check a copy first, because opening may modify the file.
        let checked = copy_tail(dir).and_then(|(copy, _)| copy.check());
        let open = if checked.is_ok() { Tail::open } else { Tail::open_corrupt };
        let (tail, tail_state) = open(dir, disk)?;
        let member = Identity::load(dir)?.unwrap_or_else(Identity::unknown);
        check_member(&tail, &tail_state, &member)?;
        check_newest(dir, &tail, &tail_state)?;
        let subjects = repairer.as_ref().map_or(Subjects::NONE, |it| it.subjects());
        let history = Arc::new(match since {
            None => History::open(dir, tail_state.purged, subjects)?,
            Some(_) => History::open_newest(dir, tail_state.base(), subjects)?,
        });
        let start = if since.is_some() { tail_state.base() } else { tail_state.purged };
        check_continuity(&tail, &tail_state, &history, start).map_err(with_remedy)?;
        let tail_bytes = check_tail(&tail, &tail_state, &history).map_err(|error| match error {
            ReadError::File(error) => error,
            error => OpenError::damaged(tail.path(), Report(&error).to_string()),
        })?;
        // A member that lost its vote could vote twice.
        checked.map_err(with_remedy)?;
        let mut state = State::new(cache_bytes, &tail_state, history.last(), gate);
        state.tail_bytes = tail_bytes;
        if let Some(since) = since {
            check_continues_from(&tail, &tail_state, &history, since)?;
            state.purged = Some(since);
        }
        let queue = Arc::new(Queue::default());
        let writer = Writer::start(&tail, &tail_state, member, queue.clone(), fault)?;
        let (state, writer) = (Mutex::new(state), Mutex::new(writer));
        let open = queue.open.clone();
        Ok(Self(Arc::new(Shared {
            state,
            queue,
            tail,
            history,
            repairer,
            repairing: tokio::sync::Mutex::default(),
            closing: Mutex::default(),
            writer,
            open,
        })))
    }

    pub(crate) fn history(&self) -> &Arc<History> {
        &self.0.history
    }

    /// Returns how long a durable write currently takes.
    pub(crate) fn commit_latency(&self) -> Duration {
        self.0.queue.latency.estimate()
    }

    /// Returns how long the write in progress has been waiting for the disk.
    pub(crate) fn write_pending_for(&self) -> Duration {
        self.0.queue.latency.pending_for()
    }

    /// Waits until everything queued so far is on disk.
    pub(crate) async fn flush(&self) -> io::Result<()> {
        self.queue_and_wait(Operation::Barrier).await
    }

    /// Drops entries up to `mark`, which are in the history, from the tail.
    pub(super) async fn trim(&self, mark: Mark) -> io::Result<()> {
        self.queue_and_wait(|done| Operation::Trim(mark, done)).await
    }

    /// Returns the size of all entries appended since the journal was opened.
    pub(crate) fn appended_bytes(&self) -> u64 {
        self.state().appended_bytes
    }

    /// Returns the approximate size of the entries in the tail.
    pub(crate) fn tail_bytes(&self) -> u64 {
        self.state().tail_bytes
    }

    /// Records that `bytes` moved from the tail into a segment.
    pub(super) fn record_closed(&self, bytes: u64) {
        let mut state = self.state();
        state.tail_bytes = state.tail_bytes.saturating_sub(bytes);
    }

    /// Returns the first index that is not in a segment, with the hash it is chained to.
    pub(super) fn tail_start(&self) -> Option<(Hash, u64)> {
        let before = self.0.history.last().or(self.state().base);
        let start = before.map_or((Hash::START, 0), |mark| (mark.hash, mark.index + 1));
        self.last().filter(|last| last.index >= start.1).map(|_| start)
    }

    /// Returns the encoded entries that did not reach the disk.
    pub(crate) fn unwritten(&self) -> Vec<(u64, Vec<u8>)> {
        let state = self.state();
        state.cache.records(state.durable_end..u64::MAX)
    }

    /// Appends entries that an earlier Raft instance could not write. The entries they replace were never acknowledged.
    pub(crate) async fn restore(&self, records: Vec<(u64, Vec<u8>)>) -> io::Result<()> {
        let Some((first, _)) = records.first() else { return self.flush().await };
        if let Some(before) = first.checked_sub(1) {
            self.truncate(*first, self.mark(before)?).await?;
        }
        let end = records.last().map_or(0, |(index, _)| index + 1);
        for (index, record) in &records {
            let entry =
                Entry::decode(*index, &Bytes::copy_from_slice(record)).map_err(io::Error::other)?;
            self.state().append(entry.to_raft().map_err(io::Error::other)?);
        }
        self.queue_and_wait(|done| Operation::Append(records, done)).await?;
        self.state().flushed(end);
        Ok(())
    }

    /// Refuses to truncate committed entries. A leader requests that only if a majority has lost acknowledged data, and
    /// a member that still has the data must not follow it.
    fn keep_committed(&self, from: u64) -> io::Result<()> {
        let Some(committed) = self.committed().filter(|committed| committed.index >= from) else {
            return Ok(());
        };
        // The commit index may be that of a snapshot that is about to replace other entries.
        let here = self.mark(committed.index)?;
        if here.is_none_or(|mark| mark.log_id() != committed) {
            return Ok(());
        }
        Err(io::Error::other(format!(
            "cannot truncate the log at entry {from}: entries up to {} are committed, and a majority has lost them",
            committed.index
        )))
    }

    async fn truncate(&self, from: u64, last: Option<Mark>) -> io::Result<()> {
        self.state().truncate(from, last);
        self.queue_and_wait(|done| Operation::Truncate(from, done)).await
    }

    /// Returns the token for [`wait_closed`](Self::wait_closed).
    pub(crate) fn when_closed(&self) -> Weak<()> {
        Arc::downgrade(&self.0.open)
    }

    /// Waits until the store is dropped and its files can be reopened. After a timeout it returns anyway, and opening
    /// reports the error.
    pub(crate) async fn wait_closed(open: Weak<()>) {
        for _ in 0..CLOSE_POLLS {
            if open.strong_count() == 0 {
                return;
            }
            runtime::sleep(CLOSE_POLL).await;
        }
    }

    /// Returns the newest entry, durable or not.
    pub(crate) fn last(&self) -> Option<Mark> {
        self.state().last
    }

    /// Returns the newest entry that is on disk.
    pub(crate) fn last_durable(&self) -> Option<LogId> {
        let index = self.state().durable_end.checked_sub(1)?;
        Some(self.mark(index).ok()??.log_id())
    }

    /// Returns the term of the vote that is on disk.
    pub(crate) fn term(&self) -> u64 {
        self.state().vote.map_or(0, |vote| vote.leader_id.term)
    }

    /// Returns a handle that does not keep the files open.
    pub(crate) fn downgrade(&self) -> WeakLog {
        WeakLog::new(&self.0)
    }

    /// Returns the last entry that is known to be committed.
    pub(crate) fn committed(&self) -> Option<LogId> {
        self.state().committed
    }

    /// Queues the commit index for the next write. It is persisted before an entry leaves the tail or enters a
    /// snapshot, so that missing entries are detected when the log is opened.
    pub(crate) fn record_committed(&self, id: LogId) {
        {
            let mut state = self.state();
            state.committed = state.committed.max(Some(id));
        }
        self.0.queue.push(Operation::Committed(id));
    }

    /// Returns the first index that can be read.
    pub(crate) fn first(&self) -> u64 {
        self.state().purged.map_or(0, |mark| mark.index + 1)
    }

    /// Returns the first index from which no entry is missing. It may precede the entries that openraft uses.
    pub(crate) fn begin(&self) -> u64 {
        let closed = self.0.history.segments().first().map(|segment| segment.first);
        let state = self.state();
        closed.unwrap_or_else(|| state.base.map_or(0, |mark| mark.index + 1)).max(state.kept)
    }

    /// Returns the first index that has not been pruned, readable or not.
    pub(crate) fn kept(&self) -> u64 {
        self.state().kept
    }

    /// Records the mark of a snapshot that is about to be installed.
    pub(crate) fn remember(&self, mark: Mark) {
        self.state().remember(mark);
    }

    /// Returns the mark at `index`, from memory or disk.
    pub(crate) fn mark(&self, index: u64) -> Result<Option<Mark>, ReadError> {
        if let Some(mark) = self.state().mark(index) {
            return Ok(Some(mark));
        }
        let entries = self.read_disk(index..index.saturating_add(1))?;
        Ok(entries.first().map(Entry::mark))
    }

    async fn queue_and_wait(
        &self,
        operation: impl FnOnce(Completion) -> Operation,
    ) -> io::Result<()> {
        let (sender, receiver) = oneshot::channel();
        let done: Completion = Box::new(move |result| {
            // The receiver is gone if the caller was cancelled.
            let _ = sender.send(result);
        });
        self.0.queue.push(operation(done));
        receiver
            .await
            .map_err(|_| io::Error::other("the journal's writer thread has terminated"))?
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let state = self.state();
        Ok(LogState {
            last_purged_log_id: state.purged.map(|mark| mark.log_id()),
            last_log_id: state.last.map(|mark| mark.log_id()),
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let record = rmp_serde::to_vec_named(vote).map_err(io::Error::other)?;
        self.queue_and_wait(|done| Operation::Vote(record, done)).await?;
        self.state().vote = Some(*vote);
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        let Some(committed) = committed else {
            return Ok(());
        };
        self.record_committed(committed);
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.committed())
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = RaftEntry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let records: Vec<_> = {
            let mut state = self.state();
            entries.into_iter().map(|entry| state.append(entry)).collect()
        };
        let end = records.last().map_or(0, |(index, _)| index + 1);
        let shared = Arc::downgrade(&self.0);
        let done: Completion = Box::new(move |result| {
            if result.is_ok()
                && let Some(shared) = shared.upgrade()
            {
                LogStore(shared).state().flushed(end);
            }
            callback.io_completed(result);
        });
        if runtime::planted("AnswerBeforeSync") {
            done(Ok(()));
            self.0.queue.push(Operation::Append(records, Box::new(drop)));
            return Ok(());
        }
        self.0.queue.push(Operation::Append(records, done));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let from = last.map_or(0, |last| last.index + 1);
        if self.last().is_none_or(|newest| newest.index < from) {
            return Ok(());
        }
        self.keep_committed(from)?;
        let mark = match last {
            Some(last) => self.mark(last.index)?,
            None => None,
        };
        self.truncate(from, mark).await
    }

    async fn purge(&mut self, last: LogId) -> io::Result<()> {
        // Prefer a snapshot's mark: the log may hold another entry at its index.
        let known = self.state().known(last.index);
        let mark = match known.filter(|mark| mark.log_id() == last) {
            Some(mark) => Some(mark),
            None => self.mark(last.index)?.filter(|mark| mark.log_id() == last),
        };
        let mark = mark.ok_or_else(|| {
            io::Error::other(format!("cannot purge up to {last}: its hash is not known"))
        })?;
        self.queue_and_wait(|done| Operation::Purge(mark, done)).await?;
        self.state().purge(mark);
        self.0.history.purge(mark.index);
        Ok(())
    }
}
