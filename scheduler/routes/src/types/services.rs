//! Services and their instances.

use scheduler_admission::definition::ServiceDefinition;
use scheduler_core::template::Template;
use serde_json::Value;

use super::deployments::{Deployment, FieldChange};

words! {
    /// Whether an instance is one task or a task group.
    ServiceKind { App = "app", Pod = "pod" }

    ServiceState {
        Healthy = "healthy",
        Degraded = "degraded",
        Down = "down",
        Failed = "failed",
        Suspended = "suspended",
        Deploying = "deploying",
        Canary = "canary",
        Removing = "removing",
        Completed = "completed",
    }

    InstanceState {
        Staging = "staging",
        Starting = "starting",
        Serving = "serving",
        Unhealthy = "unhealthy",
        Withdrawn = "withdrawn",
        Stopping = "stopping",
        Stopped = "stopped",
        Disconnected = "disconnected",
        Unreachable = "unreachable",
    }
}

/// Services that are created or replaced in one deployment.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DefineServices {
    pub services: Vec<ServiceDefinition>,
}

/// Changes to the services of a group that are deployed together. Ids are absolute, or relative to the group.
#[derive(Clone, Debug, Default, serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct DefineGroup {
    /// The services to create or replace.
    pub services: Vec<ServiceDefinition>,
    /// The services to delete.
    pub remove: Vec<String>,
}

/// An action on the containers of some services of a group.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ControlGroup {
    /// Absolute ids, or relative to the group.
    pub services: Vec<String>,
    pub action: ControlAction,
    /// The name or number of the signal for `kill`; by default SIGKILL, which also stops the services.
    pub signal: Option<String>,
    /// The seconds between the stop signal and SIGKILL for `stop`; by default those of each container.
    pub timeout: Option<u32>,
}

/// What happens to containers. `start` includes the stopped prerequisites of its services.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "camelCase")]
pub enum ControlAction {
    Stop,
    Start,
    Restart,
    Kill,
}

/// The new number of instances.
#[derive(Clone, Copy, Debug, serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ScaleService {
    pub instances: u32,
}

/// The version to return to.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RollBackService {
    /// It includes the number of instances. Without it, the running deployment is undone, or else the previous
    /// definition that was deployed returns with the current number.
    pub version: Option<String>,
}

/// The framework of a stopped Marathon.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AdoptFramework {
    pub framework_id: String,
}

body! {
    pub struct Services {
        pub services: Vec<ServiceSummary>,
        /// With the parameter `details`: everything about each of them.
        #[serde(skip_serializing_if = "Vec::is_empty")]
        pub details: Vec<Service>,
    }

    /// A service with its progress.
    #[expect(clippy::struct_excessive_bools, reason = "independent keys of the response")]
    pub struct ServiceSummary {
        pub id: String,
        pub kind: ServiceKind,
        pub state: ServiceState,
        pub per_agent: bool,
        /// Whether it has persistent volumes.
        pub stateful: bool,
        /// The hosts whose agents have yet to keep one of its containers, and would delete its anonymous volumes.
        pub unkept_hosts: Vec<String>,
        pub desired: usize,
        /// The instances that are ready, and whose agent is in contact.
        pub serving: usize,
        /// The healthy instances of the current definition.
        pub updated: usize,
        /// The instances that exited with 0, and stay stopped. `desired` includes them.
        pub completed: usize,
        /// Whether it runs once in each deployment.
        pub step: bool,
        /// Whether its deployment has not reached it yet.
        pub queued: bool,
        /// The latest task whose exit its restart policy has counted.
        pub last_exit: Option<String>,
        pub staged: usize,
        pub running: usize,
        pub unhealthy: usize,
        pub stopping: usize,
        /// The instances that wait for an agent or for the launch delay.
        pub waiting: usize,
        /// The instances that delay a drain until they are replaced.
        pub evacuating: usize,
        /// What it waits for, or else why its latest update failed. In a list, only the first 100 waiting services have a detailed reason.
        pub reason: Option<String>,
        /// The kind of `reason`, such as `placement`. Clients must accept unknown codes.
        pub reason_code: Option<String>,
        /// Why its latest update failed, until the next change.
        pub update_failure: Option<String>,
        /// The deployment that locks it.
        pub deployment: Option<String>,
        pub version: String,
        pub role: String,
        pub priority: i32,
        pub image: Option<String>,
        pub last_failure: Option<Failure>,
    }

    /// A task that terminated by itself, or was unhealthy.
    pub struct Failure {
        pub app_id: String,
        pub task_id: String,
        pub state: String,
        pub message: String,
        pub host: String,
        pub slave_id: String,
        pub timestamp: String,
        pub version: String,
    }

    /// What would happen to volumes with `failover` if their host failed now.
    pub struct FailoverOutlook {
        /// The index of the stateful instance that has them.
        pub index: Option<u32>,
        pub host: Option<String>,
        /// The host that would restore them. Like the next two fields, it is null if `blocked` is set.
        pub successor: Option<String>,
        /// The time of the backup that it would restore.
        pub saved_at: Option<String>,
        /// The period of writes that the backup lacks.
        pub loss_seconds: Option<u64>,
        /// Why they would not fail over.
        pub blocked: Option<String>,
    }

    /// Everything about a service.
    pub struct Service {
        #[serde(flatten)]
        pub summary: ServiceSummary,
        pub framework_id: Option<String>,
        /// Its stable address on the cluster network.
        pub address: Option<String>,
        pub template: Template,
        /// The current version as `PUT services` takes it.
        pub spec: ServiceDefinition,
        /// The current version as a Marathon app or pod.
        pub definition: Value,
        /// Whether it was defined with Marathon's document, which can have fields that `spec` lacks.
        pub has_document: bool,
        /// Whether the principal may change it.
        pub may_change: bool,
        pub instances: Vec<Instance>,
        /// Describes the uploaded edits that the volumes of its current tasks have not received.
        pub skipped_edits: Vec<String>,
        /// Whether any of those edits is more than a deletion.
        pub has_stale_files: Option<bool>,
        /// Describes the latest step of autoscaling, with its time and its measurement.
        pub last_scaling: Option<String>,
        /// For a service with `failover`, what would happen if a host failed now. A stateful service has one for each instance.
        pub failover: Vec<FailoverOutlook>,
        /// Newest first.
        pub versions: Vec<Version>,
        /// Newest first.
        pub deployments: Vec<Deployment>,
    }

    pub struct Instance {
        pub id: String,
        /// Numbers the instances of a stateful service from 0. It stays with the volumes.
        pub index: Option<u32>,
        /// Numbers the containers of a service that keeps them, from 1.
        pub replica: Option<u32>,
        /// Whether it was launched after the backup that the masters were restored from. Its version is then unknown.
        pub adopted: bool,
        pub state: InstanceState,
        pub stop_cause: Option<String>,
        pub agent_id: String,
        pub host: String,
        pub ports: Vec<u16>,
        pub version: String,
        pub outdated: bool,
        pub launched_at: String,
        pub tasks: Vec<InstanceTask>,
    }

    pub struct InstanceTask {
        pub id: String,
        pub name: String,
        /// Such as `TASK_RUNNING`.
        pub state: Option<String>,
        pub healthy: Option<bool>,
        /// Why its health check fails.
        pub cause: Option<String>,
    }

    pub struct Version {
        pub version: String,
        /// The principal that deployed it.
        pub author: Option<String>,
        /// Whether it is the latest one that was deployed completely.
        pub stable: bool,
        pub restarted: bool,
        /// The exact images, as `name@digest`.
        pub images: Vec<String>,
        /// The differences from the previous version.
        pub changes: Option<Vec<FieldChange>>,
    }

    /// The instances that were taken over.
    pub struct Adoption {
        pub services: Vec<AdoptedService>,
    }

    pub struct AdoptedService {
        pub id: String,
        pub running: usize,
        pub stopped: usize,
    }
}
