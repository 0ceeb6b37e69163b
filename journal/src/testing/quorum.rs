//! An in-process quorum on temporary directories.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use tokio::sync::oneshot;

use super::{Counter, Counts, FailingDisk, MemoryNetwork};
use crate::{Config, Identity, Journal, Leadership, Member, OpenError, Outcome};

/// The deadline of every wait.
const DEADLINE: Duration = Duration::from_secs(30);

/// Several nodes and the network between them.
#[derive(Debug)]
pub struct Quorum {
    /// The running nodes.
    pub nodes: BTreeMap<u64, Node>,
    /// The network between them.
    pub network: MemoryNetwork,
    dirs: BTreeMap<u64, tempfile::TempDir>,
    change: fn(&mut Config),
}

/// One node.
#[derive(Debug)]
pub struct Node {
    /// Its journal.
    pub journal: Journal,
    /// What its machine has applied.
    pub counts: Counts,
    /// The disk of its tail.
    pub disk: FailingDisk,
}

impl Quorum {
    /// Forms a quorum of `size` nodes. `change` may alter each node's settings.
    ///
    /// # Panics
    /// When it does not form.
    pub async fn form(size: u64, change: fn(&mut Config)) -> Self {
        let mut quorum = Self {
            nodes: BTreeMap::new(),
            network: MemoryNetwork::default(),
            dirs: BTreeMap::new(),
            change,
        };
        for node in 1..=size {
            quorum.start(node).await.expect("a new journal opens");
        }
        let members: BTreeMap<_, _> = (1..=size).map(|node| (node, quorum.member(node))).collect();
        let forming = quorum.nodes.values().map(|node| node.journal.form(members.clone(), "test"));
        for formed in futures::future::join_all(forming).await {
            formed.expect("the quorum forms");
        }
        quorum
    }

    /// Starts `node`, reusing its directory if it has one.
    ///
    /// # Panics
    /// When a temporary directory cannot be created.
    pub async fn start(&mut self, node: u64) -> Result<(), OpenError> {
        let dir = self
            .dirs
            .entry(node)
            .or_insert_with(|| tempfile::tempdir().expect("a temporary directory"));
        let mut config = Config::new(dir.path(), node);
        config.election_ms = (500, 1000);
        (self.change)(&mut config);
        let counts = Counts::default();
        let machine = Box::new(Counter(counts.clone()));
        let disk = FailingDisk::new(io::ErrorKind::StorageFull);
        let transport = self.network.transport(node);
        let journal = Journal::open_on(config, machine, transport, Arc::new(disk.clone())).await?;
        self.network.connect(node, journal.clone());
        self.nodes.insert(node, Node { journal, counts, disk });
        Ok(())
    }

    /// Starts a node that is to be added.
    ///
    /// # Panics
    /// When it does not start.
    pub async fn start_joiner(&mut self, node: u64) -> Member {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let mut identity = Identity::load_or_create(dir.path()).expect("a new identity");
        identity.join(dir.path(), node, "test").expect("a blank directory joins");
        self.dirs.insert(node, dir);
        self.start(node).await.expect("a new journal opens");
        self.member(node)
    }

    /// Starts `node` on a directory that was prepared elsewhere.
    pub async fn start_in(&mut self, node: u64, dir: tempfile::TempDir) -> Result<(), OpenError> {
        self.dirs.insert(node, dir);
        self.start(node).await
    }

    /// Stops `node`; its directory stays.
    pub async fn stop(&mut self, node: u64) {
        self.network.disconnect(node);
        if let Some(node) = self.nodes.remove(&node) {
            node.journal.shutdown().await;
        }
    }

    /// Returns the directory of `node`.
    pub fn dir(&self, node: u64) -> &std::path::Path {
        self.dirs[&node].path()
    }

    /// Returns the address and incarnation of `node`.
    pub fn member(&self, node: u64) -> Member {
        let incarnation = self.nodes[&node].journal.identity().incarnation;
        Member { address: format!("memory:{node}"), incarnation }
    }

    /// Waits for a leader, and returns its node ID and term.
    pub async fn leader(&self) -> (u64, u64) {
        eventually("a leader", || {
            self.nodes.iter().find_map(|(id, node)| match *node.journal.leadership().borrow() {
                Leadership::Leader { term } => Some((*id, term)),
                _ => None,
            })
        })
        .await
    }

    /// Proposes `numbers` and waits until all are committed. Proposals that were not appended are retried with the next
    /// leader.
    ///
    /// # Panics
    /// When the outcome of a proposal is unknown.
    pub async fn commit(&self, numbers: impl IntoIterator<Item = u64>) {
        let mut numbers: Vec<u64> = numbers.into_iter().collect();
        while !numbers.is_empty() {
            let (leader, term) = self.leader().await;
            let journal = &self.nodes[&leader].journal;
            let outcomes: Vec<_> =
                numbers.iter().map(|number| propose(journal, term, *number)).collect();
            let mut rejected = Vec::new();
            for (number, outcome) in numbers.into_iter().zip(outcomes) {
                match answered(outcome).await {
                    Outcome::Committed { .. } => {}
                    Outcome::NotAppended => rejected.push(number),
                    outcome @ Outcome::Unknown => panic!("{number}: {outcome:?}"),
                }
            }
            numbers = rejected;
        }
    }

    /// Waits until every running node has applied exactly `numbers`.
    pub async fn agree(&self, numbers: impl IntoIterator<Item = u64>) {
        let expected: Vec<u64> = numbers.into_iter().collect();
        for (id, node) in &self.nodes {
            let what = format!("node {id} to apply {} numbers", expected.len());
            eventually(&what, || (node.counts.numbers() == expected).then_some(())).await;
        }
    }
}

/// Proposes one number, padded to a realistic size. The channel receives the outcome.
pub fn propose(journal: &Journal, term: u64, number: u64) -> oneshot::Receiver<Outcome> {
    let (sender, receiver) = oneshot::channel();
    let mut payload = number.to_le_bytes().to_vec();
    payload.resize(128, 0);
    journal.propose(term, Bytes::from(payload), move |outcome| {
        // The test may have dropped the receiver.
        let _ = sender.send(outcome);
    });
    receiver
}

/// Waits for the outcome of a proposal.
///
/// # Panics
/// When none arrives within a generous deadline.
pub async fn answered(outcome: oneshot::Receiver<Outcome>) -> Outcome {
    let answer = tokio::time::timeout(DEADLINE, outcome).await;
    answer.expect("timed out waiting for the outcome").expect("proposals always complete")
}

/// Waits for a condition.
///
/// # Panics
/// When it does not hold within a generous deadline.
pub async fn eventually<T>(what: &str, mut condition: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + DEADLINE;
    loop {
        if let Some(found) = condition() {
            return found;
        }
        assert!(Instant::now() < deadline, "timed out waiting for {what}");
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}
