//! Deployments, and the plans of dry runs.

use serde_json::Value;

use super::operations::PlannedEffect;
use super::preemption::Victim;
use super::services::ServiceSummary;

words! {
    DeploymentState {
        Running = "running",
        Succeeded = "succeeded",
        Failed = "failed",
        Cancelled = "cancelled",
        RolledBack = "rolled-back",
        Superseded = "superseded",
    }

    /// What a deployment does to a service.
    ActionKind { Start = "start", Scale = "scale", Restart = "restart", Stop = "stop" }
}

body! {
    /// The deployment that a request started.
    pub struct Started {
        pub deployment_id: String,
        pub version: String,
    }

    pub struct Deployments {
        pub deployments: Vec<Deployment>,
    }

    /// A running or ended deployment.
    pub struct Deployment {
        pub id: String,
        pub version: String,
        /// The principal that requested it. An automatic rollback has none.
        pub author: Option<String>,
        pub state: DeploymentState,
        /// Why it failed.
        pub cause: Option<String>,
        /// The service that failed it.
        pub failed_service: Option<String>,
        /// The deployment that reversed or replaced it.
        pub successor: Option<String>,
        pub rollback_of: Option<String>,
        pub ended_at: Option<String>,
        pub current_step: usize,
        pub total_steps: usize,
        pub actions: Vec<Action>,
    }

    pub struct Action {
        pub service: String,
        pub action: ActionKind,
    }

    pub struct DeploymentProgress {
        #[serde(flatten)]
        pub deployment: Deployment,
        /// The services that the current step waits for.
        pub pending: Vec<ServiceSummary>,
        /// Once it has succeeded, what does not work although that is no failure.
        #[serde(default)]
        pub warnings: Vec<String>,
    }

    /// What a request would do to services.
    pub struct Plan {
        /// The deployment's steps, as Marathon lists them.
        pub steps: Vec<Value>,
        /// Whether the first launches fit now.
        pub fits: bool,
        pub services: Vec<PlannedService>,
        /// The paths of the unknown fields in a Marathon document.
        pub ignored_fields: Vec<String>,
        /// What stops, what goes offline, and which data is replaced.
        #[serde(skip_serializing_if = "Vec::is_empty")]
        pub effects: Vec<PlannedEffect>,
    }

    pub struct PlannedService {
        pub id: String,
        pub action: ActionKind,
        /// The current version, for `ifVersion`. A new service has none.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub version: Option<String>,
        pub changes: Vec<FieldChange>,
        pub destroys_volumes: bool,
        /// What is valid, but probably not intended.
        pub warnings: Vec<String>,
        pub desired: usize,
        /// The instances that it stops at once.
        pub stops: usize,
        /// The instances that it launches at once.
        pub launches: usize,
        /// Those of them that fit now.
        pub fitting: usize,
        pub evicts: Vec<Victim>,
        /// The permission that all eligible agents deny, with the flag that grants it.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub forbidden: Option<String>,
        /// Why the others do not fit.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub reason: Option<String>,
    }

    /// A difference between two versions, in the words of the format that defined both, or else of the typed API.
    pub struct FieldChange {
        pub path: String,
        pub from: Value,
        pub to: Value,
    }
}
