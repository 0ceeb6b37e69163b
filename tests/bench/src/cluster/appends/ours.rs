//! Three journal members in one process, connected by the masters' transport. Writers run beside the leader.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use journal::testing::{Counter, eventually};
use journal::{Config, Journal, Leadership, Member, Outcome};
use master::testing::open_journal;
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::sync::oneshot;
use tokio::task::JoinSet;

/// A quorum in this process. Its files go with it.
#[derive(Debug)]
pub(crate) struct Quorum {
    journals: Vec<Journal>,
    _dir: TempDir,
}

impl Quorum {
    pub(crate) async fn start(members: u64) -> Self {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let (mut journals, mut founders) = (Vec::new(), BTreeMap::new());
        for node in 1..=members {
            let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
            let address = listener.local_addr().expect("bound").to_string();
            let config = Config::new(dir.path().join(node.to_string()), node);
            let opened = open_journal(listener, config, Box::new(Counter::default())).await;
            let journal = opened.expect("a new journal opens");
            let incarnation = journal.identity().incarnation;
            founders.insert(node, Member { address, incarnation });
            journals.push(journal);
        }
        let forming = journals.clone().into_iter().map(|journal| {
            let founders = founders.clone();
            async move { journal.form(founders, "bench").await }
        });
        let formed = forming.collect::<JoinSet<_>>().join_all().await;
        assert!(formed.iter().all(Result::is_ok), "{formed:?}");
        Self { journals, _dir: dir }
    }

    /// Returns once it is durable on a majority's disks.
    pub(crate) async fn append(self: Arc<Self>, entry: Bytes) {
        let (sender, receiver) = oneshot::channel();
        let (journal, term) = self.leader().await;
        journal.propose(term, entry, |outcome| {
            let _ = sender.send(outcome);
        });
        let outcome = receiver.await;
        assert!(matches!(outcome, Ok(Outcome::Committed { .. })), "{outcome:?}");
    }

    async fn leader(&self) -> (&Journal, u64) {
        let leads = |journal| match *Journal::leadership(journal).borrow() {
            Leadership::Leader { term } => Some((journal, term)),
            _ => None,
        };
        eventually("a leader", || self.journals.iter().find_map(leads)).await
    }
}
