//! When the instances of a service start, and what follows their exit.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::autoscale::Autoscale;
use super::failover::Failover;
use super::members::Members;
use super::units::{Seconds, is_default};

/// The start order and the restart policy of a service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct Lifecycle {
    #[serde(skip_serializing_if = "is_default")]
    pub restart: Restart,
    /// With `onFailure`, the number of restarts per instance until the next deployment; unlimited by default.
    #[serde(skip_serializing_if = "is_default")]
    pub retries: Option<u32>,
    /// Runs once in each of its deployments other than a rollback. The deployment fails unless it exits with 0.
    #[serde(skip_serializing_if = "is_default")]
    pub step: bool,
    /// What a deployment waits for before it changes this service. Unlike dependencies, they delay no other service.
    #[serde(skip_serializing_if = "is_default")]
    pub waits_for: Vec<Prerequisite>,
    /// Replaces the update policy during a rollback to this version.
    #[serde(skip_serializing_if = "is_default")]
    pub rollback: Option<Pace>,
    /// How long each instance of an update must stay ready. With it, a crash fails the update. The default is 5 for a
    /// Compose service, and otherwise none.
    #[serde(skip_serializing_if = "is_default")]
    pub monitor: Option<Seconds>,
    /// Restarts an instance in its container, and keeps its anonymous volumes through updates. It lasts until the service is removed.
    #[serde(skip_serializing_if = "is_default")]
    pub keeps_containers: bool,
    /// The paths at or below which anonymous volumes are deleted with their container, and never count as data.
    #[serde(skip_serializing_if = "is_default")]
    pub scratch: Vec<String>,
    /// Set if instances keep data on their hosts, and therefore never move. Those without a container start on these
    /// hostnames first, one per entry.
    #[serde(skip_serializing_if = "is_default")]
    pub homes: Option<Vec<String>>,
    /// Stops all instances, and keeps their containers.
    #[serde(skip_serializing_if = "is_default")]
    pub stopped: bool,
    /// With `stopped`, the seconds between the stop signal and SIGKILL; by default those of each container.
    #[serde(skip_serializing_if = "is_default")]
    pub stop_timeout: Option<u32>,
    /// Adapts the number of instances to their load. A deployment then keeps the current number.
    #[serde(skip_serializing_if = "is_default")]
    pub autoscale: Option<Autoscale>,
    /// Restores its volumes on another host when their own is lost. Adding or removing it replaces the instances.
    #[serde(skip_serializing_if = "is_default")]
    pub failover: Option<Failover>,
    /// Names or changes the member set of its instances. By default, sets are recognized by their volumes.
    #[serde(skip_serializing_if = "is_default")]
    pub members: Option<Box<Members>>,
}

/// A command that runs in a container after its start, or before its stop signal.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct Hook {
    /// A program and its arguments.
    pub command: Vec<String>,
    /// `USER[:GROUP]` in the container; by default that of its program.
    #[serde(skip_serializing_if = "is_default")]
    pub user: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    pub working_directory: Option<String>,
    /// In addition to the container's.
    #[serde(skip_serializing_if = "is_default")]
    pub environment: BTreeMap<String, String>,
}

/// The exits after which an instance starts again. One that loses its agent or is killed always does.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum Restart {
    #[default]
    Always,
    /// Unless its status was 0.
    OnFailure,
    Never,
}

/// Another service of the same group that goes first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Prerequisite {
    /// The last segment of its id.
    pub service: String,
    pub until: Milestone,
}

/// How far a [`Prerequisite`] must be.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum Milestone {
    /// One new instance runs.
    Started,
    /// All instances are new and healthy, or have exited with 0.
    Deployed,
}

/// How fast a rollback replaces instances.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct Pace {
    /// The number of instances that are replaced at a time, where 0 is all.
    pub batch: u32,
    /// Whether an instance stops before its successor starts.
    pub stops_first: bool,
    /// How long a new instance must be ready to count as healthy.
    pub minimum_ready: Seconds,
}

impl Pace {
    /// Returns the minimum number of healthy instances and the maximum number of instances.
    pub fn limits(self, count: usize, in_place: bool) -> (usize, usize) {
        let batch = if self.batch == 0 { count } else { count.min(self.batch as usize) };
        if in_place || self.stops_first { (count - batch, count) } else { (count, count + batch) }
    }
}
