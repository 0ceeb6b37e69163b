//! Test support: writes single-member journals.

#![allow(clippy::missing_panics_doc, clippy::new_without_default, reason = "test support")]

use std::io::{self, Read, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ::journal::testing::MemoryNetwork;
use ::journal::{
    ApplyError, Committed, Config, Leadership, MAX_PROPOSALS_WAITING, Machine, Member, Outcome,
    SnapshotSource,
};
use bytes::Bytes;
use protocol::v1::FrameworkInfo;
use statemachine::testing::World;
use statemachine::{Batch, Event, FrameworkId, Principal, Record, State, TaskState};
use tempfile::TempDir;
use tokio::sync::oneshot;

use crate::journal::Journal;

/// Timeout for every wait.
const DEADLINE: Duration = Duration::from_secs(30);

/// One write to the journal.
#[derive(Debug)]
pub enum Step {
    Batch(Batch),
    /// An encoded entry, which may have events of the built-in scheduler. Snapshots omit those.
    Entry(Vec<u8>),
    Snapshot,
}

/// Writes a journal and returns its directory.
pub fn written(steps: Vec<Step>) -> TempDir {
    written_with(steps, |_| ())
}

/// Like [`written`], with a modified configuration.
pub fn written_with(steps: Vec<Step>, set: fn(&mut Config)) -> TempDir {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    let mut config = Config::new(dir.path(), 1);
    set(&mut config);
    runtime.expect("a runtime").block_on(write(config, steps));
    dir
}

/// Opens a journal of these batches with an archive that lacks the segments of the batches in `lacks`.
pub fn with_gap(batches: &[Batch], lacks: Range<u64>) -> (TempDir, Journal) {
    let (dir, archive) = lacking(batches, lacks);
    let journal = Journal::open_with(dir.path(), &[archive]).expect("a journal with a gap");
    assert_eq!(journal.gaps().count(), 1);
    (dir, journal)
}

/// Like [`with_gap`], but returns the unopened journal and its archive. Each batch is followed by a snapshot.
pub fn lacking(batches: &[Batch], lacks: Range<u64>) -> (TempDir, PathBuf) {
    let steps = batches.iter().flat_map(|batch| [Step::Batch(batch.clone()), Step::Snapshot]);
    let mut steps: Vec<_> = steps.collect();
    if lacks.start < batches.len() as u64 {
        // Entries after the newest snapshot cannot be pruned, so some always follow the gap.
        steps.pop();
    }
    let dir = written_with(steps, |config| {
        config.segment_bytes = 1 << 10;
        config.retention.max_bytes = Some(1);
        config.archive_dir = Some(config.dir.join("archive"));
    });
    remove_pruned_segments(dir.path());
    let archive = dir.path().join("archive");
    let whole = Journal::open_with(dir.path(), std::slice::from_ref(&archive)).expect("a journal");
    let first = whole.last().expect("entries") + 1 - batches.len() as u64;
    for file in std::fs::read_dir(&archive).expect("an archive") {
        let path = file.expect("readable").path();
        let name = path.file_stem().expect("a name").to_string_lossy().into_owned();
        let Some((from, to)) = name.strip_prefix("history-").and_then(|it| it.split_once('-'))
        else {
            continue;
        };
        let [from, to] = [from, to].map(|it| it.parse::<u64>().expect("an index"));
        if from < first + lacks.end && to >= first + lacks.start {
            std::fs::remove_file(&path).expect("removed");
        }
    }
    (dir, archive)
}

/// Deletes pruned segments that the journal had not yet deleted when it shut down.
fn remove_pruned_segments(dir: &Path) {
    let first = Journal::open(dir).expect("a journal").first();
    for path in ::journal::testing::files(dir, "history-") {
        let name = path.file_stem().expect("a name").to_string_lossy().into_owned();
        let last = name.rsplit('-').next().and_then(|last| last.parse::<u64>().ok());
        if last.expect("an index") < first {
            std::fs::remove_file(path).expect("removed");
        }
    }
}

/// Writes a pruned journal whose only snapshot is at its end, with some earlier entries retained.
pub fn with_newest_state(batches: &[Batch]) -> TempDir {
    // Retention runs concurrently and may have pruned the earlier entries too.
    let mut attempts = std::iter::repeat_with(|| with_last_snapshot(batches));
    let has_more = |dir: &TempDir| {
        let journal = Journal::open(dir.path()).expect("a journal");
        journal.extent().expect("readable").first > journal.first()
    };
    attempts.find(has_more).expect("one at last")
}

fn with_last_snapshot(batches: &[Batch]) -> TempDir {
    let (dir, _) = lacking(batches, 1000..1000);
    let files = std::fs::read_dir(dir.path()).expect("readable");
    let mut snapshots: Vec<_> = files.map(|file| file.expect("a file").path()).collect();
    snapshots.retain(|path| path.extension().is_some_and(|it| it == "snap"));
    snapshots.sort();
    snapshots.pop().expect("a snapshot");
    for path in &snapshots {
        std::fs::remove_file(path).expect("removed");
    }
    dir
}

/// Changes the cluster id in these batches.
pub fn name_cluster(batches: &mut [Batch], name: &str) {
    let records = batches.iter_mut().flat_map(|batch| &mut batch.records);
    for event in records.flat_map(|record| &mut record.events) {
        if let Event::LeaderElected(elected) = event {
            elected.cluster = name.into();
        }
    }
}

/// Returns one batch per event of a short scenario that runs one task.
pub fn story() -> Vec<Batch> {
    let mut world = World::new();
    let framework = world.framework(&["*"]);
    world.agent("cpus:4;mem:512");
    world.launch(framework, "t1", "cpus:1;mem:32");
    world.update(framework, "t1", TaskState::Running, 1).expect("an update of a known task");
    world.acknowledge(framework, "t1", 1);
    let record =
        |event| Record { cause: "Test".into(), principal: None, origin: None, events: vec![event] };
    let at = world.now;
    world.events.into_iter().map(|event| Batch { at, records: vec![record(event)] }).collect()
}

/// Records each step of a test cluster as one batch, at a fixed interval.
#[derive(Debug)]
pub struct Tape {
    pub world: World,
    batches: Vec<Batch>,
    recorded: usize,
}

impl Tape {
    /// The interval between steps.
    pub const STEP_MS: u64 = 10;

    pub fn new() -> Self {
        let mut tape = Self { world: World::new(), batches: Vec::new(), recorded: 0 };
        tape.cut("Lead", None);
        tape
    }

    /// Registers sixty agents, which is more than the tests' smallest segments hold.
    pub fn of_agents() -> Self {
        let mut tape = Self::new();
        for _ in 0..60 {
            tape.step("RegisterAgent", |world| world.agent("cpus:1;mem:64"));
        }
        tape
    }

    /// Runs a step and records its events, if any, as a batch.
    pub fn step<T>(&mut self, cause: &str, step: impl FnOnce(&mut World) -> T) -> T {
        self.world.now = self.world.now.after_ms(Self::STEP_MS);
        let done = step(&mut self.world);
        self.cut(cause, None);
        done
    }

    /// Like [`step`](Self::step), with a principal.
    pub fn step_by(&mut self, principal_name: &str, cause: &str, step: impl FnOnce(&mut World)) {
        self.world.now = self.world.now.after_ms(Self::STEP_MS);
        step(&mut self.world);
        self.cut(cause, Some(principal_name.into()));
    }

    /// Subscribes a framework with a name.
    pub fn named_framework(&mut self, name: &str, roles: &[&str]) -> FrameworkId {
        let info = FrameworkInfo { name: name.into(), ..FrameworkInfo::default() };
        self.step("Subscribe", |world| {
            let mut subscribe = world.subscription(None, roles);
            subscribe.description.payload = protocol::pb::to_vec(&info).into();
            world.subscribe(subscribe)
        })
    }

    fn cut(&mut self, cause: &str, principal: Option<Principal>) {
        let events = self.world.events[self.recorded..].to_vec();
        self.recorded = self.world.events.len();
        if !events.is_empty() {
            let record = Record { cause: cause.into(), principal, origin: None, events };
            self.batches.push(Batch { at: self.world.now, records: vec![record] });
        }
    }

    /// Returns the batches recorded so far.
    pub fn batches(&self) -> Vec<Batch> {
        self.batches.clone()
    }

    /// Writes the recorded batches to a journal.
    pub fn written(self) -> TempDir {
        written(self.batches.into_iter().map(Step::Batch).collect())
    }
}

async fn write(config: Config, steps: Vec<Step>) {
    let (dir, segment_bytes) = (config.dir.clone(), config.segment_bytes);
    let prunes = config.retention.max_bytes.is_some();
    let mut snapshot_at = 0;
    let machine = Box::new(TestMachine(State::default()));
    let network = MemoryNetwork::default();
    let opened = ::journal::Journal::open(config, machine, network.transport(1)).await;
    let journal = opened.expect("a new journal opens");
    // A fixed incarnation makes equal steps produce equal journals.
    let member = Member { address: "memory:1".into(), incarnation: "1".into() };
    journal.form([(1, member)].into(), "c").await.expect("one member is a quorum");
    let mut leadership = journal.leadership();
    let leads = leadership.wait_for(|now| matches!(now, Leadership::Leader { .. }));
    let leads = tokio::time::timeout(DEADLINE, leads).await.expect("a leader in time");
    let Leadership::Leader { term } = *leads.expect("the journal runs") else {
        unreachable!("waited for it")
    };
    let mut proposed = Vec::new();
    for step in steps {
        let payload = match step {
            Step::Batch(batch) => batch.encode(),
            Step::Entry(payload) => payload,
            Step::Snapshot => {
                committed(&mut proposed).await;
                journal.take_snapshot().await.expect("a snapshot");
                snapshot_at = journal.status().last_index;
                continue;
            }
        };
        let (sender, receiver) = oneshot::channel();
        journal.propose(term, Bytes::from(payload), move |outcome| {
            // The receiver is gone if the test has already failed.
            let _ = sender.send(outcome);
        });
        proposed.push(receiver);
        if proposed.len() == MAX_PROPOSALS_WAITING {
            committed(&mut proposed).await;
        }
    }
    committed(&mut proposed).await;
    // Segments are closed in the background. Retention prunes at least half of the entries that a snapshot covers.
    let waits = segment_bytes < Config::new(&dir, 1).segment_bytes;
    let closed = async {
        let is_closed = || {
            // Retention may leave no segment at all.
            let is_pruned = journal.status().first_index >= snapshot_at / 2;
            if prunes { is_pruned } else { !waits || has_segment(&dir) }
        };
        while !is_closed() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(DEADLINE, closed).await.expect("a closed segment in time");
    journal.shutdown().await;
}

/// Waits for all pending proposals, so that they can share a write.
async fn committed(proposed: &mut Vec<oneshot::Receiver<Outcome>>) {
    for receiver in proposed.drain(..) {
        let outcome = tokio::time::timeout(DEADLINE, receiver).await.expect("an answer in time");
        assert!(matches!(outcome, Ok(Outcome::Committed { .. })), "{outcome:?}");
    }
}

fn has_segment(dir: &Path) -> bool {
    let mut files = std::fs::read_dir(dir).expect("readable").map(|file| file.expect("readable"));
    files.any(|file| {
        let is_segment = file.file_name().to_string_lossy().starts_with("history-");
        is_segment && file.path().extension().is_some_and(|it| it == "redb")
    })
}

struct TestMachine(State);

impl Machine for TestMachine {
    fn apply(&mut self, entry: &Committed) -> Result<(), ApplyError> {
        let batch = Batch::decode(&entry.payload);
        batch.map_err(|error| ApplyError(error.to_string()))?.apply(&mut self.0);
        Ok(())
    }

    fn snapshot(&self) -> Box<dyn SnapshotSource> {
        Box::new(EncodedState(self.0.encode()))
    }

    fn restore(&mut self, from: &mut dyn Read) -> Result<(), ApplyError> {
        let mut bytes = Vec::new();
        from.read_to_end(&mut bytes).map_err(|error| ApplyError(error.to_string()))?;
        self.0 = State::decode(&bytes[8..]).map_err(|error| ApplyError(error.to_string()))?;
        Ok(())
    }
}

struct EncodedState(Vec<u8>);

impl SnapshotSource for EncodedState {
    fn write(&self, to: &mut dyn Write) -> io::Result<()> {
        // A master first writes the index of the last applied entry, which these tests do not read.
        to.write_all(&[0; 8])?;
        to.write_all(&self.0)
    }
}
