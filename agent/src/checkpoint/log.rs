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

/// Batches that may wait for the disk. When as many do, the agent takes no new input until some are
/// written, so that the next batch grows instead of the queue.
pub(crate) const WINDOW: usize = 64;
/// The log is compacted once it holds this many events, and four for each task that is kept.
const COMPACT_AFTER: u64 = 16_384;
/// On a disk that is full its file cannot grow: then after this many, and one for each task.
const SHORT_COMPACT_AFTER: u64 = 512;
/// Or this many bytes beyond what the state took when it was written the last time, and as many as that.
const COMPACT_AFTER_BYTES: u64 = 4 << 20;
/// What is told of a task whatever room there is takes so much, in events and in the state.
const OWED_BYTES: u64 = 4 << 10;
/// What a task counts for in the share of its framework, beside what is said of it. It is less than what is owed, of which
/// little is in the files at any time.
pub(crate) const TASK_BYTES: u64 = 1 << 10;
/// A framework may always have this part of what is plenty.
const SHARES: u64 = 4;
/// Least pause between two times on a disk that is full, on which it is always worth a try.
const COMPACT_PAUSE: Duration = Duration::from_secs(1);

/// Why the checkpoint cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum CheckpointError {
    /// The file cannot be opened.
    #[error("cannot open the checkpoint {path}")]
    Open {
        /// The file.
        path: PathBuf,
        /// What the database said.
        source: redb::Error,
    },
    /// The file is there and holds nothing.
    #[error(
        "the checkpoint {0} is empty, so the state of running tasks is lost. Remove the work directory to start as a new agent"
    )]
    Lost(PathBuf),
    /// Another process has it open.
    #[error("another agent is using {0}")]
    InUse(PathBuf),
    /// The file is of another layout.
    #[error("the checkpoint {path} has format {found}, but this agent supports format {FORMAT}")]
    Format {
        /// The file.
        path: PathBuf,
        /// The number it carries.
        found: u64,
    },
    /// An event cannot be read: it is damaged, or written by a newer agent.
    #[error("cannot decode event {index} of the checkpoint")]
    Decode {
        /// Its place in the log.
        index: u64,
        /// What is wrong with it.
        source: rmp_serde::decode::Error,
    },
    /// Events cannot be made durable. The agent stops: it must not act on what it could forget.
    #[error("cannot write to the checkpoint")]
    Write(#[source] redb::Error),
    /// An event cannot be encoded.
    #[error("cannot encode an event for the checkpoint")]
    Encode(#[from] rmp_serde::encode::Error),
    /// The writing thread cannot be started, or is gone.
    #[error("the checkpoint writer is unavailable")]
    Writer(#[source] std::io::Error),
}

impl CheckpointError {
    /// Whether it is the file's content that is wrong, and trying again is no use.
    pub(super) fn is_damage(&self) -> bool {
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

/// The agent's end of the checkpoint.
#[derive(Debug)]
pub(crate) struct Log {
    batches: SyncSender<Batch>,
    durable: mpsc::Receiver<Result<u64, CheckpointError>>,
    /// Number of the last batch handed over.
    sent: u64,
    /// Number of the last batch known to be durable.
    written: u64,
    /// Key of the next event handed over.
    next_key: u64,
    pending: PendingUpdates,
    events_since_compaction: u64,
    last_compaction: Option<Instant>,
    size: Arc<Size>,
    room: Capacity,
    /// What others want remembered that is not written yet, in bytes by the number of its batch.
    coming: BTreeMap<u64, u64>,
    /// What the ends of all tasks may take, which are always told.
    owed_bytes: u64,
    /// Whether the disk has no room for more of that.
    is_short: bool,
    /// Whether it was just begun in the place of one that could not be read.
    pub(crate) is_salvaged: bool,
    /// The completed tasks and executors found while the log was opened.
    pub(crate) replayed: History,
}

/// What the log takes, in bytes.
#[derive(Debug, Default)]
pub(super) struct Size {
    /// The state, as it was written the last time.
    state: AtomicU64,
    /// The events since.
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
    /// Opens or makes the checkpoint at `path` and folds what it holds.
    pub(crate) fn open(path: &Path) -> Result<(Self, State), CheckpointError> {
        let open = |source: redb::Error| CheckpointError::Open { path: path.to_owned(), source };
        if let Some(parent) = path.parent() {
            std::fs::create_dir_all(parent).map_err(|error| open(error.into()))?;
        }
        // an empty file would be made a checkpoint that knows nothing, and what runs be killed for it
        if std::fs::metadata(path).is_ok_and(|file| file.len() == 0) {
            return Err(CheckpointError::Lost(path.to_owned()));
        }
        if !path.exists() {
            make(path, &[])?;
        }
        let (database, storage) = verify::open(path).map_err(|error| match error {
            // the work directory, as the operator named it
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
        let room = files.room.clone();
        let (batches, received) = sync_channel(WINDOW);
        let (answers, durable) = mpsc::channel(WINDOW);
        thread::Builder::new()
            .name("checkpoint".to_owned())
            .spawn(move || writer::run(files, &received, &answers))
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
            room,
            coming: BTreeMap::new(),
            owed_bytes: state.tasks.len() as u64 * OWED_BYTES,
            is_short: false,
            is_salvaged: false,
            replayed,
        };
        Ok((log, state))
    }

    /// Keeps room on the disk for so many bytes that others want remembered with the next batch, for the ends of so many new
    /// tasks, and for what the agent itself will add. False if there is none.
    pub(crate) fn keep_room(&mut self, bytes: u64, tasks: u64) -> bool {
        // A full disk takes long to say so.
        if !self.is_short || bytes + tasks > 0 {
            let (coming, owed) =
                (self.coming_bytes() + bytes, self.owed_bytes + tasks * OWED_BYTES);
            self.is_short = !self.room.make(self.size.all(), coming, owed);
            if !self.is_short {
                *self.coming.entry(self.sent + 1).or_default() += bytes;
                self.owed_bytes = owed;
            }
        }
        !self.is_short
    }

    fn coming_bytes(&self) -> u64 {
        self.coming.values().sum()
    }

    /// The most that is to be remembered for one framework, in bytes. There is no such limit while there is plenty of room.
    pub(crate) fn share_bytes(&self) -> Option<u64> {
        let plenty = self.room.plenty_bytes();
        let tasks = self.owed_bytes / OWED_BYTES;
        let taken = self.size.all() + self.coming_bytes() + tasks * TASK_BYTES;
        (taken > plenty).then_some(plenty / SHARES)
    }

    /// Whether another batch may be appended now.
    pub(crate) fn has_room(&self) -> bool {
        self.sent - self.written < WINDOW as u64
    }

    /// Hands events over to be written, and returns the number that [`Log::wait`] will report. With
    /// no events it is the number of what was handed over last.
    ///
    /// `state` is the state after them; from time to time it replaces the log.
    pub(crate) fn append(
        &mut self,
        mut events: Vec<Event>,
        state: &State,
    ) -> Result<u64, CheckpointError> {
        self.owed_bytes = state.tasks.len() as u64 * OWED_BYTES;
        if events.is_empty() {
            self.coming.remove(&(self.sent + 1));
            return Ok(self.sent);
        }
        let has_pending = self.pending.append(self.sent + 1, self.next_key, &events, state);
        self.events_since_compaction += events.len() as u64;
        let tasks = state.tasks.len() as u64;
        let most =
            if self.is_short { SHORT_COMPACT_AFTER + tasks } else { COMPACT_AFTER + 4 * tasks };
        let pause = self.last_compaction.map(|last| last.elapsed());
        let is_worth_a_try = self.is_short && pause.is_none_or(|pause| pause > COMPACT_PAUSE);
        if self.events_since_compaction > most || self.size.is_large() || is_worth_a_try {
            // until it is written it is still as large
            self.size.events.store(0, Ordering::Relaxed);
            events = vec![Event::Compacted(Box::new(state.clone()))];
            self.events_since_compaction = 1;
            self.last_compaction = Some(Instant::now());
        }
        self.sent += 1;
        self.next_key += events.len() as u64;
        let batch = Batch { number: self.sent, events, has_pending };
        if let Err(error) = self.batches.try_send(batch) {
            let mut answers = std::iter::from_fn(|| self.durable.try_recv().ok());
            let why = match error {
                TrySendError::Full(_) => "the write queue is full",
                TrySendError::Disconnected(_) => "the writer thread has exited",
            };
            let failure = answers.find_map(Result::err);
            return Err(
                failure.unwrap_or_else(|| CheckpointError::Writer(std::io::Error::other(why)))
            );
        }
        Ok(self.sent)
    }

    /// Number of the last batch known to be durable.
    pub(crate) fn written(&self) -> u64 {
        self.written
    }

    /// Returns whether all appended executor updates would survive a crash of the agent.
    pub(crate) fn holds_updates(&self) -> bool {
        self.pending.is_complete()
    }

    /// Waits until more is durable. Never returns while nothing is under way.
    pub(crate) async fn wait(&mut self) -> Result<(), CheckpointError> {
        match self.durable.recv().await {
            Some(Ok(number)) => {
                self.written = number;
                self.pending.committed(number);
                self.coming.retain(|batch, _| *batch > number);
                Ok(())
            }
            Some(Err(error)) => Err(error),
            None => {
                Err(CheckpointError::Writer(std::io::Error::other("the writer thread has exited")))
            }
        }
    }
}

/// Folds the whole file: the state, the key of the next event, and how many there are.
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
    async fn what_was_written_is_there_after_a_restart() {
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
    fn an_empty_file_is_not_taken_for_a_new_checkpoint() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("agent.redb");
        std::fs::write(path.with_extension("new"), "of an agent that died").expect("written");
        drop(Log::open(&path).expect("made anew"));
        // another one: the writer of the first lets go of its file a moment later
        let path = directory.path().join("emptied.redb");
        std::fs::write(&path, "").expect("emptied");
        let error = Log::open(&path).expect_err("refused");
        assert!(matches!(error, CheckpointError::Lost(_)), "{error}");
    }

    /// The writer lets go of the file a moment after its log is dropped.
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

    /// gaps 52
    #[tokio::test]
    async fn a_compacted_log_folds_into_the_same_state() {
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

    /// What is written after a compaction is in the file that was the spare one, whatever that has held before.
    #[tokio::test]
    async fn files_change_places_again_and_again() {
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
    fn a_file_that_is_no_checkpoint_is_named() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("agent.redb");
        std::fs::write(&path, vec![7; 8192]).expect("written");
        let error = Log::open(&path).expect_err("garbage");
        assert!(error.to_string().contains("agent.redb"), "{error}");
    }

    #[test]
    fn an_unknown_event_is_named_by_its_place() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("agent.redb");
        make(&path, &[]).expect("made");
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
