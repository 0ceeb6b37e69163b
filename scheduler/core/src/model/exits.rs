//! What a service retains of instances that exited, and what the state retains of a removed service.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use statemachine::TaskId;

use super::id::Uuid;
use super::service::Version;

/// The exits of one definition's instances since a deployment last reached the service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Exits {
    pub fingerprint: u64,
    /// The instances that exited with 0, and stay stopped.
    pub succeeded: u32,
    /// The instances that failed, and stay stopped.
    pub failed: u32,
    /// The failures after which an instance started again.
    pub retries: u32,
    /// The task that exited last.
    pub task: TaskId,
}

/// The definition of a removed service, which the rollback of its removal restores.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Archived {
    /// The deployment that removed it.
    pub deployment: Uuid,
    pub version: Arc<Version>,
}
