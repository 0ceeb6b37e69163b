//! Verifies a journal's hash chain, its snapshots, and the state invariants after every entry.

use std::path::PathBuf;

use history::Place;
use history::decoded::Decoded;
use history::hex;
use history::journal::{Journal, JournalError, MARK};
use history::past::Past;
use history::snapshot::Base;
use journal::ReadError;
use serde::Serialize;
use statemachine::{State, invariants};

/// The result of verifying an intact journal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct VerifyReport {
    /// The first retained entry.
    pub first: u64,
    /// The last entry.
    pub last: u64,
    /// The inclusive ranges in between that the archives lack.
    pub gaps: Vec<(u64, u64)>,
    /// The last entry known to be committed.
    pub committed: u64,
    /// The number of events in the retained entries.
    pub events: u64,
    /// The number of snapshots that matched the replayed state.
    pub snapshots_compared: u64,
    /// The number of intact snapshots that are older than the retained entries.
    pub snapshots_unreached: u64,
    /// The chain hash up to the last entry.
    pub hash: String,
    /// Fingerprint of the state after the last entry; equal on every master at the same entry.
    pub digest: String,
}

/// A logical error in a journal whose bytes are intact.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Found {
    /// The state violates an invariant.
    #[error("the state after entry {index} violates an invariant: {violations}")]
    Violation {
        /// The entry that introduces the violation.
        index: u64,
        /// The violated invariants, with details.
        violations: String,
    },
    /// Time runs backwards.
    #[error("entry {index} has an earlier timestamp than its predecessor")]
    Backwards {
        /// The entry with the earlier timestamp.
        index: u64,
    },
    /// A snapshot differs from the replayed state.
    #[error("the snapshot at {index} differs from the replayed state")]
    OtherState {
        /// The snapshot's last entry.
        index: u64,
    },
}

/// Why verification failed.
#[derive(Debug, thiserror::Error)]
pub enum VerifyError {
    /// The journal is corrupt or otherwise unreadable.
    #[error(transparent)]
    Journal(#[from] JournalError),
    /// The journal's content is inconsistent.
    #[error(transparent)]
    Found(#[from] Found),
    /// The identity file belongs to another cluster.
    #[error("{0} belongs to another cluster: the entries belong to cluster {1}")]
    Foreign(PathBuf, String),
}

impl VerifyError {
    /// Returns whether the journal is corrupt or inconsistent, as opposed to absent or inaccessible.
    pub fn is_damage(&self) -> bool {
        match self {
            Self::Journal(error) => error.is_damage(),
            Self::Found(_) | Self::Foreign(..) => true,
        }
    }
}

/// Reads and applies all retained entries.
///
/// # Errors
/// Returns the first problem, with its index or file.
pub fn verify(journal: &Journal) -> Result<VerifyReport, VerifyError> {
    let snapshots = journal.reader.verify_files().map_err(JournalError::from)?;
    let bounds = journal.reader.bounds();
    let mut checker = Checker::new(journal, journal.oldest()?)?;
    checker.check(&State::default())?;
    let first = checker.next;
    let bases = journal.reader.snapshot_indexes().map_err(JournalError::from)?;
    // A snapshot without retained entries cannot be compared, but may still belong to another cluster.
    for index in bases.iter().filter(|index| journal.is_gone(**index)) {
        journal.base(*index)?;
    }
    for snapshot in journal.reader.newer_snapshots().map_err(JournalError::from)? {
        journal.own_base(snapshot)?;
    }
    let mut bases = bases.into_iter().skip_while(move |index| *index < first).peekable();
    let (mut compared, mut term, mut events) = (0, 0, 0);
    for decoded in journal.decoded(bounds.first..=u64::MAX).with_records() {
        let (decoded, scheduled) = match decoded {
            Err(JournalError::Read(ReadError::Gap { last, .. })) => {
                checker = Checker::new(journal, journal.past_behind(last)?)?;
                continue;
            }
            decoded => decoded?,
        };
        let Place { index, term: own, .. } = decoded.place;
        journal.reader.verify_term(index, own, term).map_err(JournalError::from)?;
        term = own;
        events += decoded.batch.records.iter().map(|it| it.events.len() as u64).sum::<u64>();
        events += scheduled.iter().map(|it| it.events.len() as u64).sum::<u64>();
        // Entries before the oldest retained snapshot can be read but not applied.
        if index >= checker.next {
            checker.take(&decoded)?;
            checker.scheduler.apply_records(decoded.batch.at, &scheduled);
        }
        while bases.next_if(|base| *base < index).is_some() {}
        if bases.next_if_eq(&index).is_some() {
            compare(&checker.state, journal.base(index)?, index)?;
            if journal.scheduler_state(index)? != checker.scheduler {
                return Err(Found::OtherState { index }.into());
            }
            compared += 1;
        }
    }
    let cluster = &checker.state.cluster.id;
    if !cluster.is_empty() && **cluster != *journal.cluster_id() {
        return Err(VerifyError::Foreign(journal.dir().join(MARK), cluster.to_string()));
    }
    Ok(VerifyReport {
        first: bounds.first,
        last: checker.next.saturating_sub(1),
        gaps: journal.gaps().collect(),
        committed: bounds.committed.unwrap_or(0),
        events,
        snapshots_compared: compared,
        snapshots_unreached: snapshots - compared,
        hash: journal.reader.hash().to_string(),
        digest: hex::text(&checker.state.digest()),
    })
}

struct Checker {
    state: State,
    scheduler: scheduler_core::State,
    next: u64,
}

impl Checker {
    fn new(journal: &Journal, past: Past) -> Result<Self, JournalError> {
        let scheduler = journal.scheduler_state(past.index)?;
        Ok(Self { state: past.state, scheduler, next: past.index + 1 })
    }

    fn take(&mut self, Decoded { place, batch, .. }: &Decoded) -> Result<(), Found> {
        let index = place.index;
        self.next = index + 1;
        // Internal Raft entries have no records, nor has the batch with which a new leader finds the end of the
        // journal.
        if batch.records.is_empty() {
            return Ok(());
        }
        if batch.at < self.state.cluster.now {
            return Err(Found::Backwards { index });
        }
        let before = self.state.clone();
        batch.apply(&mut self.state);
        self.check(&before)
    }

    fn check(&self, before: &State) -> Result<(), Found> {
        let violations = invariants::check_change(before, &self.state);
        if violations.is_empty() {
            return Ok(());
        }
        let violations: Vec<String> = violations.iter().map(ToString::to_string).collect();
        Err(Found::Violation {
            index: self.next.saturating_sub(1),
            violations: violations.join("; "),
        })
    }
}

fn compare(state: &State, base: Option<Base>, index: u64) -> Result<(), Found> {
    match base {
        Some(base) if base.index == index && base.state.digest() == state.digest() => Ok(()),
        _ => Err(Found::OtherState { index }),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bytes::Bytes;
    use journal::testing::files;
    use statemachine::task::{TaskLaunched, TaskUpdated};
    use statemachine::testing::resources;
    use statemachine::{AgentId, Batch, Reason, Record, Status, TaskKey, TaskState, Time};

    use super::*;
    use history::log::log;
    use history::testing::{Step, Tape, lacking, name_cluster, story, with_newest_state, written};

    fn check(steps: Vec<Step>) -> Result<VerifyReport, VerifyError> {
        let dir = written(steps);
        verify(&Journal::open(dir.path()).expect("a journal"))
    }

    fn steps(batches: Vec<Batch>) -> Vec<Step> {
        batches.into_iter().map(Step::Batch).collect()
    }

    #[test]
    fn intact_journal_verifies() {
        let batches = story();
        let mut state = State::default();
        for batch in &batches {
            batch.apply(&mut state);
        }
        let events = batches.len() as u64;
        let mut steps = steps(batches);
        steps.insert(5, Step::Snapshot);
        let report = check(steps).expect("an intact journal");
        assert_eq!((report.events, report.snapshots_compared), (events, 1));
        assert_eq!(report.digest, hex::text(&state.digest()));
    }

    /// Events before the oldest state are counted although they cannot be applied.
    #[test]
    fn all_retained_events_are_counted() {
        let dir = with_newest_state(&Tape::of_agents().batches());
        let journal = Journal::open(dir.path()).expect("a journal");
        let lines = log(&journal, 0..=u64::MAX).expect("a log").count() as u64;
        assert!(lines > 1);
        assert_eq!(verify(&journal).expect("readable").events, lines);
    }

    /// No retained entry could reveal the mismatch.
    #[test]
    fn an_old_snapshot_of_another_cluster_is_named() {
        let mut batches = Tape::of_agents().batches();
        let (dir, _) = lacking(&batches, 1000..1000);
        name_cluster(&mut batches, "other");
        let (_other, archive) = lacking(&batches, 1000..1000);
        let old = std::fs::read_dir(&archive).expect("an archive").map(|it| it.expect("a file"));
        let old = old.filter(|it| it.path().extension().is_some_and(|it| it == "snap"));
        let old = old.min_by_key(std::fs::DirEntry::file_name).expect("an archived snapshot");
        let path = dir.path().join(old.file_name());
        std::fs::copy(old.path(), &path).expect("copied");
        let journal = Journal::open(dir.path()).expect("a journal");
        let expected = format!("{} is corrupt: it belongs to cluster other", path.display());
        assert_eq!(verify(&journal).expect_err("another cluster").to_string(), expected);
        let index = journal.reader.snapshot_indexes().expect("readable")[0];
        assert_eq!(journal.base(index).expect_err("another cluster").to_string(), expected);
    }

    /// A snapshot received from a peer is also newer than all entries.
    #[test]
    fn a_newer_snapshot_of_another_cluster_is_named() {
        let mut batches = Tape::of_agents().batches();
        let dir = written(steps(batches[..20].to_vec()));
        name_cluster(&mut batches, "other");
        let mut longer = steps(batches);
        longer.push(Step::Snapshot);
        let other = written(longer);
        let newer = files(other.path(), "snapshot-").pop().expect("a snapshot");
        let path = dir.path().join(newer.file_name().expect("a name"));
        std::fs::copy(&newer, &path).expect("copied");
        let error =
            |dir| verify(&Journal::open(dir).expect("a journal")).expect_err("another cluster");
        let alone = error(dir.path()).to_string();
        assert!(
            alone.contains(&format!("the index of the local snapshot {}", path.display())),
            "{alone}"
        );
        // Without the identity file, it is unknown whether the master had peers.
        std::fs::remove_file(dir.path().join(MARK)).expect("removed");
        let expected = format!("{} is corrupt: it belongs to cluster other", path.display());
        assert_eq!(error(dir.path()).to_string(), expected);
    }

    #[test]
    fn an_event_that_breaks_an_invariant_is_found_by_its_index() {
        let mut batches = story();
        // Registering the agent again frees resources that are still in use.
        let again = agent_again(&batches);
        batches.push(again);
        let error = check(steps(batches)).expect_err("an agent twice").to_string();
        assert!(error.contains("violates an invariant"), "{error}");
    }

    /// A task uses more than its agent has, and terminates in the next entry.
    #[test]
    fn violation_repaired_by_a_later_event_is_found() {
        let mut tape = Tape::new();
        tape.step("RegisterAgent", |world| world.agent("cpus:1;mem:64"));
        let framework = tape.step("Subscribe", |world| world.framework(&["*"]));
        let mut batches = tape.batches();
        let key = TaskKey { framework, task: "t".into() };
        let launched = TaskLaunched {
            key: key.clone(),
            agent: AgentId(0),
            role: "*".into(),
            resources: resources("cpus:2"),
            executor: None,
            new_executor: None,
            payload: Bytes::new(),
            offer: None,
        };
        let at = tape.world.now;
        let (latest, reason) = (TaskState::Finished, Reason::RECONCILIATION);
        let status = Arc::new(Status::by_master(latest, reason, "", at));
        for event in [launched.into(), TaskUpdated { key, status, latest }.into()] {
            let record =
                Record { cause: "Test".into(), principal: None, origin: None, events: vec![event] };
            batches.push(Batch { at, records: vec![record] });
        }
        let dir = written(steps(batches));
        let journal = Journal::open(dir.path()).expect("a journal");
        let error = verify(&journal).expect_err("more than there is");
        let index = journal.last().expect("entries") - 1;
        let found = matches!(&error, VerifyError::Found(Found::Violation { index: at, .. }) if *at == index);
        assert!(found, "{error}");
    }

    #[test]
    fn time_that_runs_backwards_is_found() {
        let mut batches = story();
        if let Some(last) = batches.last_mut() {
            last.at = Time(1);
        }
        let error = check(steps(batches)).expect_err("an earlier batch");
        assert!(matches!(error, VerifyError::Found(Found::Backwards { .. })), "{error}");
        assert!(error.is_damage());
    }

    #[test]
    fn journal_without_its_tail_is_corrupt() {
        let dir = written(steps(story()));
        std::fs::remove_file(dir.path().join("tail.redb")).expect("removed");
        let error = Journal::open(dir.path()).expect_err("half a journal");
        assert!(error.is_damage(), "{error}");
    }

    /// Returns a duplicate of the scenario's agent registration.
    fn agent_again(batches: &[Batch]) -> Batch {
        let registers = |batch: &&Batch| batch.records[0].events[0].name() == "AgentRegistered";
        batches.iter().find(registers).expect("the story has an agent").clone()
    }
}
