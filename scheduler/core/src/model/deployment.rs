//! Deployments, which move services to new versions in dependency order.

use std::sync::Arc;

use imbl::OrdSet;
use serde::{Deserialize, Serialize};
use statemachine::{Principal, Time};

use super::id::{Path, Uuid};
use super::service::Version;
use super::spec::Kind;

/// One change to a set of services. It locks them until it ends.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deployment {
    pub id: Uuid,
    /// The version that it deploys, which is also when it started.
    pub version: Time,
    /// The actions of one step run concurrently.
    pub steps: Arc<Vec<Vec<Action>>>,
    /// The number of steps that have started.
    pub started_steps: usize,
    /// The services that the current step still waits for.
    pub pending: OrdSet<Path>,
    /// The deployment that this one reverses.
    pub rollback_of: Option<Uuid>,
    /// Set once it has ended.
    pub outcome: Option<(Time, Outcome)>,
    /// The principal that requested it. An automatic rollback has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub author: Option<Principal>,
}

/// What a deployment does to one service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Action {
    pub service: Path,
    pub service_kind: Kind,
    pub kind: ActionKind,
    /// The version that a rollback restores. It is filled in when the deployment starts, and dropped when it ends.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous: Option<Arc<Version>>,
}

/// The kinds of [`Action`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ActionKind {
    Start,
    /// Changes the instance count, or settings that require no restart.
    Scale,
    Restart,
    Stop,
}

/// How a deployment ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    Succeeded,
    /// A service made no progress before its deadline.
    Failed {
        service: Path,
        cause: Arc<str>,
        /// The deployment that reverses it.
        rollback: Option<Uuid>,
    },
    /// An operator stopped it without undoing it.
    Cancelled,
    /// An operator reversed it with this deployment.
    RolledBack(Uuid),
    /// This forced deployment replaced it.
    Superseded(Uuid),
}

/// A deployment's progress with one service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rollout {
    pub deployment: Uuid,
    pub phase: Phase,
    /// The version that keeps running beside the canaries.
    pub previous: Option<Time>,
    /// Whether the update may proceed beyond its canaries.
    pub is_promoted: bool,
    /// The highest number of healthy new instances so far.
    pub healthy: usize,
    /// When that number last grew. The deadline counts from here.
    pub progress_at: Time,
}

/// The phases of a [`Rollout`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// An earlier step is running, or the service waits for a prerequisite.
    Queued,
    Active,
    Done,
}

impl Deployment {
    /// Iterates over the actions of all steps.
    pub fn actions(&self) -> impl Iterator<Item = &Action> {
        self.steps.iter().flatten()
    }
}
