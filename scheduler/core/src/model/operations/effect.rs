//! The plan of an operation, and its wording.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use statemachine::Time;

use super::removal::{Absence, Keeping};
use super::retirement::HostData;
use super::transition::{Transition, Value};
use crate::model::eviction::Workload;
use crate::model::id::Path;
use crate::model::job::JobName;

/// Everything that an operation stops, and all data that it changes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    pub effects: Vec<Effect>,
}

/// One consequence of an operation. A volume is named as [`describe`](platform_state::backups::Volume::describe) does.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Effect {
    /// The service gets another definition.
    Service(Path, Transition),
    RunCancelled {
        job: JobName,
        run: u64,
        has_started: bool,
    },
    /// The services in `restarts` get new instances for the value.
    Secret {
        name: Arc<str>,
        value: Value,
        restarts: Vec<Path>,
    },
    /// The project is closed to the others of its namespace.
    Isolated(Path),
    Opened(Path),
    /// The project's volumes are backed up before anything changes.
    Snapshot,
    /// All services of the project stop while its volumes are restored.
    ProjectOffline(Path),
    /// The release waits for this running step.
    StepAwaited(Path),
    StepInterrupted(Path),
    /// This earlier release does not finish.
    ReleaseSuperseded(u64),
    /// The service has no instance until the agent returns.
    Offline(Path),
    /// The service has fewer instances until the agent returns.
    Reduced(Path),
    /// Instances of the service stop before their replacements start.
    Restarted(Path),
    /// Instances of the service stop once their replacements are healthy.
    Replaced(Path),
    /// The instance of a per-agent service stops after all other tasks.
    StoppedLast(Path),
    /// The running tasks of the job may finish.
    JobAwaited(JobName),
    /// The running tasks of the job are killed unless they finish within the maximum grace period.
    JobInterrupted(JobName),
    /// The tasks of other frameworks are killed.
    TasksKilled,
    /// The tasks of this framework of a namespace are killed only with its consent.
    FrameworkAsked {
        id: Arc<str>,
        namespace: Arc<str>,
    },
    VolumeMoved(Arc<str>),
    /// The volume stays on an agent that runs nothing.
    VolumeLeft(Arc<str>),
    VolumeDestroyed(Arc<str>),
    /// The moves leave so many members on a host that its loss costs their set the majority. `set` is the set's first service.
    MembersColocated {
        set: Path,
        host: Arc<str>,
        count: usize,
        size: usize,
    },
    /// The data of a destroyed volume stays on its host as the kept copy with this id.
    CopyKept {
        volume: Arc<str>,
        copy: Arc<str>,
    },
    VolumeKept {
        volume: Arc<str>,
        cause: Keeping,
    },
    /// The service or job stops, and its definition is deleted.
    Removed(Workload),
    /// The service or job stays, because the files lack it.
    OrphanKept(Workload),
    /// The project loses its releases, with their stored files.
    ReleasesDeleted,
    SecretDeleted(Arc<str>),
    ImageDeleted(Arc<str>),
    ImageKept {
        image: Arc<str>,
        user: Workload,
    },
    /// The project loses the digests that its pulls have recorded.
    DigestsDeleted,
    ProjectDeleted(Path),
    NothingFound(Absence),
    /// The service stops while the data of its volumes is swapped.
    Interrupted(Path),
    /// The tasks on this volume of a namespace's framework are killed.
    VolumeTasksKilled(Arc<str>),
    /// The volume gets its data from this time.
    VolumeReplaced {
        volume: Arc<str>,
        at: Time,
    },
    /// A new volume gets the data that this one had at this time.
    VolumeCopied {
        volume: Arc<str>,
        at: Time,
    },
    /// A restore leaves out a volume. The text names it, and the cause.
    NotRestored(Arc<str>),
    /// The service is created in a copy of its project.
    Copied(Path),
    JobNotCopied(JobName),
    /// The agent is marked gone.
    AgentRemoved,
    /// The node is locked out, and its agents are marked gone.
    NodeRemoved,
    /// The node's master leaves the quorum, and the CA is rotated.
    MasterRemoved,
    /// Every task on the host is killed, without a replacement that starts first.
    AllTasksKilled,
    /// The host has the only copy of this data.
    DataLost(HostData),
    /// This many volumes get a new backup.
    VolumesSaved(usize),
    /// The journal, the keys and the pushed images get a new backup.
    ClusterSaved,
    /// No backup has the files at this path in the containers of a workload.
    Unsaved {
        workload: Workload,
        path: Arc<str>,
        cause: Arc<str>,
        is_at_risk: bool,
    },
}

impl Plan {
    /// Identifies the disruptive effects. The others can change between a dry run and its confirmation.
    pub fn digest(&self) -> String {
        let disruptive: Vec<&Effect> = self.disruptive().collect();
        let bytes = rmp_serde::to_vec_named(&disruptive).unwrap_or_default();
        blake3::hash(&bytes).to_hex()[..16].to_owned()
    }

    /// Iterates over the effects that a client must confirm.
    pub fn disruptive(&self) -> impl Iterator<Item = &Effect> {
        self.effects.iter().filter(|effect| effect.is_disruptive())
    }

    /// Returns whether it has an effect. Members may gather on any host, because each move chooses its target when it starts.
    pub(crate) fn announces(&self, effect: &Effect) -> bool {
        self.effects.iter().any(|own| match (own, effect) {
            (Effect::MembersColocated { set, .. }, Effect::MembersColocated { set: other, .. }) => {
                set == other
            }
            _ => own == effect,
        })
    }
}

impl Effect {
    /// Returns whether it interrupts work, or moves or changes data.
    pub fn is_disruptive(&self) -> bool {
        if let Self::Service(_, transition) = self {
            return transition.is_disruptive();
        }
        !matches!(
            self,
            Self::Secret { value: Value::First, .. }
                | Self::Snapshot
                | Self::StepAwaited(_)
                | Self::ReleaseSuperseded(_)
                | Self::Replaced(_)
                | Self::StoppedLast(_)
                | Self::JobAwaited(_)
                | Self::FrameworkAsked { .. }
                | Self::VolumesSaved(_)
                | Self::ClusterSaved
                | Self::CopyKept { .. }
                | Self::VolumeKept { .. }
                | Self::OrphanKept(_)
                | Self::ImageKept { .. }
                | Self::NothingFound(_)
                | Self::VolumeCopied { .. }
                | Self::NotRestored(_)
                | Self::Copied(_)
                | Self::JobNotCopied(_)
                | Self::Unsaved { .. }
        )
    }

    /// Returns the service or job that it names.
    pub fn workload(&self) -> Option<Workload> {
        match self {
            Self::RunCancelled { job, .. } => Some(Workload::Job(job.clone())),
            Self::Service(id, _)
            | Self::StepAwaited(id)
            | Self::StepInterrupted(id)
            | Self::Offline(id)
            | Self::Reduced(id)
            | Self::Restarted(id)
            | Self::Interrupted(id)
            | Self::Copied(id)
            | Self::Replaced(id)
            | Self::MembersColocated { set: id, .. }
            | Self::StoppedLast(id) => Some(Workload::Service(id.clone())),
            Self::JobAwaited(name) | Self::JobInterrupted(name) | Self::JobNotCopied(name) => {
                Some(Workload::Job(name.clone()))
            }
            Self::Unsaved { workload, .. }
            | Self::Removed(workload)
            | Self::OrphanKept(workload)
            | Self::ImageKept { user: workload, .. } => Some(workload.clone()),
            Self::DataLost(data) => data.workload(),
            _ => None,
        }
    }

    /// Returns the secret or the pushed image that it names.
    pub fn stored(&self) -> Option<&str> {
        match self {
            Self::Secret { name, .. }
            | Self::SecretDeleted(name)
            | Self::ImageDeleted(name)
            | Self::ImageKept { image: name, .. } => Some(name),
            _ => None,
        }
    }

    /// Describes the object that it deletes for good.
    pub fn deleted(&self) -> Option<String> {
        Some(match self {
            Self::VolumeDestroyed(volume) => {
                format!("volume '{}'", volume.rsplit('/').next().unwrap_or_default())
            }
            Self::SecretDeleted(name) => format!("secret {name}"),
            Self::ImageDeleted(name) => format!("image {name}"),
            Self::ProjectDeleted(project) => format!("project {project}"),
            _ => return None,
        })
    }

    /// Returns the time of the data that it restores. Its text lacks that.
    pub fn restored_at(&self) -> Option<Time> {
        match self {
            Self::VolumeReplaced { at, .. } | Self::VolumeCopied { at, .. } => Some(*at),
            _ => None,
        }
    }

    /// Returns the volume that it names.
    pub fn volume(&self) -> Option<&str> {
        match self {
            Self::VolumeMoved(volume)
            | Self::VolumeLeft(volume)
            | Self::VolumeTasksKilled(volume)
            | Self::VolumeReplaced { volume, .. }
            | Self::VolumeCopied { volume, .. }
            | Self::CopyKept { volume, .. }
            | Self::VolumeKept { volume, .. }
            | Self::VolumeDestroyed(volume) => Some(volume),
            Self::DataLost(data) => data.volume(),
            _ => None,
        }
    }
}

impl fmt::Display for Effect {
    #[expect(clippy::too_many_lines, reason = "it has one arm for each effect")]
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Service(id, transition) => write!(f, "{id} {transition}"),
            Self::RunCancelled { job, run, has_started } => {
                let state = if *has_started { "running" } else { "waiting" };
                write!(f, "the {state} run {run} of job {job} is cancelled")
            }
            Self::Secret { name, value, restarts } => {
                write!(f, "secret {name} {}", value.describe(restarts))
            }
            Self::Isolated(project) => write!(f, "{project} is isolated from other projects"),
            Self::Opened(project) => write!(f, "{project} is isolated only if its namespace is"),
            Self::Snapshot => f.write_str("a snapshot of the volumes is taken first"),
            Self::ProjectOffline(project) => {
                write!(f, "all services of {project} go offline while its volumes are restored")
            }
            Self::StepAwaited(id) => write!(f, "the release waits for the running step {id}"),
            Self::StepInterrupted(id) => write!(f, "the running step {id} is interrupted"),
            Self::ReleaseSuperseded(it) => write!(f, "the unfinished release {it} is superseded"),
            Self::Offline(id) => write!(f, "{id} goes offline until the agent is reactivated"),
            Self::Reduced(id) => {
                write!(f, "{id} runs with fewer instances until the agent is reactivated")
            }
            Self::Restarted(id) => write!(f, "{id} stops, and then starts on another host"),
            Self::Replaced(id) => write!(f, "{id} starts on another host before it stops"),
            Self::StoppedLast(id) => {
                write!(f, "{id} stops its per-agent instance after all other tasks")
            }
            Self::JobAwaited(name) => write!(f, "job {name} may finish its running tasks"),
            Self::JobInterrupted(name) => {
                write!(f, "job {name} is interrupted unless it finishes within the grace period")
            }
            Self::TasksKilled => f.write_str("any tasks of Mesos frameworks are killed"),
            Self::FrameworkAsked { id, namespace } => {
                write!(f, "framework {id} of {namespace} is asked first, and can delay that")
            }
            Self::VolumeMoved(volume) => write!(f, "volume {volume} moves to another host"),
            Self::VolumeLeft(volume) => write!(f, "volume {volume} stays on the host"),
            Self::VolumeDestroyed(volume) => write!(f, "volume {volume} is destroyed"),
            Self::MembersColocated { set, host, count, size } => write!(
                f,
                "{count} of the {size} members of the set of {set} will be on {host}, whose loss then costs the majority; \
                 `mesolith agent drain --stop-services` leaves the member in place instead"
            ),
            Self::CopyKept { volume, copy } => {
                write!(f, "the data of {volume} is kept for seven days as the copy {copy:.8}")
            }
            Self::VolumeKept { volume, cause } => f.write_str(&cause.describe(volume)),
            Self::Removed(workload) => write!(f, "{workload} stops and is removed"),
            Self::OrphanKept(Workload::Service(id)) => {
                write!(f, "warning: the files lack {id}; --remove-orphans removes it")
            }
            Self::OrphanKept(Workload::Job(name)) => {
                write!(f, "warning: the files lack {name}; --remove-orphans removes it")
            }
            Self::ReleasesDeleted => {
                f.write_str("the project's stored Compose file and all its releases are deleted")
            }
            Self::SecretDeleted(name) => write!(f, "secret {name} is deleted"),
            Self::ImageDeleted(name) => write!(f, "image {name} is deleted"),
            Self::ImageKept { image, user } => {
                write!(f, "warning: the image {image} is kept, because {user} uses it")
            }
            Self::DigestsDeleted => f.write_str("the digests of the project's pulls are deleted"),
            Self::ProjectDeleted(project) => {
                write!(f, "project {project} is deleted, with its records and host names")
            }
            Self::NothingFound(absence) => absence.fmt(f),
            Self::Interrupted(id) => write!(f, "{id} stops while its data is swapped"),
            Self::VolumeTasksKilled(volume) => write!(f, "any task on volume {volume} is killed"),
            Self::VolumeReplaced { volume, .. } => {
                write!(f, "volume {volume} is replaced by its earlier data")
            }
            Self::VolumeCopied { volume, .. } => write!(f, "the copy gets the backup of {volume}"),
            Self::NotRestored(cause) => write!(f, "warning: {cause}, so it is not restored"),
            Self::Copied(id) => write!(f, "{id} is created, without routes or published ports"),
            Self::JobNotCopied(name) => write!(f, "the job {name} is not copied"),
            Self::AgentRemoved => f.write_str("the agent is removed permanently"),
            Self::NodeRemoved => f.write_str("the node is locked out permanently"),
            Self::MasterRemoved => f.write_str(
                "its master leaves the quorum, the CA is rotated, and all join tokens are revoked",
            ),
            Self::AllTasksKilled => f.write_str("the host's tasks are killed"),
            Self::DataLost(data) => write!(f, "the cluster loses {data} on this host"),
            Self::VolumesSaved(count) => write!(f, "{count} volume(s) get a new backup"),
            Self::ClusterSaved => f.write_str("the cluster's state gets a new backup"),
            Self::Unsaved { workload: Workload::Service(id), path, cause, .. } => {
                write!(f, "{id}: {path} is not saved: {cause}")
            }
            Self::Unsaved { workload, path, cause, .. } => {
                write!(f, "{workload}: {path} is not saved: {cause}")
            }
        }
    }
}
