//! The releases of a Compose project, and their sources.

use std::collections::BTreeMap;

use scheduler_admission::definition::{JobDefinition, ServiceDefinition};

use super::deployments::Plan;
use super::jobs::JobChange;

/// The definitions of a new release. Ids are absolute, or relative to the project's group.
#[derive(Clone, Debug, Default, serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct DefineRelease {
    pub services: Vec<ServiceDefinition>,
    /// The services to delete. Their volumes are retained.
    pub remove: Vec<String>,
    /// They are defined once the services are deployed.
    pub jobs: Vec<JobDefinition>,
    pub remove_jobs: Vec<String>,
    /// Whether to back up the project's volumes first.
    pub snapshot: bool,
    /// Whether to stop a running step, and to drop the releases that wait.
    pub interrupt: bool,
    /// The files and variables, as the CLI encodes them. They are stored encrypted.
    pub source: Option<String>,
    /// The value of each secret to store with the release, by name. A rejected release stores none.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub secrets: BTreeMap<String, SecretValue>,
    /// Closes the project to the others of its namespace, or opens it. Null changes nothing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub isolated: Option<bool>,
}

/// The value of a secret, in base64.
#[derive(Clone, serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
pub struct SecretValue(pub String);

impl std::fmt::Debug for SecretValue {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("SecretValue")
    }
}

/// What a rollback restores.
#[derive(
    Clone, Copy, Debug, Default, serde::Serialize, serde::Deserialize, schemars::JsonSchema,
)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct RollBackRelease {
    /// By default, the last release that succeeded before the latest.
    pub to: Option<u64>,
    pub with_data: bool,
    /// The release whose snapshot is restored, if several fit. It implies `withData`.
    pub snapshot_of: Option<u64>,
    /// Whether to stop a running step.
    pub interrupt: bool,
}

words! {
    /// A `found` release records definitions that were deployed by other means.
    ReleaseKind { Up = "up", Rollback = "rollback", Found = "found" }

    ReleaseState {
        Waiting = "waiting",
        Saving = "saving",
        Stopping = "stopping",
        Restoring = "restoring",
        Deploying = "deploying",
        Succeeded = "succeeded",
        Failed = "failed",
        Superseded = "superseded",
        Cancelled = "cancelled",
    }
}

body! {
    pub struct Releases {
        /// Newest first.
        pub releases: Vec<Release>,
    }

    #[expect(clippy::struct_excessive_bools, reason = "each is an independent fact")]
    pub struct Release {
        pub number: u64,
        pub kind: ReleaseKind,
        pub state: ReleaseState,
        /// Whether it is the release that succeeded last.
        pub current: bool,
        /// Whether the services that it named still have its definitions.
        pub in_place: bool,
        pub author: Option<String>,
        pub requested_at: String,
        pub ended_at: Option<String>,
        /// What it waits for, or why it has not succeeded.
        pub detail: Option<String>,
        pub deployment_id: Option<String>,
        /// The release that a rollback returns to.
        pub restores: Option<u64>,
        pub with_data: bool,
        pub snapshot_at: Option<String>,
        pub has_source: bool,
        pub services: Vec<ReleasedService>,
        pub jobs: Vec<String>,
    }

    /// One service of a release.
    pub struct ReleasedService {
        pub id: String,
        pub version: String,
        /// With its digest, once that is known.
        pub image: Option<String>,
        /// The number of its uploaded files.
        pub files: usize,
        /// The version of each stored secret.
        pub secrets: BTreeMap<String, String>,
        /// Its published ports, aliases and routed hosts.
        pub names: Vec<String>,
    }

    /// The release that a request has started, or the current one if no definition has changed.
    pub struct StartedRelease {
        /// Null after the rollback of a project without releases.
        pub release: Option<u64>,
        pub is_new: bool,
        /// Absent while the release waits, or if there is nothing to deploy.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub deployment_id: Option<String>,
        #[serde(skip_serializing_if = "Option::is_none")]
        pub version: Option<String>,
    }

    /// What a release would do.
    pub struct ReleasePlan {
        #[serde(flatten)]
        pub plan: Plan,
        pub jobs: Vec<JobChange>,
        pub restores: Option<u64>,
        /// The time of the data that it restores.
        pub snapshot_at: Option<String>,
        /// Identifies the plan, for `ifVersion`.
        pub version: String,
    }

    /// The Compose files of a release.
    pub struct StoredSource {
        pub release: u64,
        pub name: String,
        pub namespace: Option<String>,
        /// The main file comes first.
        pub files: Vec<SourceFile>,
        /// The names of the stored variables. No route returns their values.
        pub variables: Vec<String>,
        /// Whether values are hidden, because the principal may not change the project.
        pub redacted: bool,
        /// Whether the release honors every setting of the files that restricts or protects.
        pub strict: bool,
    }

    pub struct SourceFile {
        pub name: String,
        pub text: String,
    }
}
