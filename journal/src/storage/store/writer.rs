//! The thread that writes to the tail. It groups all queued operations into one transaction.

use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use redb::{ReadableTable, Table};

use super::queue::{COMMITTED_IDLE, Completion, Operation, Queue};
use super::readers::Readers;
use super::tail::{READERS, Tail, TailState};
use super::write_marker::WriteMarker;
use crate::runtime;
use crate::storage::identity::Identity;
use crate::types::error::OpenError;
use crate::types::fault::Fault;
use crate::types::format::{ENTRIES, META, decode_log_id, encode_log_id, key};
use crate::types::raft::LogId;

/// How long the writer sleeps when nothing is pending.
const IDLE: Duration = Duration::from_secs(3600);
/// Operations beyond this go into the next transaction, so that no commit takes too long.
const MAX_TRANSACTION_BYTES: usize = 16 << 20;

pub(super) struct Writer {
    tail: Tail,
    queue: Arc<Queue>,
    fault: Fault,
    readers: Readers,
    written: WriteMarker,
    /// The member's incarnation, until it is recorded in the tail.
    unnamed: Option<String>,
}

impl Writer {
    /// Starts the thread that writes queued operations to the tail.
    pub(super) fn start(
        tail: &Tail,
        state: &TailState,
        member: Identity,
        queue: Arc<Queue>,
        fault: Fault,
    ) -> Result<Option<JoinHandle<()>>, OpenError> {
        let (tail, path) = (tail.clone(), tail.path());
        let written = WriteMarker::open(path, state).map_err(OpenError::io(path))?;
        let readers = path.with_file_name(READERS);
        let readers = Readers::new(File::create(&readers).map_err(OpenError::io(&readers))?);
        // A new tail, or one from an older version, has no incarnation.
        let unnamed = state.incarnation.is_none().then_some(member.incarnation);
        let writer = Self { tail, queue, fault, readers, written, unnamed };
        #[cfg(feature = "simulation")]
        if runtime::is_simulated() {
            runtime::spawn(writer.simulate());
            return Ok(None);
        }
        let builder = thread::Builder::new().name("journal-writer".into());
        builder.spawn(move || writer.run()).map(Some).map_err(OpenError::io(path))
    }

    /// Writes until the queue is closed and empty.
    fn run(mut self) {
        let (mut committed, mut idle) = (None, true);
        loop {
            let Some(mut operations) = self.queue.take(if idle { IDLE } else { COMMITTED_IDLE })
            else {
                break;
            };
            // Only the short wait ends with nothing but commit marks because of a timeout.
            idle = !idle && operations.iter().all(|it| matches!(it, Operation::Committed(_)));
            while let Some(group) = next_group(&mut operations, &mut committed, idle) {
                self.write(group, committed.take());
            }
        }
        if committed.is_some() {
            self.write(Vec::new(), committed);
        }
    }

    /// Does the work of [`run`](Self::run) as a task, in virtual time.
    #[cfg(feature = "simulation")]
    async fn simulate(mut self) {
        let mut committed = None;
        while let Some(mut operations) = self.queue.take(Duration::ZERO) {
            let limit = if committed.is_some() { COMMITTED_IDLE } else { IDLE };
            let idle = operations.is_empty()
                && runtime::timeout(limit, self.queue.ready.notified()).await.is_err();
            while let Some(group) = next_group(&mut operations, &mut committed, idle) {
                self.queue.latency.begin();
                runtime::disk_delay(true).await;
                self.write(group, committed.take());
            }
        }
    }

    /// Writes one transaction. A commit mark that cannot be written is dropped, because retrying it would block the
    /// queue forever. The commit index is learned again after the tail is reopened.
    fn write(&mut self, group: Vec<Operation>, committed: Option<LogId>) {
        let queue = Arc::clone(&self.queue);
        let result = match self.fault.tail() {
            // After an error the file's state is unknown, so nothing is written until it is reopened.
            Some(reason) => Err(io::Error::other(reason)),
            None => queue.latency.measure(|| self.commit(&group, committed)).map_err(|error| {
                let error = into_io(error);
                self.fault.report_tail(&error);
                error
            }),
        };
        let result = if runtime::planted("FullDiskConfirmed") { Ok(()) } else { result };
        for done in group.into_iter().filter_map(Operation::into_done) {
            call(done, &result);
        }
    }

    fn commit(&mut self, group: &[Operation], committed: Option<LogId>) -> Result<(), redb::Error> {
        let _writing = self.readers.hold_off(&self.tail);
        let mut transaction = self.tail.begin_write()?;
        if runtime::planted("SyncSkipped") {
            transaction.set_durability(redb::Durability::None)?;
        }
        {
            let mut entries = transaction.open_table(ENTRIES)?;
            let mut meta = transaction.open_table(META)?;
            for operation in group {
                apply(operation, &mut entries, &mut meta)?;
            }
            if let Some(committed) = committed {
                record_committed(&mut meta, committed)?;
            }
            if let Some(incarnation) = self.unnamed.take() {
                meta.insert(key::MEMBER, incarnation.as_bytes())?;
            }
            meta.insert(key::WRITE, self.written.next().to_le_bytes().as_slice())?;
        }
        transaction.commit()?;
        // A commit mark alone may be lost: it is learned again.
        if !group.is_empty() {
            self.written.note();
        }
        Ok(())
    }
}

/// Takes the operations of the next transaction, and moves commit marks into `committed`. A commit mark is written
/// alone only when the writer is idle.
fn next_group(
    operations: &mut VecDeque<Operation>,
    committed: &mut Option<LogId>,
    idle: bool,
) -> Option<Vec<Operation>> {
    let (mut group, mut bytes) = (Vec::new(), 0);
    while bytes < MAX_TRANSACTION_BYTES {
        match operations.pop_front() {
            None => break,
            Some(Operation::Committed(id)) => *committed = (*committed).max(Some(id)),
            Some(operation) => {
                bytes += size(&operation);
                group.push(operation);
            }
        }
    }
    let writes_mark_alone = idle && committed.is_some();
    (!group.is_empty() || writes_mark_alone).then_some(group)
}

fn size(operation: &Operation) -> usize {
    match operation {
        Operation::Append(records, _) => records.iter().map(|(_, record)| record.len()).sum(),
        _ => 0,
    }
}

fn apply(
    operation: &Operation,
    entries: &mut Table<'_, u64, &[u8]>,
    meta: &mut Table<'_, &str, &[u8]>,
) -> Result<(), redb::Error> {
    match operation {
        Operation::Append(records, _) => {
            for (index, record) in records {
                entries.insert(index, record.as_slice())?;
            }
        }
        Operation::Vote(..) if runtime::planted("VoteForgotten") => {}
        Operation::Vote(vote, _) => {
            meta.insert(key::VOTE, vote.as_slice())?;
        }
        Operation::Truncate(index, _) => entries.retain_in(*index.., |_, _| false)?,
        Operation::Purge(mark, _) => {
            entries.retain_in(..=mark.index, |_, _| false)?;
            meta.insert(key::PURGED, mark.encode().as_slice())?;
        }
        Operation::Trim(mark, _) => {
            entries.retain_in(..=mark.index, |_, _| false)?;
            meta.insert(key::CLOSED, mark.encode().as_slice())?;
        }
        Operation::Committed(_) | Operation::Barrier(_) => {}
    }
    Ok(())
}

/// Raises the stored commit index. It never decreases, whatever the order of the calls.
fn record_committed(meta: &mut Table<'_, &str, &[u8]>, id: LogId) -> Result<(), redb::Error> {
    let known = meta.get(key::COMMITTED)?.and_then(|known| decode_log_id(known.value()));
    if known < Some(id) {
        meta.insert(key::COMMITTED, encode_log_id(&id).as_slice())?;
    }
    Ok(())
}

fn into_io(error: redb::Error) -> io::Error {
    match error {
        redb::Error::Io(error) => error,
        other => io::Error::other(other),
    }
}

fn call(done: Completion, result: &io::Result<()>) {
    done(match result {
        Ok(()) => Ok(()),
        Err(error) => Err(io::Error::new(error.kind(), error.to_string())),
    });
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;
    use crate::storage::store::RealDisk;
    use crate::types::raft::log_id;

    /// Regression test: a failing write of a lone commit mark was retried forever and blocked all other operations.
    #[test]
    fn all_operations_complete_after_a_failure() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        Tail::make(dir.path(), &RealDisk).expect("created");
        let (tail, state) = Tail::open(dir.path(), &RealDisk).expect("opened");
        let (queue, fault) = (Arc::new(Queue::default()), Fault::default());
        fault.report_tail(&io::Error::other("no space left"));
        let writing = Writer::start(&tail, &state, Identity::unknown(), Arc::clone(&queue), fault);
        queue.push(Operation::Committed(log_id(1, 1)));
        // By then the mark is written alone. A slower writer takes both operations at once.
        thread::sleep(COMMITTED_IDLE * 2);
        let (sender, receiver) = mpsc::channel();
        let done = move |result: io::Result<()>| sender.send(result.is_err()).expect("listening");
        queue.push(Operation::Barrier(Box::new(done)));
        queue.close();
        assert_eq!(receiver.recv(), Ok(true));
        writing.expect("started").expect("a thread").join().expect("it ends");
    }
}
