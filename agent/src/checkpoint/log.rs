//! The checkpoint log: one writer thread appends all pending events in a single transaction.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{SyncSender, TrySendError, sync_channel};
use std::thread;
use std::time::{Duration, Instant};

use agent_core::history::History;
use agent_core::state::State;
use agent_core::state::apply::apply;
use agent_core::state::event::Event;
use redb::{Database, ReadableDatabase, ReadableTable};
use tokio::sync::mpsc;

use super::files::{Capacity, EVENTS, FORMAT, Files, format, make};
use super::pending::{PendingUpdates, is_missing};
use super::verify;
use super::writer::{self, Batch};

/// Maximum number of batches that wait for the disk. At this limit the agent accepts no input, so that the next batch
/// grows instead of the queue.
pub(crate) const WINDOW: usize = 64;
/// See [`Batch::has_many_tasks`].
const MANY_TASKS: u64 = 8;

/// The log is compacted once it holds this many events, plus four per task.
const COMPACT_AFTER: u64 = 16_384;
/// On a full disk the file cannot grow, so the threshold is this many events, plus one per task.
const FULL_DISK_COMPACT_AFTER: u64 = 512;
/// It is also compacted once its events exceed the last snapshot's size by this many bytes.
const COMPACT_AFTER_BYTES: u64 = 4 << 20;
/// Space reserved per task for the updates that are always stored, in events and in the snapshot.
const RESERVED_TASK_BYTES: u64 = 4 << 10;
/// A task's fixed cost in its framework's share. It is less than the reservation, little of which is in use at any
/// time.
pub(crate) const TASK_BYTES: u64 = 1 << 10;
/// A framework may always use this fraction of the ample size.
const SHARES: u64 = 4;
/// Minimum interval between compactions on a full disk, where each may free space.
const COMPACT_PAUSE: Duration = Duration::from_secs(1);

/// Why the checkpoint cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum CheckpointError {
    /// The file cannot be opened.
    #[error("cannot open the checkpoint {path}")]
    Open {
        /// The file.
        path: PathBuf,
        /// The database error.
        source: redb::Error,
    },
    /// The file exists but is empty.
    #[error(
        "the checkpoint {0} is empty, so the state of running tasks is lost. Remove the work directory to start as a new agent"
    )]
    Lost(PathBuf),
    /// Another process has it open.
    #[error("another agent is using {0}")]
    InUse(PathBuf),
    /// The file has another format version.
    #[error("the checkpoint {path} has format {found}, but this agent supports format {FORMAT}")]
    Format {
        /// The file.
        path: PathBuf,
        /// The file's version.
        found: u64,
    },
    /// An event is corrupt, or was written by a newer agent.
    #[error("cannot decode event {index} of the checkpoint")]
    Decode {
        /// Its position in the log.
        index: u64,
        /// The decoding error.
        source: rmp_serde::decode::Error,
    },
    /// Events cannot be made durable. The agent stops, because it must not act on state that it could lose.
    #[error("cannot write to the checkpoint")]
    Write(#[source] redb::Error),
    /// An event cannot be encoded.
    #[error("cannot encode an event for the checkpoint")]
    Encode(#[from] rmp_serde::encode::Error),
    /// The writer thread cannot be started, or has exited.
    #[error("the checkpoint writer is unavailable")]
    Writer(#[source] std::io::Error),
}

impl CheckpointError {
    /// Returns whether the file's content is corrupt, so that a retry cannot help.
    pub(super) fn is_corruption(&self) -> bool {
        match self {
            Self::Lost(_)
            | Self::Decode { .. }
            | Self::Open {
                source: redb::Error::Corrupted(_) | redb::Error::UpgradeRequired(_),
                ..
            } => true,
            Self::Open { source: redb::Error::Io(error), .. } => {
                matches!(error.kind(), ErrorKind::InvalidData | ErrorKind::UnexpectedEof)
            }
            _ => false,
        }
    }
}

/// The event loop's handle to the checkpoint.
#[derive(Debug)]
pub(crate) struct Log {
    batches: SyncSender<Batch>,
    durable: mpsc::Receiver<Result<u64, CheckpointError>>,
    /// Number of the last submitted batch.
    sent: u64,
    /// Number of the last batch known to be durable.
    written: u64,
    /// Key of the next submitted event.
    next_key: u64,
    pending: PendingUpdates,
    events_since_compaction: u64,
    last_compaction: Option<Instant>,
    size: Arc<Size>,
    capacity: Capacity,
    /// Admitted bytes that are not written yet, by batch number.
    incoming: BTreeMap<u64, u64>,
    /// Space reserved for the terminal updates of all tasks.
    reserved_bytes: u64,
    /// Whether the last reservation failed.
    is_disk_full: bool,
    /// Whether it replaces an unreadable checkpoint.
    pub(crate) is_salvaged: bool,
    /// The completed tasks and executors found while the log was opened.
    pub(crate) replayed: History,
}

/// The size of the log, in bytes.
#[derive(Debug, Default)]
pub(super) struct Size {
    /// The last snapshot.
    state: AtomicU64,
    /// The events after it.
    events: AtomicU64,
}

impl Size {
    pub(super) fn add(&self, event: &Event, bytes: usize) {
        let bytes = bytes as u64;
        if matches!(event, Event::Compacted(_)) {
            self.state.store(bytes, Ordering::Relaxed);
            self.events.store(0, Ordering::Relaxed);
        } else {
            self.events.fetch_add(bytes, Ordering::Relaxed);
        }
    }

    fn is_large(&self) -> bool {
        let [state, events] = [&self.state, &self.events].map(|it| it.load(Ordering::Relaxed));
        events > state + COMPACT_AFTER_BYTES
    }

    pub(super) fn all(&self) -> u64 {
        self.state.load(Ordering::Relaxed) + self.events.load(Ordering::Relaxed)
    }
}

impl Log {
    /// Opens or creates the checkpoint at `path` and replays it.
    pub(crate) fn open(path: &Path) -> Result<(Self, State), CheckpointError> {
        let open = |source: redb::Error| CheckpointError::Open { path: path.to_owned(), source };
        if let Some(parent) = path.parent() {
            std::fs::create_dir_all(parent).map_err(|error| open(error.into()))?;
        }
        // redb would initialize an empty file as a blank checkpoint, and all running containers would be killed.
        if std::fs::metadata(path).is_ok_and(|file| file.len() == 0) {
            return Err(CheckpointError::Lost(path.to_owned()));
        }
        if !path.exists() {
            make(path, &[])?;
        }
        let (database, storage) = verify::open(path).map_err(|error| match error {
            // Name the work directory, which is what the operator configured.
            redb::Error::DatabaseAlreadyOpen => {
                let work_dir = path.parent().and_then(Path::parent).unwrap_or(path);
                CheckpointError::InUse(work_dir.to_owned())
            }
            error => open(error),
        })?;
        let found = format(&database).map_err(open)?;
        if found != FORMAT {
            return Err(CheckpointError::Format { path: path.to_owned(), found });
        }
        let mut replayed = History::default();
        let (mut state, next, count, size) = load(&database, &mut replayed, &open)?;
        let size = Arc::new(size);
        let files = Files::new(path, database, storage, next, Arc::clone(&size));
        let mut files = files.map_err(|error| open(error.into()))?;
        let (mut pending, mut updates) =
            PendingUpdates::open(path, next).map_err(|error| open(error.into()))?;
        updates.retain(|update| {
            is_missing(update, &state).then(|| apply(&mut state, update)).is_some()
        });
        if !updates.is_empty() {
            files.write(&updates)?;
        }
        pending.clear().map_err(|error| open(error.into()))?;
        let capacity = files.capacity.clone();
        let (batches, received) = sync_channel(WINDOW);
        let (results, durable) = mpsc::channel(WINDOW);
        thread::Builder::new()
            .name("checkpoint".to_owned())
            .spawn(move || writer::run(files, &received, &results))
            .map_err(CheckpointError::Writer)?;
        let log = Self {
            batches,
            durable,
            sent: 0,
            written: 0,
            next_key: next + updates.len() as u64,
            pending,
            events_since_compaction: count,
            last_compaction: None,
            size,
            capacity,
            incoming: BTreeMap::new(),
            reserved_bytes: state.tasks.len() as u64 * RESERVED_TASK_BYTES,
            is_disk_full: false,
            is_salvaged: false,
            replayed,
        };
        Ok((log, state))
    }

    /// Reserves space for `bytes` in the next batch, for the terminal updates of `tasks` new tasks, and for the agent's
    /// own events. Returns false if the disk is full.
    pub(crate) fn reserve_space(&mut self, bytes: u64, tasks: u64) -> bool {
        // Allocation fails slowly on a full disk.
        if !self.is_disk_full || bytes + tasks > 0 {
            let (incoming, reserved) =
                (self.incoming_bytes() + bytes, self.reserved_bytes + tasks * RESERVED_TASK_BYTES);
            self.is_disk_full = !self.capacity.make(self.size.all(), incoming, reserved);
            if !self.is_disk_full {
                *self.incoming.entry(self.sent + 1).or_default() += bytes;
                self.reserved_bytes = reserved;
            }
        }
        !self.is_disk_full
    }

    fn incoming_bytes(&self) -> u64 {
        self.incoming.values().sum()
    }

    /// Returns the limit on one framework's checkpoint size, in bytes. There is none while space is ample.
    pub(crate) fn share_bytes(&self) -> Option<u64> {
        let ample = self.capacity.ample_bytes();
        let tasks = self.reserved_bytes / RESERVED_TASK_BYTES;
        let used = self.size.all() + self.incoming_bytes() + tasks * TASK_BYTES;
        (used > ample).then_some(ample / SHARES)
    }

    /// Returns whether another batch may be appended now.
    pub(crate) fn can_append(&self) -> bool {
        self.sent - self.written < WINDOW as u64
    }

    /// Submits events and returns the batch number that [`Log::wait`] will report. Without events, returns the number
    /// of the previous batch.
    ///
    /// `state` is the state after the events. It periodically replaces the log as a snapshot.
    pub(crate) fn append(
        &mut self,
        mut events: Vec<Event>,
        state: &State,
    ) -> Result<u64, CheckpointError> {
        self.reserved_bytes = state.tasks.len() as u64 * RESERVED_TASK_BYTES;
        if events.is_empty() {
            self.incoming.remove(&(self.sent + 1));
            return Ok(self.sent);
        }
        let has_pending = self.pending.append(self.sent + 1, self.next_key, &events, state);
        self.events_since_compaction += events.len() as u64;
        let tasks = state.tasks.len() as u64;
        let threshold = if self.is_disk_full {
            FULL_DISK_COMPACT_AFTER + tasks
        } else {
            COMPACT_AFTER + 4 * tasks
        };
        let pause = self.last_compaction.map(|last| last.elapsed());
        let may_free_space = self.is_disk_full && pause.is_none_or(|pause| pause > COMPACT_PAUSE);
        if self.events_since_compaction > threshold || self.size.is_large() || may_free_space {
            // Reset now, so that the pending snapshot does not trigger another.
            self.size.events.store(0, Ordering::Relaxed);
            events = vec![Event::Compacted(Box::new(state.clone()))];
            self.events_since_compaction = 1;
            self.last_compaction = Some(Instant::now());
        }
        self.sent += 1;
        self.next_key += events.len() as u64;
        let batch =
            Batch { number: self.sent, events, has_pending, has_many_tasks: tasks >= MANY_TASKS };
        if let Err(error) = self.batches.try_send(batch) {
            let mut results = std::iter::from_fn(|| self.durable.try_recv().ok());
            let cause = match error {
                TrySendError::Full(_) => "the write queue is full",
                TrySendError::Disconnected(_) => "the writer thread has exited",
            };
            let failure = results.find_map(Result::err);
            return Err(
                failure.unwrap_or_else(|| CheckpointError::Writer(std::io::Error::other(cause)))
            );
        }
        Ok(self.sent)
    }

    /// Returns the number of the last durable batch.
    pub(crate) fn written(&self) -> u64 {
        self.written
    }

    /// Returns whether all appended executor updates would survive a crash of the agent.
    pub(crate) fn holds_updates(&self) -> bool {
        self.pending.is_complete()
    }

    /// Waits until another batch is durable. Never returns while no write is pending.
    pub(crate) async fn wait(&mut self) -> Result<(), CheckpointError> {
        match self.durable.recv().await {
            Some(Ok(number)) => {
                self.written = number;
                self.pending.committed(number);
                self.incoming.retain(|batch, _| *batch > number);
                Ok(())
            }
            Some(Err(error)) => Err(error),
            None => {
                Err(CheckpointError::Writer(std::io::Error::other("the writer thread has exited")))
            }
        }
    }
}

/// Replays the file. Returns the state, the next key, the number of events and their size.
fn load(
    database: &Database,
    history: &mut History,
    failed: &impl Fn(redb::Error) -> CheckpointError,
) -> Result<(State, u64, u64, Size), CheckpointError> {
    let transaction = database.begin_read().map_err(|error| failed(error.into()))?;
    let table = transaction.open_table(EVENTS).map_err(|error| failed(error.into()))?;
    let mut state = State::default();
    let (mut next, mut count, size) = (0, 0, Size::default());
    for entry in table.iter().map_err(|error| failed(error.into()))? {
        let (key, value) = entry.map_err(|error| failed(error.into()))?;
        let index = key.value();
        let event = rmp_serde::from_slice(value.value())
            .map_err(|source| CheckpointError::Decode { index, source })?;
        size.add(&event, value.value().len());
        history.keep(apply(&mut state, &event));
        if matches!(event, Event::Unregistered) {
            *history = History::default();
        }
        next = index + 1;
        count += 1;
    }
    Ok((state, next, count, size))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn welcomed(term: u64) -> Event {
        Event::Welcomed { cluster_id: "c".to_owned(), agent_id: "a".to_owned(), term }
    }

    async fn append(log: &mut Log, state: &mut State, event: Event) {
        apply(state, &event);
        let number = log.append(vec![event], state).expect("appended");
        while log.written() < number {
            log.wait().await.expect("written");
        }
    }

    #[tokio::test]
    async fn events_survive_a_restart() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("meta/agent.redb");
        let (mut log, mut state) = Log::open(&path).expect("opened");
        append(&mut log, &mut state, welcomed(7)).await;
        drop(log);
        let reopened = poll_open(&path);
        assert_eq!(reopened, state);
        assert_eq!(reopened.term, 7);
    }

    #[test]
    fn empty_checkpoint_file_is_rejected() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("agent.redb");
        std::fs::write(path.with_extension("new"), "of an agent that died").expect("written");
        drop(Log::open(&path).expect("created"));
        // Use another path, since the first writer releases its file asynchronously.
        let path = directory.path().join("emptied.redb");
        std::fs::write(&path, "").expect("emptied");
        let error = Log::open(&path).expect_err("rejected");
        assert!(matches!(error, CheckpointError::Lost(_)), "{error}");
    }

    /// Retries, since the writer releases the file shortly after its log is dropped.
    fn poll_open(path: &Path) -> State {
        poll_log(path).1
    }

    fn poll_log(path: &Path) -> (Log, State) {
        let started = Instant::now();
        loop {
            match Log::open(path) {
                Ok(opened) => return opened,
                Err(error) if started.elapsed().as_secs() > 10 => panic!("{error}"),
                Err(_) => thread::yield_now(),
            }
        }
    }

    #[tokio::test]
    async fn compacted_log_replays_to_the_same_state() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("agent.redb");
        let (mut log, mut state) = Log::open(&path).expect("opened");
        log.events_since_compaction = COMPACT_AFTER - 2;
        for term in 0..5 {
            append(&mut log, &mut state, welcomed(term)).await;
        }
        assert!(log.events_since_compaction < 5, "it was compacted");
        drop(log);
        assert_eq!(poll_open(&path), state);
    }

    /// After a compaction, writes go to the former spare file, whatever it held before.
    #[tokio::test]
    async fn repeated_compaction_swaps_the_files() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("agent.redb");
        let mut state = State::default();
        for round in 0..6 {
            let (mut log, found) = poll_log(&path);
            assert_eq!(found, state, "round {round}");
            for term in 0..4 {
                let bytes = 1 << (22 - (round * 7 + term * 5) % 20);
                let agent_id = "a".repeat(bytes as usize);
                let event = Event::Welcomed { cluster_id: "c".to_owned(), agent_id, term };
                log.events_since_compaction = if term == 1 { COMPACT_AFTER } else { 0 };
                append(&mut log, &mut state, event).await;
            }
        }
        assert!(path.with_extension("spare").exists());
    }

    #[test]
    fn error_names_an_invalid_checkpoint_file() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("agent.redb");
        std::fs::write(&path, vec![7; 8192]).expect("written");
        let error = Log::open(&path).expect_err("garbage");
        assert!(error.to_string().contains("agent.redb"), "{error}");
    }

    #[test]
    fn error_names_the_position_of_an_unknown_event() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("agent.redb");
        make(&path, &[]).expect("created");
        let database = Database::open(&path).expect("opened");
        let transaction = database.begin_write().expect("begun");
        {
            let mut table = transaction.open_table(EVENTS).expect("opened");
            let bytes = rmp_serde::to_vec_named(&("Unheard", 1)).expect("encoded");
            table.insert(3, bytes.as_slice()).expect("inserted");
        }
        transaction.commit().expect("committed");
        drop(database);
        let error = Log::open(&path).expect_err("unknown event");
        assert!(error.to_string().contains("event 3"), "{error}");
    }
}
