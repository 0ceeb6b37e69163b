//! The requests that change services, and their results.

use std::collections::BTreeMap;

use statemachine::{FrameworkId, Principal, Role, Time};

use crate::event::Event;
pub use crate::model::Reply;
use crate::model::operations::{Id, Inventory, Submission};
pub use crate::model::releases::Definition;
use crate::model::releases::{Kind, Request};
use crate::model::{Instance, JobName, Path, ScaleLimit, ScaleStep, Uuid};

/// A request about services.
#[derive(Clone, Debug)]
pub enum Command {
    /// Starts a deployment.
    Change(Change),
    /// Records a release of a project, which the leader then carries out.
    StartRelease(Box<Proposal>),
    /// Stores the secrets of a change that follows in the same journal entry.
    StoreContents(Contents),
    /// Records an operation, which the leader then carries out.
    StartOperation(Box<Submission>),
    /// Ends an operation, and undoes what its kind can undo.
    CancelOperation(Id),
    /// Records what an agent stores.
    RecordInventory { agent: statemachine::AgentId, inventory: Inventory },
    /// Ends a retirement: its master has left the quorum and this is the next CA, or it cannot leave for this cause.
    FinishRetirement { operation: u64, next: Result<Box<platform_state::nodes::Authority>, String> },
    /// Replaces a running deployment with one that restores the earlier versions.
    Rollback(Uuid),
    /// Ends a deployment without undoing it.
    Cancel(Uuid),
    /// Lets a deployment proceed beyond the canaries of its current step.
    Promote(Uuid),
    /// Stops instances, which are then replaced. `wipe` also destroys their volumes.
    Kill { instances: Vec<(Path, Uuid)>, wipe: bool },
    /// Destroys the volumes of instances, even of a removed service, or retained volumes. It also ends the wait for an
    /// instance that may still write to an exclusive volume.
    Wipe(Vec<(Path, Uuid)>),
    /// Retains the volumes of `from` for the service `to`, with a new owner if one is named.
    AssignVolumes { from: Path, to: Path, owner: Option<Principal> },
    /// Continues with the outdated volumes that a service mounts, or that a group has.
    AcceptVolumes(Path),
    /// Declares that every agent with volumes has reconnected since a restore, so that empty ones can be created.
    ConfirmRestore,
    /// Kills withdrawn instances now, because every proxy has finished their requests.
    Release(Vec<(Path, Uuid)>),
    /// Adapts a service to its load, without a deployment.
    Autoscale(Autoscaling),
    /// Ends a service's launch delay.
    ResetBackoff(Path),
    /// Makes a role preemptible, with the priority of other frameworks' tasks in it. `None` ends that.
    SetPreemptible { role: Role, priority: Option<i32> },
    /// Continues as another framework, and removes the scheduler's own.
    Adopt(Adoption),
    /// Changes nodes, people, namespaces, secrets, the network or the ingress.
    Platform(platform_state::Command),
}

/// What the controller of autoscaling has decided for one service.
#[derive(Clone, Debug)]
pub struct Autoscaling {
    pub service: Path,
    /// The version whose settings it follows.
    pub version: Time,
    pub step: Option<ScaleStep>,
    pub limit: Option<ScaleLimit>,
}

/// A framework with the instances that it runs.
#[derive(Clone, Debug)]
pub struct Adoption {
    pub framework: FrameworkId,
    /// They get the current version of their service.
    pub instances: BTreeMap<Path, Vec<Instance>>,
}

/// Changes that are deployed together.
#[derive(Clone, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "each is an independent option")]
pub struct Change {
    pub services: Vec<Definition>,
    /// The services to delete.
    pub deleted: Vec<Path>,
    /// The services that a release deletes after this deployment. The defined ones may already declare their addresses.
    pub dropped: Vec<Path>,
    /// The groups to create or change, with their dependencies.
    pub groups: Vec<(Path, Vec<Path>)>,
    /// The groups to delete, with all their services.
    pub deleted_groups: Vec<Path>,
    /// The instances to stop first when scaling down.
    pub stopped: Vec<(Path, Uuid)>,
    /// Whether the volumes of deleted services are retained. Otherwise they are destroyed.
    pub keeps_volumes: bool,
    /// Whether to supersede deployments that lock any of the services.
    pub force: bool,
    /// Whether the definitions of deleted services are kept for a rollback. Their volumes must be retained too.
    pub archives: bool,
    /// The ended deployment that it reverses.
    pub undoes: Option<Uuid>,
    /// What happens to the containers of some services.
    pub treatments: BTreeMap<Path, Treatment>,
    /// Whether it is a stage of a release.
    pub is_release: bool,
}

/// What a [`Change`] does to the containers of a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Treatment {
    /// The restart of the service keeps them.
    Keep,
    /// The restart of the service gives their replacements new anonymous volumes.
    Renew,
    /// Their programs receive this signal.
    Signal(i32),
}

/// The request for a release.
#[derive(Clone, Debug)]
pub struct Proposal {
    pub project: Path,
    pub kind: Kind,
    pub request: Request,
    pub source: Option<platform_state::Sealed>,
    /// Whether it is accepted while a deployment locks any of its services.
    pub force: bool,
    pub contents: Contents,
    /// The checkout that its definitions come from, if the client has one.
    pub checkout: Option<Checkout>,
}

/// The secrets, files and records that are stored in the journal entry of a release or another change, or not at all.
#[derive(Clone, Debug, Default)]
pub struct Contents {
    /// When the change was admitted. It determines the versions of new values, which the definitions pin.
    pub at: Time,
    pub commands: Vec<platform_state::Command>,
}

/// The directory in which a client has loaded a project.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(default)]
pub struct Checkout {
    pub identity: platform_state::projects::Checkouts,
    /// Whether the user has named the project. Otherwise it has the name of the directory.
    pub named: bool,
}

impl Proposal {
    /// Returns a forced release that stores nothing else.
    pub fn new(project: Path, kind: Kind, request: Request) -> Self {
        let contents = Contents::default();
        Self { project, kind, request, source: None, force: true, contents, checkout: None }
    }

    /// Returns what it would do to the services now.
    pub fn change(&self) -> Change {
        Change { force: self.force, ..Change::of_release(&self.request) }
    }
}

impl Change {
    pub(crate) fn of_release(request: &Request) -> Self {
        Self {
            services: request.services.clone(),
            deleted: request.removed.clone(),
            keeps_volumes: true,
            force: true,
            archives: request.undoes.is_none(),
            undoes: request.undoes,
            treatments: request.renewed.iter().map(|id| (id.clone(), Treatment::Renew)).collect(),
            is_release: true,
            ..Self::default()
        }
    }
}

/// Why a [`Command`] changed nothing.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Rejection {
    #[error("{0} does not exist")]
    NotFound(String),
    /// These deployments lock services of the change.
    #[error("a running deployment locks the service; wait for it, or override it with force")]
    Locked(Vec<Uuid>),
    /// `field` of the service or group `id` conflicts with the state.
    #[error("invalid {field} of {id}: {cause}")]
    Invalid { id: Path, field: &'static str, cause: String },
    /// `field` of a job conflicts with the state.
    #[error("invalid {field} of job '{job}': {cause}")]
    InvalidJob { job: JobName, field: &'static str, cause: String },
    /// The request does not apply in the current state.
    #[error("{0}")]
    Conflict(String),
    /// The plan differs from the one that the client has confirmed.
    #[error("{0}")]
    Changed(String),
    #[error(transparent)]
    Platform(#[from] platform_state::Rejection),
}

/// The events that a command causes, not yet applied, and its reply.
#[derive(Clone, Debug)]
pub struct Decision {
    pub events: Vec<Event>,
    pub reply: Reply,
}

/// The cause of the events that the scheduler decides by itself.
pub const STEP_CAUSE: &str = "Schedule";

/// All causes that the journal records for the scheduler's events.
pub const CAUSES: &[&str] = &[
    "ChangeServices",
    "StartRelease",
    "StoreContents",
    "StartOperation",
    "CancelOperation",
    "RecordInventory",
    "FinishRetirement",
    "RollBackDeployment",
    "CancelDeployment",
    "PromoteDeployment",
    "KillInstances",
    "WipeInstances",
    "AssignVolumes",
    "AcceptVolumes",
    "ConfirmRestore",
    "ReleaseInstances",
    "Autoscale",
    "ResetBackoff",
    "SetPreemptible",
    "AdoptFramework",
    "TakeOverCluster",
    "HandBackCluster",
    STEP_CAUSE,
];

impl Command {
    /// Returns the name that the journal records as the cause.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Change(_) => "ChangeServices",
            Self::StartRelease(_) => "StartRelease",
            Self::StoreContents(_) => "StoreContents",
            Self::StartOperation(_) => "StartOperation",
            Self::CancelOperation(_) => "CancelOperation",
            Self::RecordInventory { .. } => "RecordInventory",
            Self::FinishRetirement { .. } => "FinishRetirement",
            Self::Rollback(_) => "RollBackDeployment",
            Self::Cancel(_) => "CancelDeployment",
            Self::Promote(_) => "PromoteDeployment",
            Self::Kill { .. } => "KillInstances",
            Self::Wipe(_) => "WipeInstances",
            Self::AssignVolumes { .. } => "AssignVolumes",
            Self::AcceptVolumes(_) => "AcceptVolumes",
            Self::ConfirmRestore => "ConfirmRestore",
            Self::Release(_) => "ReleaseInstances",
            Self::Autoscale(_) => "Autoscale",
            Self::ResetBackoff(_) => "ResetBackoff",
            Self::SetPreemptible { .. } => "SetPreemptible",
            Self::Adopt(_) => "AdoptFramework",
            Self::Platform(command) => command.name(),
        }
    }
}
