//! Writes a single-member journal with the master's replica.

use std::path::Path;

use journal::testing::MemoryNetwork;
use journal::{Config, Journal, Leadership, Member, Outcome};
use master::Replica;
use statemachine::Batch;
use tokio::runtime::Runtime;
use tokio::sync::mpsc;

pub(crate) struct Writer {
    runtime: Runtime,
    journal: Journal,
    term: u64,
}

impl Writer {
    /// Forms a quorum of one in `dir`.
    pub(crate) fn open(dir: &Path) -> Self {
        let runtime = Runtime::new().expect("a runtime");
        let config = Config { subjects: replay::SUBJECTS, ..Config::new(dir, 1) };
        let (journal, term) = runtime.block_on(async {
            let (replica, _) = Replica::new();
            let transport = MemoryNetwork::default().transport(1);
            let opened = Journal::open(config, Box::new(replica), transport).await;
            let journal = opened.expect("a new journal opens");
            let incarnation = journal.identity().incarnation;
            let member = Member { address: "memory:1".into(), incarnation };
            journal.form([(1, member)].into(), "c").await.expect("one member is a quorum");
            let mut leadership = journal.leadership();
            let leads = leadership.wait_for(|now| matches!(now, Leadership::Leader { .. })).await;
            let Leadership::Leader { term } = *leads.expect("the journal runs") else {
                unreachable!("waited for it")
            };
            (journal, term)
        });
        Self { runtime, journal, term }
    }

    /// Returns once all batches are durable.
    pub(crate) fn write(&mut self, batches: Vec<Batch>) {
        self.write_encoded(batches.into_iter().map(|batch| batch.encode()));
    }

    pub(crate) fn write_encoded(&mut self, batches: impl ExactSizeIterator<Item = Vec<u8>>) {
        let (done, mut committed) = mpsc::unbounded_channel();
        let count = batches.len();
        for batch in batches {
            let done = done.clone();
            self.journal.propose(self.term, batch.into(), move |outcome| {
                done.send(outcome).expect("a receiver");
            });
        }
        for _ in 0..count {
            let outcome = self.runtime.block_on(committed.recv());
            assert!(matches!(outcome, Some(Outcome::Committed { .. })), "{outcome:?}");
        }
    }

    /// Returns the number of entries.
    pub(crate) fn written(&self) -> u64 {
        self.journal.status().last_index
    }

    pub(crate) fn close(self) {
        self.runtime.block_on(self.journal.shutdown());
    }
}
