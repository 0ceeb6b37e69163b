//! The scheduler's events. The journal stores them by name, so a variant or field is never renamed.

mod apply;
mod archive;
mod deployments;
mod images;
mod jobs;
mod lifecycle;
mod operations;
mod ports;
mod releases;
mod replicas;
mod restore;
mod rounds;
mod scaling;
mod services;
mod takeover;
mod task_slots;

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use statemachine::{AgentId, FrameworkId, Principal, Role, TaskId, TaskState, Time};

pub use self::apply::apply;
use crate::model::operations::{Operation, Target, Verdict, Work};
use crate::model::releases::{Kind, Request, Snapshot, Stage};
use crate::model::{
    Action, Advance, Attempt, AttemptEnd, Backoff, Eviction, Exits, FailedUpdate, Failure, Fault,
    Images, Input, Instance, JobName, JobSpec, Outcome, Path, Receipt, Replica, Round, RunCause,
    RunOutcome, Scale, ScaleLimit, ScaleStep, Silence, Skip, Spec, Stopping, Uuid, VolumeRecord,
    Workload,
};

macro_rules! events {
    ($($(#[$doc:meta])* $name:ident { $($(#[$meta:meta])* $field:ident: $type:ty),* $(,)? }),* $(,)?) => {
        /// A committed fact about the scheduler's state.
        #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
        pub enum Event {
            $($(#[$doc])* $name { $($(#[$meta])* $field: $type),* },)*
            /// A fact about nodes, people, namespaces, secrets, the network or the ingress.
            Platform(platform_state::Event),
        }

        impl Event {
            /// The names of all kinds, except those of [`platform_state::Event`].
            pub const NAMES: &[&str] = &[$(stringify!($name)),*];

            /// Returns the name of its kind.
            pub fn name(&self) -> &'static str {
                match self {
                    $(Self::$name { .. } => stringify!($name),)*
                    Self::Platform(event) => event.name(),
                }
            }
        }
    };
}

events! {
    /// The scheduler subscribed as a new framework.
    SchedulerRegistered { framework: FrameworkId },
    /// The request that caused the preceding events had an idempotency key.
    RequestCompleted { receipt: Arc<Receipt> },
    /// A group was created or changed.
    GroupDefined { group: Path, version: Time, dependencies: Vec<Path> },
    /// A group and the groups below it were deleted.
    GroupDeleted { group: Path, version: Time },
    /// A service has a new version.
    ServiceDefined {
        service: Path,
        /// The deployment whose version it gets.
        deployment: Uuid,
        /// `None` keeps the current definition.
        spec: Option<Arc<Spec>>,
        scale: Scale,
        restarted_at: Time,
    },
    /// A service adapted the count of its current version to its load.
    ServiceAutoscaled { service: Path, step: ScaleStep },
    /// The load of a service needs more instances than it may have or, with `None`, no longer does.
    ScaleLimitChanged { service: Path, limit: Option<ScaleLimit> },
    /// Image names of a version, and of the later ones that replaced no instance, got their digests.
    ImagesPinned { service: Path, version: Time, images: Images },
    /// A service was deleted. Its instances stop next.
    ServiceDeleted {
        service: Path,
        version: Time,
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        keeps_volumes: bool,
    },
    /// The definition of a service was kept for the rollback of the deployment that deletes it.
    ServiceArchived { service: Path, deployment: Uuid },
    /// An instance exited, and the restart policy of its service counted that.
    ExitsChanged { service: Path, exits: Arc<Exits> },
    /// The last instance of a deleted service has stopped.
    ServiceTerminated { service: Path },
    /// The launch delay of a service changed.
    BackoffChanged { service: Path, backoff: Option<Backoff> },
    /// A task failed or was rejected.
    FailureRecorded { service: Path, failure: Arc<Failure> },
    /// A deployment locked its services. It precedes the definitions that it deploys.
    DeploymentStarted {
        deployment: Uuid,
        version: Time,
        steps: Vec<Vec<Action>>,
        rollback_of: Option<Uuid>,
        /// Filled in when the event is recorded.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        author: Option<Principal>,
    },
    /// A deployment started its next step.
    DeploymentAdvanced { deployment: Uuid },
    /// The prerequisites of a service in the current step are met.
    RolloutStarted { deployment: Uuid, service: Path },
    /// An operator allowed a service's update to proceed beyond its canaries.
    CanariesPromoted { deployment: Uuid, service: Path },
    /// More new instances are healthy than at any earlier time of the deployment.
    RolloutProgressed { deployment: Uuid, service: Path, healthy: usize },
    /// All instances of a service are current and healthy.
    RolloutFinished { deployment: Uuid, service: Path },
    /// A deployment ended and unlocked its services.
    DeploymentEnded { deployment: Uuid, outcome: Outcome },
    /// A project has a new release, which waits.
    ReleaseRequested { project: Path, release: u64, kind: Kind, request: Arc<Request>, author: Option<Principal> },
    /// A release got the Compose files and variables that it was translated from.
    ReleaseSourceStored { project: Path, release: u64, source: platform_state::Sealed },
    /// A release reached a stage, whose work the preceding events have started.
    ReleaseAdvanced { project: Path, release: u64, stage: Stage, snapshot: Option<Snapshot> },
    /// A project without services and jobs lost its releases and their sources.
    ReleasesDeleted { project: Path },
    /// An operation was admitted with its plan.
    OperationStarted { operation: Arc<Operation> },
    /// An operation reached a stage, whose work the preceding events have started.
    OperationAdvanced { number: u64, target: Target, work: Work },
    /// An operation got its verdict.
    OperationEnded { number: u64, target: Target, verdict: Verdict },
    /// The kept copies of an agent changed, or the copies of its pushed images while it is being removed.
    InventoryRecorded { agent: AgentId, inventory: Arc<crate::model::operations::Inventory> },
    /// The update of a service failed or, with `None`, all its instances became healthy after all.
    UpdateFailureChanged { service: Path, failure: Option<Arc<FailedUpdate>> },
    /// An instance's tasks were launched in this entry.
    InstanceLaunched { service: Path, instance: Arc<Instance> },
    /// An agent reported the result of a health check.
    HealthReported {
        service: Path,
        instance: Uuid,
        task: TaskId,
        is_healthy: bool,
        cause: Option<Arc<str>>,
    },
    /// An agent reported which routed and published ports of an instance accept connections.
    PortsProbed { service: Path, instance: Uuid, ports: crate::model::PortStates },
    /// An instance becomes ready without its closed ports, as later ones of its definition do.
    PortsWaived { service: Path, instance: Uuid },
    /// A version that is not deployed completely has run on the data of a service.
    UpdateReachedData { service: Path },
    /// An agent has observed how an update responds to requests, or what it does to the data.
    UpdateObserved { service: Path, evidence: crate::model::Evidence },
    /// An instance is running, healthy and ready for the first time.
    InstanceReady { service: Path, instance: Uuid },
    /// The agent of an instance is out of contact or, with `None`, in contact again.
    InstanceContactChanged { service: Path, instance: Uuid, silence: Option<Silence> },
    /// A member of a set has refused a planned stop or, with `None`, has allowed it or is no longer due to stop.
    StopRefusalChanged { service: Path, task: TaskId, refusal: Option<crate::model::Refusal> },
    /// The host of a member is shutting down or, with `None`, no longer waits for the member to stop.
    HostShutdownChanged { service: Path, agent: AgentId, shutdown: Option<crate::model::Shutdown> },
    /// An instance was withdrawn from discovery, and will be killed.
    InstanceWithdrawn { service: Path, instance: Uuid, stopping: Stopping },
    /// An instance is replaced on another agent to restore the spread.
    MoveStarted { service: Path, instance: Uuid, to: AgentId },
    /// The instance that moved was withdrawn, or it stays because of `failure`.
    MoveEnded { service: Path, instance: Uuid, failure: Option<Arc<str>> },
    /// One task of a pod terminated before the others.
    InstanceTaskEnded { service: Path, instance: Uuid, task: TaskId, state: TaskState },
    /// The tasks of a stateful instance terminated. It keeps its reservation.
    InstanceStopped { service: Path, instance: Uuid },
    /// An instance terminated or was expunged. Its reservation, if any, is released next.
    InstanceRemoved { service: Path, instance: Uuid },
    /// An instance got its replica, the replica got data, or a deployment restarts or renews it.
    ReplicaChanged { service: Path, instance: Uuid, replica: Replica },
    /// A service took up a volume with the data of one of its former replicas.
    ReplicaRestored { service: Path, agent: AgentId, replica: Replica },
    /// A replica will not run again. Its container is deleted, and its data stays as a group volume.
    ReplicaReleased { service: Path, agent: AgentId, replica: Uuid },
    /// The reservation of a removed instance no longer exists.
    ReservationReleased { instance: Uuid },
    /// Volumes that were moved or restored to the host `home` are to be destroyed, so no former copy may take their place.
    TombstoneRecorded { instance: Uuid, labels: bytes::Bytes, home: Arc<str> },
    /// A stateful instance that is being forgotten was launched more often than any forgotten before.
    LaunchCountKept { launches: u32 },
    /// An instance was rebuilt from what an agent has: its volumes, its tasks or both.
    InstanceAdopted { service: Path, instance: Arc<Instance> },
    /// A stateful instance without an index got one.
    InstanceIndexed { service: Path, instance: Uuid, index: u32 },
    /// A stateful instance was removed without its volumes, which are retained next.
    InstanceDetached { service: Path, instance: Uuid },
    /// Volumes without an instance were kept, found, moved, assigned or discarded.
    VolumesRetained { retained: Arc<VolumeRecord> },
    /// An agent reported another generation of its copy of a volume in the reservation `instance`.
    VolumeCopyReported { instance: Uuid, volume: Arc<str>, agent: AgentId, generation: u64 },
    /// An operator or a transfer made the owner's copy of a volume the newest. `service` can be a group.
    VolumeCopyAccepted { service: Path, instance: Uuid, volume: Arc<str> },
    /// A principal defined a stateful service that had no owner.
    OwnerAssigned { service: Path, owner: Principal },
    /// The journal resumed from a backup at this time.
    RestoreDetected { at: Time },
    /// No empty volume is created until an operator confirms the restore.
    RestoreConfirmationRequired {},
    /// An operator declared that no further agent will bring volumes that the backup lacks.
    RestoreConfirmed {},
    /// The restore of the whole cluster gave up the former hosts at this time.
    HostsAbandoned { at: Time },
    /// These tasks of services that a restore has lost are out of contact. None are once their agent has returned.
    StrayContactChanged { agent: AgentId, absent: Vec<TaskId> },
    /// An agent has a task of a run that a restore has lost, and that is due after that restore.
    EarlyRunAdopted { job: JobName, due: Time },
    /// A job was created or changed. `next` is its next slot.
    JobDefined {
        job: JobName,
        spec: Arc<JobSpec>,
        next: Option<Time>,
        /// Filled in when the event is recorded.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        author: Option<Principal>,
    },
    /// A job was deleted. Its runs were stopped just before.
    JobDeleted { job: JobName },
    /// The last run of a deleted job has ended.
    JobTerminated { job: JobName },
    /// An operator counted a success without a run.
    JobMarkedSuccessful {
        job: JobName,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        round: Option<Arc<Round>>,
    },
    /// Slots before `next`, or the oldest rounds of a job with parents, did not run.
    SlotsSkipped { job: JobName, skip: Skip, next: Option<Time> },
    /// A run waits for its tasks to be launched. If its cause is the schedule, it uses up the slot `due`.
    RunCreated {
        job: JobName,
        run: u64,
        cause: RunCause,
        due: Time,
        arguments: Option<Arc<str>>,
        /// The slot that follows `due`.
        next: Option<Time>,
        /// Without it, the run follows its job's definition and has no round.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        input: Option<Arc<Input>>,
    },
    /// A run launches nothing more, and its tasks will be killed.
    RunStopped { job: JobName, run: u64, outcome: RunOutcome },
    /// A run got another maximum number of tasks at a time. 0 pauses it.
    RunScaled { job: JobName, run: u64, parallelism: u32 },
    /// A run got the digest of its image, or `awaits` its first task's.
    RunImageChanged { job: JobName, run: u64, images: Images, awaits: bool },
    /// A run launches no more tasks, because it may have done so after a restored backup.
    RunInterrupted { job: JobName, run: u64 },
    /// A run has no tasks left.
    RunEnded { job: JobName, run: u64, outcome: RunOutcome },
    /// A job's task was launched in this entry.
    AttemptLaunched {
        job: JobName,
        run: u64,
        attempt: Attempt,
        /// Why its agent was chosen.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        grounds: Vec<crate::model::Criterion>,
    },
    /// A task that was launched in this entry runs on lent capacity.
    TaskBorrowed { job: JobName, task: TaskId },
    /// A job's task is killed, and is repeated without using a retry.
    AttemptEvacuated {
        job: JobName,
        run: u64,
        index: u32,
        task: TaskId,
        /// Set if its host is the cause.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        cause: Option<crate::model::Evacuation>,
    },
    /// A job's task terminated, or was abandoned on an unreachable agent.
    AttemptEnded { job: JobName, run: u64, index: u32, task: TaskId, end: AttemptEnd },
    /// Indexes of an array succeeded in a task slot, were committed to it, or returned from it.
    TaskSlotAdvanced { job: JobName, run: u64, advance: Advance },
    /// An operator made a role preemptible, or with `None` ended that.
    PreemptibilitySet { role: Role, priority: Option<i32> },
    /// Tasks are evicted, and their agent is claimed.
    TasksPreempted { eviction: Arc<Eviction> },
    /// A claimed agent can be offered again.
    ClaimReleased { agent: AgentId },
    /// Capacity is held for a service or job, or its hold has changed.
    CapacityHeld { workload: Workload, hold: Arc<crate::model::CapacityHold> },
    /// The hold of a service or job has ended.
    CapacityReleased { workload: Workload },
    /// A task of a gang terminated. Its attempt ends together with the others.
    GangTaskEnded { job: JobName, run: u64, index: u32, task: TaskId, end: AttemptEnd },
    /// An agent reported that it cannot run tasks. With `None`, it has recovered or was removed.
    AgentHealthChanged { agent: AgentId, fault: Option<Arc<Fault>> },
    /// An operator switched the cluster from the masters of Apache Mesos to these.
    ClusterTakenOver { agents: crate::model::ImportedAgents },
    /// An operator switched the cluster back to Apache Mesos.
    ClusterHandedBack {},
    /// The agent with this wire id has registered, and has received the mark that it had in Mesos.
    AgentMarkApplied { agent_id: Arc<str> },
}

impl Event {
    pub(crate) fn release_advanced(project: &Path, release: u64, stage: Stage) -> Self {
        Self::ReleaseAdvanced { project: project.clone(), release, stage, snapshot: None }
    }

    /// Describes a client's signal to the containers of a service.
    pub(crate) fn signalled(service: &Path, number: i32) -> Self {
        use platform_state::audit::{Access, Event, SIGNAL};
        let (action, workload) = (SIGNAL.into(), service.to_string());
        let detail = container_model::signal_name(number);
        let access = Access { action, workload, detail, ..Access::default() };
        Self::Platform(Event::AccessGranted { access, count: 1, command: None }.into())
    }

    /// Returns the service that the event is about, if it is about exactly one.
    pub fn service(&self) -> Option<&Path> {
        match self {
            Self::ServiceDefined { service, .. }
            | Self::ServiceAutoscaled { service, .. }
            | Self::ScaleLimitChanged { service, .. }
            | Self::ImagesPinned { service, .. }
            | Self::ServiceDeleted { service, .. }
            | Self::ServiceArchived { service, .. }
            | Self::ExitsChanged { service, .. }
            | Self::RolloutStarted { service, .. }
            | Self::ServiceTerminated { service }
            | Self::BackoffChanged { service, .. }
            | Self::FailureRecorded { service, .. }
            | Self::CanariesPromoted { service, .. }
            | Self::RolloutProgressed { service, .. }
            | Self::RolloutFinished { service, .. }
            | Self::InstanceLaunched { service, .. }
            | Self::HealthReported { service, .. }
            | Self::PortsProbed { service, .. }
            | Self::PortsWaived { service, .. }
            | Self::UpdateReachedData { service }
            | Self::UpdateObserved { service, .. }
            | Self::InstanceReady { service, .. }
            | Self::InstanceContactChanged { service, .. }
            | Self::UpdateFailureChanged { service, .. }
            | Self::StopRefusalChanged { service, .. }
            | Self::HostShutdownChanged { service, .. }
            | Self::InstanceWithdrawn { service, .. }
            | Self::MoveStarted { service, .. }
            | Self::MoveEnded { service, .. }
            | Self::InstanceTaskEnded { service, .. }
            | Self::InstanceStopped { service, .. }
            | Self::InstanceAdopted { service, .. }
            | Self::InstanceIndexed { service, .. }
            | Self::InstanceDetached { service, .. }
            | Self::OwnerAssigned { service, .. }
            | Self::VolumeCopyAccepted { service, .. }
            | Self::ReplicaChanged { service, .. }
            | Self::ReplicaRestored { service, .. }
            | Self::ReplicaReleased { service, .. }
            | Self::InstanceRemoved { service, .. } => Some(service),
            Self::VolumesRetained { retained } => Some(&retained.service),
            _ => None,
        }
    }

    /// Returns the job that the event is about.
    pub fn job(&self) -> Option<&JobName> {
        match self {
            Self::JobDefined { job, .. }
            | Self::JobDeleted { job }
            | Self::JobTerminated { job }
            | Self::JobMarkedSuccessful { job, .. }
            | Self::EarlyRunAdopted { job, .. }
            | Self::SlotsSkipped { job, .. }
            | Self::RunCreated { job, .. }
            | Self::RunStopped { job, .. }
            | Self::RunScaled { job, .. }
            | Self::RunImageChanged { job, .. }
            | Self::RunInterrupted { job, .. }
            | Self::RunEnded { job, .. }
            | Self::TaskSlotAdvanced { job, .. }
            | Self::AttemptLaunched { job, .. }
            | Self::TaskBorrowed { job, .. }
            | Self::AttemptEvacuated { job, .. }
            | Self::GangTaskEnded { job, .. }
            | Self::AttemptEnded { job, .. } => Some(job),
            _ => None,
        }
    }

    /// Returns a copy that names its author, if events of this kind have one.
    pub(crate) fn authored_by(&self, principal: &Principal) -> Option<Self> {
        let has_author = matches!(self, Self::DeploymentStarted { .. } | Self::JobDefined { .. });
        let mut event = has_author.then(|| self.clone())?;
        if let Self::DeploymentStarted { author, .. } | Self::JobDefined { author, .. } = &mut event
        {
            *author = Some(principal.clone());
        }
        Some(event)
    }

    /// Returns the service or job that the event is about.
    pub fn workload(&self) -> Option<Workload> {
        self.service()
            .cloned()
            .map(Workload::Service)
            .or_else(|| self.job().cloned().map(Workload::Job))
    }
}
