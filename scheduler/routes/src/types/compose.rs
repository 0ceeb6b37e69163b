//! A Compose file that a master translates.

use super::deployments::{Plan, Started};
use super::jobs::JobChange;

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
}

body! {
    /// A deployed project. One without services has neither a deployment nor a plan.
    pub struct Composed {
        pub group: String,
        pub secrets: Vec<String>,
        pub warnings: Vec<String>,
        #[serde(skip_serializing_if = "Vec::is_empty")]
        pub jobs: Vec<JobChange>,
        #[serde(flatten)]
        pub started: Option<Started>,
    }

    /// A dry run. Its `version` is that of the whole project, for `ifVersion`.
    pub struct ComposePlan {
        #[serde(flatten)]
        pub project: Composed,
        #[serde(flatten)]
        pub plan: Option<Plan>,
    }
}
