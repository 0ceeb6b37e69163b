//! Starts an openraft instance on the journal's files. Recovery from a disk error starts a new instance with the same
//! state machine.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, RwLock};
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::storage::RaftLogReader;
use tokio::sync::watch;

use crate::raft::Raft;
use crate::raft::applier::Applier;
use crate::raft::cluster_clock::ClusterClock;
use crate::raft::election::Elections;
use crate::raft::lag::LagMonitor;
use crate::raft::leader_contact::LeaderContact;
use crate::raft::network::{Admission, Connection, Divergence, Network, Server};
use crate::raft::pace::HeartbeatPace;
use crate::raft::repair::{RETRY_TIMEOUT, Repairer};
use crate::raft::replica::Replica;
use crate::raft::server_watch::ServerWatch;
use crate::storage::history::range_in_name;
use crate::storage::identity::Identity;
use crate::storage::lineage::Supersession;
use crate::storage::snapshot::{SnapshotFile, Snapshots};
use crate::storage::store::{Disk, LogStore, TAIL};
use crate::types::config::Config;
use crate::types::error::{OpenError, Report};
use crate::types::fault::Fault;
use crate::types::format::Mark;
use crate::types::gate::TermGate;

/// State shared by all Raft instances of one journal.
pub(crate) struct JournalContext {
    pub(crate) config: Config,
    pub(crate) raft_config: Arc<openraft::Config>,
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) network: Network,
    pub(crate) identity: Arc<RwLock<Identity>>,
    pub(crate) applier: Applier,
    pub(crate) applied: Arc<watch::Sender<u64>>,
    pub(crate) snapshots: Snapshots,
    pub(crate) fault: Fault,
    pub(crate) gate: TermGate,
    /// The latest term in which this node began a leadership transfer. Voters do not honor the read lease then.
    pub(crate) transfer_term: AtomicU64,
    pub(crate) leader_contact: LeaderContact,
    pub(crate) clock: ClusterClock,
    /// Why this quorum must not run again, once that is known.
    pub(crate) superseded: watch::Sender<Option<String>>,
}

/// One run of openraft, from start to shutdown or failure.
#[derive(Clone)]
pub(crate) struct RaftInstance {
    pub(crate) raft: Raft,
    pub(crate) replica: Replica,
    pub(crate) server: Server,
    pub(crate) lag: LagMonitor,
}

impl JournalContext {
    pub(crate) fn dir(&self) -> &Path {
        &self.config.dir
    }

    /// Returns a connection to `node`, if that is another member of the quorum.
    pub(crate) fn connect(&self, run: &RaftInstance, node: u64) -> Option<Connection> {
        let membership = run.raft.metrics().borrow_watched().membership_config.clone();
        let member =
            membership.membership().get_node(&node).filter(|_| node != self.config.node)?;
        Some(self.network.connect(node, member))
    }

    /// Opens the log. If entries before the newest snapshot are corrupt and no peer has them, it continues without
    /// them: lost history is no reason to stop.
    pub(crate) async fn open_store(&self) -> Result<LogStore, OpenError> {
        let error = match self.open_since(None).await {
            Ok(store) => match is_readable(&store).await {
                Ok(()) => return Ok(store),
                Err(error) => {
                    let open = store.when_closed();
                    drop(store);
                    LogStore::wait_closed(open).await;
                    let (dir, what) = (self.config.dir.clone(), Report(&error).to_string());
                    OpenError::Raft { dir, what }
                }
            },
            Err(error) => error,
        };
        let Some(newest) = self.snapshots.newest().filter(|_| is_segment_error(&error)) else {
            return Err(error);
        };
        let since = newest.header.mark;
        let Ok(store) = self.open_since(Some(since)).await else { return Err(error) };
        tracing::error!(
            error = %Report(&error),
            since = since.index,
            "part of the history is lost; continuing from the newest snapshot and keeping the remaining files"
        );
        Ok(store)
    }

    /// Opens the log, which starts at the snapshot `since` for openraft. Corrupt entries are first fetched from peers.
    async fn open_since(&self, since: Option<Mark>) -> Result<LogStore, OpenError> {
        let mut seen = BTreeSet::new();
        loop {
            let (fault, repairer) = (self.fault.clone(), self.repairer());
            let cache_bytes = self.config.cache_bytes;
            let (dir, disk, gate) = (self.dir(), &*self.disk, self.gate.clone());
            // Reads of a running journal do not wait for unreachable peers.
            let without_retries =
                Box::new(Repairer { retry_timeout: Duration::ZERO, ..repairer.clone() });
            let opened =
                LogStore::open(dir, cache_bytes, disk, (fault, gate), Some(without_retries), since);
            match opened {
                Err(OpenError::Damaged { path, what }) if seen.insert(path.clone()) => {
                    tracing::error!(path = %path.display(), what, "the journal is corrupt; repairing it from peers");
                    if range_in_name(&path).is_some() {
                        repairer.segment(&path).await?;
                    } else {
                        repairer.tail(&*self.disk).await?;
                    }
                }
                Err(OpenError::Lost(path)) if seen.insert(path.clone()) => {
                    tracing::error!(path = %path.display(), "a segment is missing; fetching it from peers");
                    repairer.missing(&path).await?;
                }
                Ok(store) => return self.check_snapshot(&store).map(|()| store),
                Err(error) => return Err(error),
            }
        }
    }

    /// Checks that the newest snapshot belongs to the log's history and covers its pruned entries.
    fn check_snapshot(&self, store: &LogStore) -> Result<(), OpenError> {
        let Some(SnapshotFile { header, path: one, .. }) = self.snapshots.newest() else {
            return Ok(());
        };
        // A newer snapshot came from a peer, and its installation was interrupted.
        let is_newer = store.last().is_none_or(|last| last.index < header.mark.index);
        match store.mark(header.mark.index) {
            Ok(Some(here)) if here != header.mark => {
                Err(OpenError::Apart { one, other: self.dir().join(TAIL) })
            }
            _ if is_newer && !header.has_peers(self.config.node) => {
                let what = format!("it is older than the local snapshot {}", one.display());
                Err(OpenError::damaged(&self.dir().join(TAIL), what))
            }
            _ if store.first() > header.mark.index + 1 => {
                let what = format!("entries up to {} were pruned, and", store.first() - 1);
                let what = format!("{what} no intact snapshot covers them");
                Err(OpenError::damaged(&self.dir().join(TAIL), what))
            }
            _ => Ok(()),
        }
    }

    fn repairer(&self) -> Repairer {
        let (dir, network) = (self.config.dir.clone(), self.network.clone());
        let (node, subjects) = (self.config.node, self.config.subjects);
        Repairer { dir, node, network, subjects, retry_timeout: RETRY_TIMEOUT }
    }

    /// Starts openraft on an open log. Restores the newest snapshot and applies the entries after it, unless the state
    /// machine already has them.
    pub(crate) async fn start(&self, store: LogStore) -> Result<RaftInstance, OpenError> {
        // After a write error, the state machine can have a snapshot up to which the log is not purged yet.
        if let Some(newest) = self.snapshots.newest() {
            store.remember(newest.header.mark);
        }
        let replica = Replica {
            applier: self.applier.clone(),
            applied: self.applied.clone(),
            snapshots: self.snapshots.clone(),
            store: store.clone(),
            segment_bytes: self.config.segment_bytes,
            fault: self.fault.clone(),
        };
        let network = Network { log: store.downgrade(), ..self.network.clone() };
        let config = self.raft_config.clone();
        let raft = Raft::new(self.config.node, config, network, store, replica.clone()).await;
        let raft = raft.map_err(|error| {
            let reported = self.fault.get().map(|reason| reason.to_string());
            let what = reported.unwrap_or_else(|| Report(&error).to_string());
            OpenError::Raft { dir: self.config.dir.clone(), what }
        })?;
        let identity = self.identity.clone();
        let admission = Admission {
            raft: raft.clone(),
            log: replica.store.downgrade(),
            applied: self.applied.clone(),
            rebuild: self.network.rebuild.clone(),
            supersession: Supersession {
                fault: self.fault.clone(),
                reason: self.superseded.clone(),
            },
        };
        let server = Server {
            admission: Arc::new(admission),
            watch: ServerWatch::start(&raft),
            raft: raft.clone(),
            replica: replica.clone(),
            identity,
            split: Divergence::default(),
            leader_contact: self.leader_contact.clone(),
            elections: Elections::new(&self.config),
            pace: HeartbeatPace::default(),
            auto_prune: self.network.auto_prune.clone(),
            recovery_term: self.network.recovery_term.clone(),
        };
        Ok(RaftInstance { raft, replica, server, lag: LagMonitor::default() })
    }
}

/// Performs the reads with which openraft starts: the first entry of each term.
async fn is_readable(store: &LogStore) -> io::Result<()> {
    let (mut log, first) = (store.clone(), store.first());
    let Some(last) = store.last().filter(|last| last.index >= first) else { return Ok(()) };
    let entries = log.try_get_log_entries(first..=first).await?;
    let Some(first) = entries.first() else { return Ok(()) };
    log.get_key_log_ids(first.log_id..=last.log_id()).await.map(drop)
}

/// Returns whether the error concerns unreadable segments.
fn is_segment_error(error: &OpenError) -> bool {
    match error {
        OpenError::Irreplaceable { .. } | OpenError::Raft { .. } => true,
        OpenError::Damaged { path, .. } => range_in_name(path).is_some(),
        _ => false,
    }
}
