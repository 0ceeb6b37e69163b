//! What a deployment or a release does to services, jobs and data, and the wording of that in its plan.

use std::fmt;
use std::sync::Arc;

use super::id::Path;
use super::job::JobName;
use super::spec::Scale;

/// One consequence of a change of definitions.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub enum Impact {
    Service(Path, Transition),
    JobRemoved(JobName),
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
    /// The project is closed to the others of its namespace, or opened.
    Isolation(Path, bool),
    /// The project's volumes are backed up before anything changes.
    Snapshot,
    /// All services of the project stop while its volumes are restored.
    ProjectOffline(Path),
    /// The volume returns to a snapshot.
    DataReplaced(Arc<str>),
    /// The release waits for this running step.
    StepAwaited(Path),
    StepInterrupted(Path),
    /// This earlier release does not finish.
    ReleaseSuperseded(u64),
    /// The project loses its last workload.
    ReleasesDeleted(Path),
}

/// What happens to the instances of a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
pub enum Transition {
    Created,
    /// It was stopped, or its instances have exited.
    Started,
    /// It is a step, such as a migration.
    Run,
    Scaled(Scale),
    /// It gets another definition, and no instance stops or starts.
    Redefined,
    /// Each instance stops once its replacement is healthy.
    Rolling,
    /// Some instances at a time stop before their replacements start.
    Reduced,
    /// All instances stop before their replacements start.
    Offline(Fallback),
    Stopped,
    Removed,
}

/// What runs if the replacements of a service crash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
pub enum Fallback {
    EarlierVersion,
    /// Nothing, if they have changed the service's data.
    UnlessWritten,
    Nothing,
}

/// Which value a secret gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
pub enum Value {
    First,
    New,
    Earlier,
}

impl Impact {
    /// Returns whether it interrupts work, or replaces data.
    pub fn is_disruptive(&self) -> bool {
        match self {
            Self::Service(_, transition) => matches!(
                transition,
                Transition::Reduced
                    | Transition::Offline(_)
                    | Transition::Stopped
                    | Transition::Removed
            ),
            Self::Secret { value, .. } => *value != Value::First,
            Self::Snapshot | Self::StepAwaited(_) | Self::ReleaseSuperseded(_) => false,
            Self::JobRemoved(_)
            | Self::Isolation(..)
            | Self::RunCancelled { .. }
            | Self::ProjectOffline(_)
            | Self::DataReplaced(_)
            | Self::StepInterrupted(_)
            | Self::ReleasesDeleted(_) => true,
        }
    }
}

impl fmt::Display for Impact {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Service(id, transition) => write!(f, "{id} {transition}"),
            Self::JobRemoved(job) => write!(f, "job {job} is removed"),
            Self::RunCancelled { job, run, has_started } => {
                let state = if *has_started { "running" } else { "waiting" };
                write!(f, "the {state} run {run} of job {job} is cancelled")
            }
            Self::Secret { name, value, restarts } => {
                let change = match value {
                    Value::First => "is created",
                    Value::New => "gets a new value",
                    Value::Earlier => "returns to an earlier value",
                };
                let ids: Vec<&str> = restarts.iter().map(Path::as_str).collect();
                let clause = if ids.is_empty() { "" } else { ", which restarts " };
                write!(f, "secret {name} {change}{clause}{}", ids.join(", "))
            }
            Self::Isolation(project, true) => {
                write!(f, "{project} is isolated from other projects")
            }
            Self::Isolation(project, false) => {
                write!(f, "{project} is isolated only if its namespace is")
            }
            Self::Snapshot => f.write_str("a snapshot of the volumes is taken first"),
            Self::ProjectOffline(project) => {
                write!(f, "all services of {project} go offline while its volumes are restored")
            }
            Self::DataReplaced(volume) => {
                write!(f, "volume {volume} returns to the snapshot, which replaces its newer data")
            }
            Self::StepAwaited(id) => write!(f, "the release waits for the running step {id}"),
            Self::StepInterrupted(id) => write!(f, "the running step {id} is interrupted"),
            Self::ReleaseSuperseded(number) => {
                write!(f, "the unfinished release {number} is superseded")
            }
            Self::ReleasesDeleted(project) => {
                write!(f, "all releases of {project} and its stored Compose files are deleted")
            }
        }
    }
}

impl fmt::Display for Transition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Created => "is created",
            Self::Started => "starts",
            Self::Run => "runs as a step",
            Self::Scaled(Scale::Count(count)) => return write!(f, "is scaled to {count}"),
            Self::Scaled(Scale::PerAgent) => "is scaled to one instance per agent",
            Self::Redefined => "changes without a restart",
            Self::Rolling => "gets a rolling update: its new instances start before the old ones stop",
            Self::Reduced => "runs with fewer instances during its update, because each stops before its replacement starts",
            Self::Offline(fallback) => {
                let outlook = match fallback {
                    Fallback::EarlierVersion => "if that crashes, the old version returns",
                    Fallback::UnlessWritten => {
                        "if that crashes after it has run on its data, it can stay down until a correction or a rollback"
                    }
                    Fallback::Nothing => "if that crashes, it stays down until a correction or a rollback",
                };
                return write!(f, "goes offline until its new version is ready; {outlook}");
            }
            Self::Stopped => "stops",
            Self::Removed => "stops, and is removed",
        })
    }
}
