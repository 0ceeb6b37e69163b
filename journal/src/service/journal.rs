//! The public handle of an open journal.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::{File, TryLockError};
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, stream};
use openraft::async_runtime::watch::WatchReceiver;
use tokio::sync::watch;

use crate::raft::applier::Applier;
use crate::raft::cluster_clock::ClusterClock;
use crate::raft::lag::LaggingVoter;
use crate::raft::leader_contact::LeaderContact;
use crate::raft::leadership::{Leadership, LeadershipPublisher, holds_read_lease, is_acknowledged};
use crate::raft::membership::{self, ChangeError};
use crate::raft::network::{Network, PeerHealth, PeerResponse, SnapshotResult, is_check, to_bytes};
use crate::raft::propose::{Completion, Outcome, Proposals};
use crate::raft::rebuild::{Acknowledgements, Rebuild};
use crate::raft::run::{JournalContext, RaftInstance};
use crate::raft::status::{MemberStatus, Status};
use crate::runtime;
use crate::service::backup::{self, BackupScope, BackupSource};
use crate::service::maintenance;
use crate::service::peer_check;
use crate::service::readiness::ReadinessCheck;
use crate::service::retention;
use crate::service::scrub;
use crate::service::supervise::supervise;
use crate::storage::identity::{self, Identity};
use crate::storage::snapshot::Snapshots;
use crate::storage::space::{AUTO_PRUNE, mark_auto_prune};
use crate::storage::store::{Disk, RealDisk, Tail, WeakLog};
use crate::storage::{clock_anchor, lineage};
use crate::types::config::Config;
use crate::types::error::OpenError;
use crate::types::fault::Fault;
use crate::types::gate::TermGate;
use crate::types::lease::Lease;
use crate::types::machine::Machine;
use crate::types::member::Member;
use crate::types::transport::{Frames, Transport};

/// An open journal. Clones share it; [`shutdown`](Self::shutdown) ends it for all.
#[derive(Clone)]
pub struct Journal {
    pub(super) core: Arc<JournalContext>,
    current: watch::Receiver<Option<RaftInstance>>,
    leadership: watch::Receiver<Leadership>,
    lease: Lease,
    proposals: Proposals,
    readiness: Arc<ReadinessCheck>,
    closing: Arc<ShutdownHandles>,
}

/// The resources that a shutdown releases.
struct ShutdownHandles {
    signal: watch::Sender<bool>,
    supervisor: Mutex<Option<runtime::JoinHandle<()>>>,
    lock: Mutex<Option<File>>,
}

/// The file whose lock marks a directory as in use.
const LOCK: &str = "lock";

impl Journal {
    /// Opens the journal in `config.dir`: restores the newest intact snapshot into `machine` and applies the committed
    /// entries after it. The `handle_` methods serve peers from then on. Must be called on a tokio runtime.
    ///
    /// # Errors
    /// When the directory is in use, is not a journal, has another format, is corrupt, belongs to another node, or has
    /// lost its tail.
    pub async fn open(
        config: Config,
        machine: Box<dyn Machine>,
        transport: Arc<dyn Transport>,
    ) -> Result<Self, OpenError> {
        Self::open_on(config, machine, transport, Arc::new(RealDisk)).await
    }

    /// Opens the journal with the tail on `disk`, which may inject faults.
    ///
    /// # Errors
    /// As [`open`](Self::open).
    pub async fn open_on(
        config: Config,
        machine: Box<dyn Machine>,
        transport: Arc<dyn Transport>,
        disk: Arc<dyn Disk>,
    ) -> Result<Self, OpenError> {
        let raft_config = Arc::new(config.to_raft()?);
        backup::reject_backup(&config.dir)?;
        lineage::reject_superseded(&config.dir)?;
        let identity = Identity::load_or_create(&config.dir)?;
        let lock = lock(&config.dir)?;
        if identity.node != 0 && identity.node != config.node {
            let (dir, found, expected) = (config.dir, identity.node, config.node);
            return Err(OpenError::OtherNode { dir, found, expected });
        }
        if identity.node == 0 {
            Tail::make(&config.dir, &*disk)?;
        }
        let identity = Arc::new(RwLock::new(identity));
        let applier = Applier::spawn(machine).map_err(OpenError::io(&config.dir))?;
        let core = Arc::new(JournalContext {
            snapshots: Snapshots::open(&config.dir)?,
            network: Network {
                transport,
                identity: identity.clone(),
                peers: PeerHealth::default(),
                acknowledgements: Acknowledgements::default(),
                rebuild: Rebuild::load(&config.dir)?,
                log: WeakLog::default(),
                auto_prune: Arc::new(config.dir.join(AUTO_PRUNE).exists().into()),
                recovery_term: Arc::new(lineage::recovery_term(&config.dir).into()),
            },
            clock: ClusterClock::new(clock_anchor::load(&config.dir)),
            superseded: watch::Sender::new(None),
            config,
            raft_config,
            disk,
            identity,
            applier,
            applied: Arc::new(watch::Sender::new(0)),
            fault: Fault::default(),
            gate: TermGate::new(),
            transfer_term: AtomicU64::new(0),
            leader_contact: LeaderContact::default(),
        });
        let run = core.start(retention::open_store(&core).await?).await?;
        Ok(Self::supervised(core, run, lock))
    }

    fn supervised(core: Arc<JournalContext>, run: RaftInstance, lock: File) -> Self {
        let (current_sender, current) = watch::channel(Some(run));
        let (leadership_sender, leadership) = watch::channel(Leadership::Electing);
        let lease = Lease::new();
        let (signal, closing) = watch::channel(false);
        let supervisor = runtime::spawn(supervise(
            core.clone(),
            current_sender,
            LeadershipPublisher { leadership: leadership_sender, lease: lease.clone() },
            closing,
        ));
        let closing = ShutdownHandles {
            signal,
            supervisor: Mutex::new(Some(supervisor)),
            lock: Mutex::new(Some(lock)),
        };
        let proposals =
            Proposals::start(current.clone(), core.gate.clone(), core.config.rpc_timeout());
        Self {
            core,
            current,
            leadership,
            lease,
            proposals,
            readiness: Arc::default(),
            closing: Arc::new(closing),
        }
    }

    /// Forms the quorum with these founding members, including this node, and waits for the commit. Each founder calls
    /// it with the same members and `cluster_id`. Does nothing once the quorum is formed.
    ///
    /// # Errors
    /// When the members are invalid, the directory belongs to another quorum, or no majority responds in time.
    pub async fn form(
        &self,
        members: BTreeMap<u64, Member>,
        cluster_id: &str,
    ) -> Result<(), ChangeError> {
        if cluster_id.is_empty() || !members.contains_key(&self.core.config.node) {
            let what = "a new quorum needs a cluster ID and must include this node";
            return Err(ChangeError::Invalid(what.into()));
        }
        {
            let identity = &self.core.identity;
            let mut identity = identity.write().unwrap_or_else(PoisonError::into_inner);
            let joined = identity.join(self.core.dir(), self.core.config.node, cluster_id);
            joined.map_err(|error| ChangeError::Invalid(error.to_string()))?;
        }
        if self.status().last_index == 0 {
            mark_auto_prune(self.core.dir()).map_err(invalid)?;
            self.core.network.auto_prune.store(true, Ordering::Relaxed);
        }
        membership::form(&self.run()?.raft, members).await
    }

    /// Puts a proposal into the queue and returns. Proposals are appended in the order of the calls;
    /// `done` is called exactly once for each, in no particular order and on any thread, so it must
    /// be quick. Only the leader of `term` appends.
    pub fn propose(&self, term: u64, payload: Bytes, done: impl FnOnce(Outcome) + Send + 'static) {
        self.proposals.push(term, payload, Completion::new(done));
    }

    /// Watches the current leader.
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership.clone()
    }

    /// Returns this node's leader lease. Check it before serving a request from local state, without a proposal.
    pub fn lease(&self) -> Lease {
        self.lease.clone()
    }

    /// Returns the last contact with a leader, which is also tracked while the journal is stopped.
    pub fn heard(&self) -> LeaderContact {
        self.core.leader_contact.clone()
    }

    /// Watches the index that the state machine has applied.
    pub fn watch_applied(&self) -> watch::Receiver<u64> {
        self.core.applied.subscribe()
    }

    /// Returns the time according to the majority of the members.
    pub fn clock(&self) -> ClusterClock {
        self.core.clock.clone()
    }

    /// Returns this member's identity.
    pub fn identity(&self) -> Identity {
        identity::read(&self.core.identity)
    }

    /// Confirms leadership with a majority, and waits until every write acknowledged before the call is applied here.
    /// Returns the read index.
    ///
    /// # Errors
    /// [`ChangeError::NotLeader`] when it does not lead.
    pub async fn read_index(&self) -> Result<u64, ChangeError> {
        membership::read_index(&self.run()?.raft).await
    }

    /// Confirms that no other member had been elected leader when the call began, so that a read is not stale.
    /// Returns at once while the read lease holds, and otherwise after a round trip to a majority.
    ///
    /// # Errors
    /// As [`read_index`](Self::read_index).
    pub async fn read_barrier(&self) -> Result<(), ChangeError> {
        let (raft, pace) = self.run().map(|run| (run.raft, run.server.pace))?;
        let began = runtime::now();
        if holds_read_lease(&self.core, &raft) {
            // Renews the lease for the next read.
            pace.demand();
        } else {
            membership::read_index(&raft).await?;
        }
        while !is_acknowledged(&self.core, &raft, began) {
            membership::read_index(&raft).await?;
        }
        Ok(())
    }

    /// Returns for how long `node` has been unreachable. Only the leader is in constant contact with all members.
    pub fn unreachable_for(&self, node: u64) -> Option<Duration> {
        self.core.network.peers.unreachable_for(node, self.core.config.quorum_timeout())
    }

    /// Lists the voters that are behind, for any cause. The list is empty unless this node leads.
    pub fn lagging_voters(&self) -> Vec<LaggingVoter> {
        let Ok(run) = self.run() else { return Vec::new() };
        let metrics = run.raft.metrics().borrow_watched().clone();
        run.lag.list(&metrics, &self.core.network, self.core.config.quorum_timeout())
    }

    /// Checks that this member is running and that its leader can commit.
    ///
    /// # Errors
    /// The reason why not.
    pub async fn ready(&self) -> Result<(), String> {
        let run = self.run().map_err(|error| error.to_string())?;
        let leadership = self.leadership.borrow().clone();
        self.readiness.run(&self.core, &run, leadership).await
    }

    /// Starts a backup that contains everything this member had applied when it was called. It also works while the
    /// journal is stopped, and needs no disk space.
    ///
    /// # Errors
    /// When the files cannot be read.
    pub async fn backup(&self, scope: BackupScope) -> Result<BackupSource, OpenError> {
        if let Ok(run) = self.run() {
            // If the disk is full, the backup contains what was written before.
            let _ = run.replica.store.flush().await;
        }
        let dir = self.core.config.dir.clone();
        let opened = runtime::spawn_blocking(move || BackupSource::open(&dir, scope)).await;
        opened.map_err(io::Error::other).map_err(OpenError::io(self.core.dir()))?
    }

    /// Adds a member to a running quorum: as a learner until it has caught up, then as a voter.
    ///
    /// # Errors
    /// When this node does not lead, or the member cannot be reached in time.
    pub async fn add(&self, node: u64, member: Member) -> Result<(), ChangeError> {
        let raft = self.run()?.raft;
        membership::settled(&raft, membership::add(&raft, node, member)).await
    }

    /// Removes a member permanently. Its node ID and data directory must not be reused.
    ///
    /// # Errors
    /// When this node does not lead, the member is unknown or the only voter, or no majority of the others is up to date.
    pub async fn remove(&self, node: u64) -> Result<(), ChangeError> {
        let raft = self.run()?.raft;
        membership::settled(&raft, membership::remove(&self.core, &raft, node)).await
    }

    /// Replaces a lost member with a new one.
    ///
    /// # Errors
    /// When this node does not lead, `old` is unknown, or the new member cannot be reached.
    pub async fn replace(&self, old: u64, new: u64, member: Member) -> Result<(), ChangeError> {
        let raft = self.run()?.raft;
        membership::settled(&raft, membership::replace(&self.core, &raft, old, new, member)).await
    }

    /// Records a member's new address. The transport must already reach a majority.
    ///
    /// # Errors
    /// When this node does not lead, or the member is unknown.
    pub async fn relocate(&self, node: u64, address: String) -> Result<(), ChangeError> {
        let raft = self.run()?.raft;
        membership::settled(&raft, membership::relocate(&raft, node, address)).await
    }

    /// Lists the members in the log by node ID; empty before the quorum is formed.
    ///
    /// # Errors
    /// When the journal is stopped.
    pub async fn members(&self) -> Result<Vec<MemberStatus>, ChangeError> {
        membership::now(&self.run()?.raft).await
    }

    /// Transfers leadership to `node`, and returns when it leads.
    ///
    /// # Errors
    /// When this node does not lead, or `node` cannot take over.
    pub async fn transfer(&self, node: u64) -> Result<(), ChangeError> {
        membership::transfer(&self.core, &self.run()?.raft, node).await
    }

    /// Takes a snapshot of the current state.
    ///
    /// # Errors
    /// When the journal is stopped, or the snapshot cannot be written.
    pub async fn take_snapshot(&self) -> Result<(), ChangeError> {
        let run = self.run()?;
        let failed = |error: std::io::Error| ChangeError::Invalid(error.to_string());
        run.replica.take_snapshot().await.map_err(failed)?;
        maintenance::announce(&run).await.map_err(failed)
    }

    /// Verifies all segments and repairs the corrupt ones from peers. Returns the number of repaired files.
    ///
    /// # Errors
    /// When the journal is stopped, or no peer has the entries.
    pub async fn repair(&self) -> Result<usize, ChangeError> {
        let run = self.run()?;
        let mut repaired = 0;
        for path in scrub::closed(&run).map_err(invalid)? {
            repaired += usize::from(scrub::repair_file(&run, &path).await.map_err(invalid)?);
        }
        Ok(repaired)
    }

    /// Repairs missing segments, and the segment `damaged` that a reader could not read. A segment that no peer has is
    /// logged and skipped.
    ///
    /// # Errors
    /// When the journal is stopped, or its directory cannot be read.
    pub async fn mend(&self, damaged: Option<&Path>) -> Result<(), ChangeError> {
        let run = self.run()?;
        let mut paths = scrub::closed(&run).map_err(invalid)?;
        paths.retain(|path| damaged == Some(path) || !path.exists());
        scrub::repair_all(&run, paths).await;
        Ok(())
    }

    /// Handles a peer's [`Peer::ask`](crate::Peer::ask).
    pub async fn handle_ask(&self, request: Bytes) -> Bytes {
        to_bytes(&match self.run() {
            Ok(run) if is_check(&self.identity(), &request) => {
                peer_check::response(&self.core, &run)
            }
            Ok(run) => run.server.ask(&request).await,
            Err(error) => PeerResponse::Refused(error.to_string()),
        })
    }

    /// Handles a peer's [`Peer::append`](crate::Peer::append), in order.
    pub fn handle_append(&self, mut requests: Frames) -> Frames {
        match self.run() {
            Ok(run) => run.server.append(requests),
            Err(error) => {
                let error = crate::TransportError(error.to_string());
                let (leader_contact, identity) =
                    (self.core.leader_contact.clone(), self.identity());
                let reject = async move {
                    if let Some(Ok(first)) = requests.next().await {
                        leader_contact.record_append(&identity, &first);
                    }
                    Err(error)
                };
                stream::once(reject).boxed()
            }
        }
    }

    /// Handles a peer's [`Peer::snapshot`](crate::Peer::snapshot).
    pub async fn handle_snapshot(&self, frames: Frames) -> Bytes {
        let response: SnapshotResult = match self.run() {
            Ok(run) => run.server.snapshot(frames).await,
            Err(error) => Err(error.to_string()),
        };
        to_bytes(&response)
    }

    /// Returns the journal's status, as this node sees it.
    pub fn status(&self) -> Status {
        let identity = self.identity();
        let mut status = Status {
            node: self.core.config.node,
            cluster_id: identity.cluster_id,
            applied: *self.core.applied.borrow(),
            snapshot: self.core.snapshots.newest().map_or(0, |newest| newest.header.mark.index),
            state: "stopped".into(),
            stopped: self.core.fault.get().map(|reason| reason.to_string()),
            ..Status::default()
        };
        match &*self.current.borrow() {
            Some(run) => status.fill(run),
            None => status.members = self.core.leader_contact.members(),
        }
        status
    }

    /// Returns the index of the oldest snapshot from which the retained history can be replayed, if any.
    ///
    /// # Errors
    /// When the directory cannot be read.
    pub fn oldest_snapshot(&self) -> io::Result<Option<u64>> {
        self.core.snapshots.since(self.status().first_index.saturating_sub(1))
    }

    /// Stops the journal and releases its directory. Acknowledged entries are already on disk.
    pub async fn shutdown(&self) {
        self.closing.signal.send_replace(true);
        let supervisor = {
            let mut supervisor = self.closing.supervisor.lock();
            supervisor.as_deref_mut().ok().and_then(Option::take)
        };
        if let Some(supervisor) = supervisor
            && let Err(error) = supervisor.await
        {
            tracing::error!(%error, "the journal did not shut down cleanly");
        }
        if let Ok(mut lock) = self.closing.lock.lock() {
            lock.take();
        }
    }

    pub(crate) fn run(&self) -> Result<RaftInstance, ChangeError> {
        let stopped = || match &*self.leadership.borrow() {
            Leadership::Stopped(reason) => ChangeError::Stopped(reason.clone()),
            _ => ChangeError::Stopped("restart in progress".into()),
        };
        self.current.borrow().clone().ok_or_else(stopped)
    }
}

impl fmt::Debug for Journal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Journal").field("config", &self.core.config).finish_non_exhaustive()
    }
}

fn invalid(error: impl fmt::Display) -> ChangeError {
    ChangeError::Invalid(error.to_string())
}

pub(super) fn lock(dir: &Path) -> Result<File, OpenError> {
    let path = dir.join(LOCK);
    let file = File::create(&path).map_err(OpenError::io(&path))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(OpenError::InUse(dir.to_path_buf())),
        Err(TryLockError::Error(error)) => Err(OpenError::io(&path)(error)),
    }
}
