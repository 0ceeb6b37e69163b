//! What an operation waits for, and which volumes it has finished.

use std::fmt;
use std::sync::Arc;

use platform_state::backups::Phase;
use platform_state::conditions::Code;
use statemachine::TaskId;
use statemachine::maintenance::CONSENT_TIMEOUT_MS;

use crate::model::operations::Effect;
use crate::model::{JobName, Path, Workload};
use crate::waits;

const REMEDY: &str = "; add capacity, or end the wait with `mesolith agent drain --stop-services`";

/// One reason why an operation has not reached its next stage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Wait {
    /// The move or restore with this number, which is in this phase.
    Transfer { number: u64, volumes: Vec<String>, phase: &'static str },
    /// A service lacks instances, for this reason if it is not merely starting them.
    Recovery { service: Path, reason: Option<waits::Wait> },
    /// This many instances of a service keep running until they are replaced.
    Replacements { service: Path, count: usize, reason: Option<waits::Wait> },
    /// This many instances of a service have yet to stop.
    Instances { service: Path, count: usize },
    /// An instance of a service waits for its member set.
    Turn { service: Path, turn: waits::Turn },
    /// A removed service or job has not ended, for this reason if its tasks are not merely stopping.
    Removal { workload: Workload, reason: Option<waits::Wait> },
    /// This many tasks of a job are running.
    Job { name: JobName, count: usize },
    /// A namespace's framework has not accepted the inverse offer for a host. `task` is the first that the drain spares.
    Consent {
        framework: Arc<str>,
        namespace: Arc<str>,
        host: Arc<str>,
        task: TaskId,
        is_refused: bool,
    },
    /// This many tasks of other frameworks are being killed.
    Tasks(usize),
    /// The agent has not reported the end of tasks that no service, job or framework has any more.
    Remnants,
    /// A framework has not acknowledged the terminal update of a task.
    Acknowledgement { framework: Arc<str>, task: TaskId },
    /// The agent with this hostname is not connected.
    Agent(Arc<str>),
    /// The backup of a volume, with its [key](platform_state::backups::Volume::key) and its name.
    Backup { key: String, volume: String },
    /// The backup of the journal, the keys and the images.
    ClusterBackup,
    /// Other hosts lack this many layers of the pushed images on a host, or an unknown number.
    Images { host: Arc<str>, layers: Option<usize> },
    /// An agent has not reported what the container of this replica has outside its volumes.
    Inspection { service: Path, number: u32, is_late: bool },
    /// The container of this replica has files outside its volumes.
    Files { service: Path, number: u32 },
    /// A master leaves the quorum.
    Quorum,
}

/// A part of an operation that is complete. Volumes are named as in an [effect](Effect).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Done {
    Moved {
        volume: String,
        host: Arc<str>,
    },
    Deleted(Effect),
    Kept {
        volume: String,
        copy: Arc<str>,
    },
    Saved {
        volume: String,
    },
    ClusterSaved,
    /// A stopped container of this service stays on the host, because it has files.
    ContainerKept(Path),
}

impl Wait {
    /// Returns its kind.
    pub fn code(&self) -> Code {
        match self {
            Self::Transfer { .. } => Code::TRANSFER,
            Self::Recovery { reason, .. } | Self::Replacements { reason, .. } => {
                reason.as_ref().map_or(Code::STARTING, waits::Wait::code)
            }
            Self::Removal { reason, .. } => {
                reason.as_ref().map_or(Code::STOPPING, waits::Wait::code)
            }
            Self::Instances { .. } | Self::Tasks(_) | Self::Remnants => Code::STOPPING,
            Self::Turn { .. } => Code::MEMBER_SET,
            Self::Consent { .. } => Code::CONSENT,
            Self::Job { .. } => Code::RUNNING_JOB,
            Self::Acknowledgement { .. } => Code::ACKNOWLEDGEMENT,
            Self::Agent(_) => Code::AGENT_DISCONNECTED,
            Self::Backup { .. } | Self::ClusterBackup => Code::BACKUP,
            Self::Images { .. } => Code::IMAGE_COPIES,
            Self::Inspection { .. } | Self::Files { .. } => Code::CONTAINER_DATA,
            Self::Quorum => Code::QUORUM_CHANGE,
        }
    }

    /// Returns whether it can last until an operator acts, or a host returns.
    pub fn is_blocked(&self) -> bool {
        match self {
            Self::Removal { workload: Workload::Job(_), .. } | Self::Files { .. } => true,
            Self::Removal { reason, .. } | Self::Recovery { reason, .. } => reason.is_some(),
            Self::Transfer { phase, .. } => *phase == Phase::Waiting.name(),
            Self::Inspection { is_late, .. } => *is_late,
            _ => false,
        }
    }

    /// Returns the service or job that it names.
    pub fn workload(&self) -> Option<Workload> {
        match self {
            Self::Recovery { service, .. }
            | Self::Turn { service, .. }
            | Self::Replacements { service, .. }
            | Self::Inspection { service, .. }
            | Self::Files { service, .. }
            | Self::Instances { service, .. } => Some(Workload::Service(service.clone())),
            Self::Removal { workload, .. } => Some(workload.clone()),
            Self::Job { name, .. } => Some(Workload::Job(name.clone())),
            _ => None,
        }
    }
}

/// Formats the reason of a service as a suffix. The remaining launch delay would change the text at every read.
fn suffix(reason: Option<&waits::Wait>) -> String {
    match reason {
        None => String::new(),
        Some(waits::Wait::Backoff { .. }) => ": backing off after a failure".into(),
        Some(wait) => format!(": {wait}"),
    }
}

impl fmt::Display for Wait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Transfer { volumes, phase, .. } => write!(f, "{}: {phase}", volumes.join(", ")),
            Self::Recovery { service, reason } => {
                write!(f, "waiting for {service} to serve{}", suffix(reason.as_ref()))
            }
            Self::Replacements { service, count, reason } => write!(
                f,
                "{service}: waits for the replacements of {count} instance(s){}{}",
                suffix(reason.as_ref()),
                if matches!(reason, Some(waits::Wait::Placement(..))) { REMEDY } else { "" }
            ),
            Self::Turn { service, turn } => {
                write!(f, "{service}: {}", waits::Wait::Turn(turn.clone()))
            }
            Self::Instances { service, count } => {
                write!(f, "{service}: waits for {count} instance(s) to stop")
            }
            Self::Removal { workload, reason } => {
                write!(f, "waiting for the removal of {workload}{}", suffix(reason.as_ref()))
            }
            Self::Job { name, count } => {
                write!(f, "job {name}: waits for {count} task(s) to finish")
            }
            Self::Consent { framework, namespace, host, task, is_refused: true } => write!(
                f,
                "framework {framework} of {namespace} refuses to have its tasks on {host} stopped; to override that, \
                 run `mesolith task kill {task} --framework {framework}`, or drain with --max-grace-period"
            ),
            Self::Consent { framework, namespace, host, .. } => write!(
                f,
                "framework {framework} of {namespace} has not responded to the inverse offer for {host}; it has {} seconds",
                CONSENT_TIMEOUT_MS / 1000
            ),
            Self::Tasks(count) => {
                write!(f, "waits for {count} task(s) of Mesos frameworks to stop")
            }
            Self::Remnants => {
                f.write_str("waits for the agent to report the end of its last tasks")
            }
            Self::Acknowledgement { framework, task } => write!(
                f,
                "waits for framework {framework} to acknowledge the terminal update of task {task}"
            ),
            Self::Agent(host) => write!(f, "waits for agent {host} to reconnect"),
            Self::Backup { volume, .. } => write!(f, "{volume}: waits for its backup"),
            Self::ClusterBackup => f.write_str("waits for the cluster's backup"),
            Self::Images { host, layers } => {
                let rest = layers.map_or_default(|count| format!(": {count} layer(s) left"));
                write!(f, "waits until other hosts have the pushed images of {host}{rest}")
            }
            Self::Inspection { service, number, is_late: false } => {
                write!(f, "{service}: waits for the inspection of replica {number}")
            }
            Self::Inspection { service, number, .. } => write!(
                f,
                "{service}: its agent has not inspected replica {number}, which may have files outside its volumes; \
                 to lose those, repeat the command with --discard {service}"
            ),
            Self::Files { service, number } => write!(
                f,
                "{service}: replica {number} has files outside its volumes, of which the agent's log names one; \
                 move them into a volume, set `scratch` if its next container needs none of them, \
                 or lose them by repeating the command with --discard {service}"
            ),
            Self::Quorum => f.write_str("waits for its master to leave the quorum"),
        }
    }
}

impl fmt::Display for Done {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Moved { volume, host } => write!(f, "{volume} to {host}: done"),
            Self::Deleted(effect) => {
                write!(f, "deleted the {}", effect.deleted().unwrap_or_default())
            }
            Self::Kept { volume, copy } => write!(
                f,
                "{volume}: `mesolith backup restore-copy {copy:.8}` brings its data back, and `delete-copy` frees its space"
            ),
            Self::Saved { volume } => write!(f, "{volume}: saved"),
            Self::ClusterSaved => f.write_str("(cluster): saved"),
            Self::ContainerKept(service) => {
                write!(
                    f,
                    "warning: a stopped container of {service} has files, and is kept on the host"
                )
            }
        }
    }
}
