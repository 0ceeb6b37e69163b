//! The restore of volumes, in place or into a copy of their project.

use std::sync::Arc;

use platform_state::backups::Transfer;
use serde::{Deserialize, Serialize};

use crate::model::id::Path;
use crate::model::releases::Definition;

/// Replaces the data of volumes by backups, or by copies that their agent has kept.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restore {
    /// The service or group that the request has named. It fails if any service there still cannot start.
    pub path: Option<Path>,
    /// The volumes that it leaves as they are, each with the cause.
    pub skipped: Vec<Arc<str>>,
    pub stage: RestoreStage,
}

/// How far a restore has come.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RestoreStage {
    Planned(Vec<Transfer>),
    /// The transfers with these numbers are running.
    Started(Vec<u64>),
}

/// Starts isolated definitions as a new project, on the backups of another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProjectCopy {
    pub from: Path,
    pub to: Path,
    /// They are dropped once their release has them.
    pub services: Vec<Definition>,
    /// The restores of the original's volumes, which it redirects to those of the copy.
    pub restores: Vec<Transfer>,
    /// The volumes that it does not copy, each with the cause.
    pub skipped: Vec<Arc<str>>,
    pub stage: CopyStage,
}

/// How far a copy has come.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CopyStage {
    Starting,
    /// The users of its volumes are being defined without instances.
    Defining,
    /// Its volumes exist, and are empty.
    Provided,
    /// The transfers with these numbers fill them.
    Restoring(Vec<u64>),
    /// Its first release is running.
    Deploying,
}
