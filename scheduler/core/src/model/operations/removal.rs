//! The removal of a project, or of some of its services and jobs.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::effect::Effect;
use crate::model::eviction::Workload;
use crate::model::id::{Path, Uuid};
use crate::model::job::JobName;

/// Removes services and jobs, and once they have stopped, deletes exactly the objects that it lists.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Removal {
    pub project: Path,
    /// They include those that were already being removed.
    pub services: BTreeSet<Path>,
    pub jobs: BTreeSet<JobName>,
    /// The seconds between the stop signal and SIGKILL, instead of those of the definitions.
    pub stop_timeout: Option<u32>,
    /// Whether a rollback can restore the services.
    pub archives: bool,
    pub deletions: Deletions,
    /// What it leaves as it is. Its admission moves them to the plan.
    pub kept: Vec<Effect>,
    /// Whether the services and jobs are removed, and only have to stop.
    pub is_stopping: bool,
}

/// What a removal deletes in its last step.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deletions {
    pub volumes: Vec<NamedVolume>,
    pub secrets: Vec<Arc<str>>,
    /// The repositories and tags of pushed images.
    pub images: Vec<(Arc<str>, Arc<str>)>,
    /// The names of the pulled images whose digests the project has recorded.
    pub digests: Vec<String>,
    /// Whether it deletes the project's records, host names and group.
    pub project: bool,
}

/// One volume. A later one with the same name has another id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamedVolume {
    /// Its service or group.
    pub owner: Path,
    pub id: Uuid,
    /// Its name in a plan.
    pub name: Arc<str>,
}

/// Why a removal keeps a volume.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Keeping {
    /// A service or job that stays mounts it.
    Mounted,
    /// Another volume has its name, so only its id identifies it.
    Namesake { id: Uuid, host: Arc<str> },
    /// It is external, stands for a path, or is not declared by the files.
    Undeclared,
    /// The request does not destroy volumes of its kind.
    Unrequested,
}

/// What a removal has looked for in vain.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Absence {
    StoppedServices,
    Services(Path),
    Project(Path),
}

impl fmt::Display for Absence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::StoppedServices => f.write_str("no service is stopped"),
            Self::Services(project) => write!(f, "{project} has no services to remove"),
            Self::Project(project) => write!(
                f,
                "warning: {project} has no service, job, volume, secret or image; check the name and the namespace"
            ),
        }
    }
}

impl Removal {
    /// Iterates over the services and jobs that it removes.
    pub fn workloads(&self) -> impl Iterator<Item = Workload> {
        let services = self.services.iter().cloned().map(Workload::Service);
        services.chain(self.jobs.iter().cloned().map(Workload::Job))
    }

    /// Returns whether it removes a service or job.
    pub fn removes(&self, workload: &Workload) -> bool {
        match workload {
            Workload::Service(id) => self.services.contains(id),
            Workload::Job(name) => self.jobs.contains(name),
        }
    }
}

impl Keeping {
    /// Describes a kept volume, with the command that destroys it.
    pub(super) fn describe(&self, volume: &str) -> String {
        let (group, name) = volume.rsplit_once('/').unwrap_or(("", volume));
        // Only the volume of an instance has an index. It belongs to a service.
        let has_index = name.contains('#');
        match self {
            Self::Undeclared if has_index => format!(
                "the volume '{name}' of {group} is kept; `mesolith service wipe {group} --retained` destroys it"
            ),
            Self::Unrequested if has_index => {
                format!("the volume '{name}' of {group} is kept; `down -v` destroys it")
            }
            Self::Mounted => {
                format!("the volume '{name}' is kept, because another service or job mounts it")
            }
            Self::Namesake { id, host } => format!(
                "the volume '{name}' on {host} is kept, because another has that name; \
                 `mesolith service wipe {group} {id}` destroys it"
            ),
            Self::Undeclared => format!(
                "the volume '{name}' is kept; `mesolith service wipe {group} {name}` destroys it"
            ),
            Self::Unrequested => format!("the volume '{name}' is kept; `down -v` destroys it"),
        }
    }
}
