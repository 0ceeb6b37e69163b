//! What the controller of backups exchanges with its adapter. None of it has a decrypted secret.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use platform_state::backups::{Backup, Listing, Policy, Volume};
use scheduler_core::volumes::units::Unit;
use statemachine::resources::Resource;
use statemachine::{AgentId, Session, Time};

/// What a round needs besides the state.
#[derive(Clone, Debug)]
pub struct Reports {
    /// The units of the round's state, which the master caches for its readers.
    pub units: Arc<[Unit]>,
    /// The status of each agent's orders, by their names.
    pub agents: BTreeMap<AgentId, BTreeMap<String, AgentStatus>>,
    /// The free space of each agent's work directory.
    pub free_bytes: BTreeMap<AgentId, u64>,
    /// A fingerprint of the repository's location and secrets, or why they are unavailable.
    pub access: Result<String, String>,
    /// Whether `mesolith init --restore` has left work for this master.
    pub is_recovering: bool,
}

/// A snapshot in a repository.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Snapshot {
    pub id: Arc<str>,
    pub bytes: u64,
    /// For volumes, the time from the order to the instant that the snapshot shows.
    pub delay_ms: u64,
    /// For volumes, the disk space that they occupy, unless their agent is too old to store a [`Description`].
    pub allocated_bytes: Option<u64>,
    /// Whether the repository is on a disk that also has the saved data.
    pub is_on_own_disk: bool,
}

/// What a snapshot of volumes carries in its tags.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Description {
    pub cluster: Arc<str>,
    pub epoch: Time,
    /// When it was ordered.
    pub at: Time,
    pub volumes: Vec<Volume>,
    pub release: Option<u64>,
    pub is_scheduled: bool,
}

/// Work that the leader does itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Order {
    /// Works on the repositories of a policy.
    Repository(Arc<Policy>, Task),
    /// Reads and seals the settings of `mesolith init --restore`.
    PrepareRecovery,
    /// Deletes those settings.
    FinishRecovery,
}

/// Work on the repositories.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Task {
    /// Reads the epoch of the owner, and fails quickly unless the storage responds.
    Open,
    /// Stores a blob of a pushed image.
    StoreBlob(String),
    /// Stores the keys and the journal.
    StoreJournal,
    /// Lists the snapshots.
    List,
    /// Checks the structure, and one of `parts` equal parts of the content.
    Verify { part: u64, parts: u64 },
    /// Deletes snapshots if they exist. It locks the repositories against backups.
    Delete(Vec<Arc<Backup>>),
}

/// The result of an [`Order`], or the cause of its failure.
pub type Outcome = Result<Done, String>;

/// What a successful order returns.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Done {
    Nothing,
    Opened {
        owner: Time,
    },
    Listed(Arc<Listing>),
    Blob(Snapshot),
    Journal {
        keys: Snapshot,
        journal: Snapshot,
    },
    Recovery {
        policy: Arc<Policy>,
        node_key: Arc<str>,
        /// `None` if the repository of the volumes could not be read.
        listing: Option<Arc<Listing>>,
        /// The latest time of the backups that the volumes are restored from.
        until: Time,
    },
}

/// The current orders of all agents. An agent cancels an order that is no longer among them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Assignments {
    /// Names the repository of the orders.
    pub policy: Option<Arc<Policy>>,
    /// By their names.
    pub orders: BTreeMap<AgentId, BTreeMap<String, AgentOrder>>,
    /// The paths that have the data of volumes, by the ids of those.
    pub host_paths: BTreeMap<String, Arc<str>>,
    /// What users see, by the subject of a backup or the number of a transfer.
    pub progress: BTreeMap<String, String>,
    /// The subjects whose backup has waited or run for an hour, or for two intervals. Without an earlier backup, they are overdue.
    pub stalled: BTreeSet<String>,
}

/// Work for an agent. An `arrival` names the directory in which a transfer's data waits for its installation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AgentOrder {
    /// Stores one instant of volumes. Each dump command first runs in the tasks whose ids have its prefix.
    Backup { volumes: Vec<Resource>, dumps: Vec<(String, String)>, description: Arc<Description> },
    /// Reads a little of a backup, to test that the agent could restore it.
    Probe { snapshot: Arc<str> },
    /// Lets the target of a move read volumes during the source's session.
    Serve { arrival: String, volumes: Vec<Resource>, session: Session },
    /// Copies volumes from another agent.
    Fetch { arrival: String, volumes: Vec<Resource>, source: Peer, is_final: bool },
    /// Extracts a backup. Each volume has its id in the backup.
    Restore { arrival: String, volumes: Vec<(Resource, Arc<str>)>, snapshot: Snapshot },
    /// Extracts a backup that must have the volumes with these ids, and never installs it.
    Drill { arrival: String, volumes: Vec<Arc<str>>, snapshot: Snapshot },
    /// Makes kept copies the data of an arrival. Each volume has the id of its copy.
    Reinstate { arrival: String, volumes: Vec<(Resource, Arc<str>)> },
    /// Deletes a kept copy.
    Discard { copy: Arc<str> },
    /// Puts the data in place.
    Install { arrival: String, volumes: Vec<Resource> },
    /// Sets aside former copies.
    Retire { volumes: Vec<Resource>, may_be_newer: bool },
}

/// The source of a move.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    pub address: String,
    pub hostname: String,
    pub uses_tls: bool,
    pub session: Session,
}

/// An agent's report on an order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AgentStatus {
    /// The text describes the progress.
    Running(String),
    /// A backup has its snapshot, and the source of a move one with only the size of its volumes.
    Done(Option<Snapshot>),
    Failed(String),
}
