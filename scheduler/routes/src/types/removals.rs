//! The request that removes a Compose project, or some of its services.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What to remove of a project. Services and jobs are named without the project.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct RemoveProject {
    /// Only these services and jobs, unless there are none.
    pub services: Vec<String>,
    pub scope: RemovalScope,
    /// Without it, the project has no orphans, and all its named volumes are its own.
    pub declared: Option<Declared>,
    /// Whether it also removes the services and jobs that `declared` lacks.
    pub remove_orphans: bool,
    /// The volumes that it destroys, unless a remaining service or job mounts them.
    pub volumes: Option<RemovedVolumes>,
    /// The pushed images that it deletes, unless a remaining service or job uses them.
    pub images: Option<RemovedImages>,
    /// The project's name in its files, which starts the names of its builds. `images` needs it or `declared`.
    pub name: Option<String>,
    /// The seconds between the stop signal and SIGKILL, instead of those of the definitions.
    pub timeout: Option<u32>,
}

/// What the files of a project declare, by the names on the cluster.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct Declared {
    /// Its services and jobs.
    pub services: Vec<String>,
    /// Its named volumes that are not external.
    pub volumes: Vec<String>,
    /// Its builds without an `image` name, as `NAME:TAG`.
    pub builds: Vec<String>,
    /// Its other builds.
    pub named_builds: Vec<String>,
}

/// The kinds of objects that a removal selects.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum RemovalScope {
    StoppedServices,
    Services,
    /// Services and jobs.
    #[default]
    Workloads,
    /// Also orphans, every volume, secrets, images, host names and records.
    Everything,
}

/// The volumes that a removal destroys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum RemovedVolumes {
    Anonymous,
    /// Also the named ones, but neither external ones nor those of paths.
    Own,
}

/// The images that a removal deletes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum RemovedImages {
    /// The builds without an `image` name.
    Local,
    /// All builds, and the digests that pulls have recorded.
    All,
}
