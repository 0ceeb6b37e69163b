//! A Compose file that a master translates, and the records of a project.

use std::collections::BTreeMap;

use super::jobs::JobChange;
use super::releases::{ReleasePlan, StartedRelease};

/// A self-contained Compose file.
#[derive(Debug, Default, serde::Deserialize, schemars::JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct ComposeFile {
    pub file: String,
    pub name: Option<String>,
    pub namespace: Option<String>,
    /// In the syntax of `.env`.
    pub variables: String,
    pub remove_orphans: bool,
    /// The release that `file` is an edit of. It provides the other variables, local files, secrets and builds.
    pub release: Option<u64>,
    /// Edits of that release's further Compose files, by name.
    pub other_files: BTreeMap<String, String>,
    /// Whether to back up the project's volumes first.
    pub snapshot: bool,
}

/// The records to set. Null deletes one, and the others stay.
#[derive(Clone, Debug, Default, serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ChangeProject {
    pub images: BTreeMap<String, Option<String>>,
    pub homes: BTreeMap<String, Option<HostPaths>>,
    /// Closes the project to the others of its namespace, or opens it. Null changes nothing.
    pub isolated: Option<bool>,
}

body! {
    /// What a Compose project retains apart from its workloads.
    pub struct ProjectRecords {
        /// The digest of each image's latest pull, by its name and tag.
        pub images: BTreeMap<String, String>,
        /// By the last segment of a removed service's id.
        pub homes: BTreeMap<String, HostPaths>,
        /// Whether it neither reaches other projects, nor they it, whatever its namespace's setting.
        pub isolated: bool,
    }

    /// The host paths that a service has written to.
    pub struct HostPaths {
        pub paths: Vec<String>,
        /// A hostname for each instance.
        pub hosts: Vec<String>,
    }

    /// What a master has translated a Compose file to.
    pub struct TranslatedProject {
        pub group: String,
        /// The names of the secrets that the request gives a value.
        pub secrets: Vec<String>,
        pub warnings: Vec<String>,
    }

    /// A deployed project. If nothing has changed, it has the deployment of its current release.
    pub struct Composed {
        #[serde(flatten)]
        pub project: TranslatedProject,
        #[serde(flatten)]
        pub started: StartedRelease,
        #[serde(skip_serializing_if = "Vec::is_empty")]
        pub jobs: Vec<JobChange>,
    }

    /// What the deployment of a Compose file would do.
    pub struct ComposePlan {
        #[serde(flatten)]
        pub project: TranslatedProject,
        #[serde(flatten)]
        pub plan: ReleasePlan,
    }
}
