//! Runs a program written against release 0.2.0 on states that this release stored.

mod program;

use std::io::{self, Read, Write};

use journal::testing::MemoryNetwork;
use journal::{
    ApplyError, Committed, Config, Leadership, Machine, Member, Outcome, SnapshotSource,
};
use statemachine::{Batch, State, Time};

/// Its first `State` lines were written by release 0.2.0.
const SAMPLES: &str = include_str!("../../../scheduler/core/src/tests/golden.txt");

/// A replica with an empty cluster, whose snapshots end with these bytes of the scheduler.
#[derive(Clone)]
struct Stored(Vec<u8>);

impl Machine for Stored {
    fn apply(&mut self, _: &Committed) -> Result<(), ApplyError> {
        Ok(())
    }

    fn snapshot(&self) -> Box<dyn SnapshotSource> {
        Box::new(self.clone())
    }

    fn restore(&mut self, _: &mut dyn Read) -> Result<(), ApplyError> {
        Err(ApplyError("a new journal has no snapshot".to_owned()))
    }
}

impl SnapshotSource for Stored {
    fn write(&self, to: &mut dyn Write) -> io::Result<()> {
        // The index of the last applied entry, which `replay` does not read.
        to.write_all(&[0; 8])?;
        State::default().encode_framed(|bytes| to.write_all(bytes))?;
        to.write_all(&self.0)
    }
}

/// Returns the program's report on a journal whose snapshot has a sample state.
async fn report(sample: usize) -> Vec<String> {
    let hex = SAMPLES
        .lines()
        .filter_map(|line| line.strip_prefix("State "))
        .nth(sample)
        .expect("a sample");
    let byte = |at: usize| u8::from_str_radix(&hex[at..at + 2], 16).expect("hexadecimal");
    let machine = Box::new(Stored((0..hex.len()).step_by(2).map(byte).collect()));

    let (dir, network) =
        (tempfile::tempdir().expect("a temporary directory"), MemoryNetwork::default());
    let opened =
        journal::Journal::open(Config::new(dir.path(), 1), machine, network.transport(1)).await;
    let journal = opened.expect("a new journal opens");
    let member = Member { address: "memory:1".into(), incarnation: "1".into() };
    journal.form([(1, member)].into(), "c").await.expect("one member is a quorum");
    let mut leadership = journal.leadership();
    let leads = leadership.wait_for(|now| matches!(now, Leadership::Leader { .. }));
    let Leadership::Leader { term } = *leads.await.expect("the journal runs") else {
        unreachable!("waited for it")
    };
    let (sender, receiver) = tokio::sync::oneshot::channel();
    let batch = Batch { at: Time(1), records: Vec::new() };
    journal.propose(term, batch.encode().into(), move |outcome| {
        // The receiver is gone if the test has already failed.
        let _ = sender.send(outcome);
    });
    assert!(matches!(receiver.await, Ok(Outcome::Committed { .. })));
    journal.take_snapshot().await.expect("a snapshot");
    journal.shutdown().await;

    let journal = replay::Journal::open(dir.path()).expect("a journal");
    program::report(&journal, journal.last().expect("entries")).expect("a state")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_program_of_release_0_2_0_reads_services_and_jobs() {
    let preempting = [
        "/web: app in svc at priority 5 with 3000 mCPU, 0 of 1 ready, deploying",
        "deployment at step 1 of 1",
        "service /web evicted 2 tasks",
    ];
    assert_eq!(report(0).await, preempting);
    let stateful = [
        "/db: app in svc at priority 0 with 1000 mCPU and root volume data, 1 of 1 ready, deployed",
        "deployment succeeded",
    ];
    assert_eq!(report(1).await, stateful);
    let scheduled =
        ["a: app in svc at priority 0 with 1000 mCPU, every PT1H, serial, 1 active, 3 missed"];
    assert_eq!(report(2).await, scheduled);
}
