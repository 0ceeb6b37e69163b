//! Volumes that belong to no instance.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use statemachine::{Principal, Role};

use super::id::Path;
use super::needs::Needs;
use super::service::Instance;

/// The volumes of one former instance. Its service was removed, or the journal has no record of it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retained {
    /// The service that takes them up when it needs another instance.
    pub service: Path,
    pub owner: Option<Principal>,
    pub role: Role,
    /// The names of the volumes.
    pub volumes: Vec<Arc<str>>,
    /// The instance, without tasks.
    pub instance: Instance,
    /// Whether they were found on an agent. Such volumes keep the rest of their reservation.
    pub is_found: bool,
    /// Whether an operator requested their destruction.
    pub is_discarded: bool,
    /// Whether it is a group volume. `service` is then the group, and no service takes it up.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_group: bool,
}

/// Why a service cannot take up [`Retained`] volumes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Mismatch {
    #[error("they have another owner")]
    Owner,
    #[error("they belong to another role")]
    Role,
    #[error("the definition names none of them")]
    Names,
}

impl Retained {
    /// Returns whether the volumes wait for a service.
    pub fn is_for(&self, service: &Path) -> bool {
        self.service == *service && !self.is_discarded && !self.is_group
    }

    /// Returns why a service with these needs and this owner cannot take up the volumes.
    pub fn mismatch(&self, needs: &Needs, owner: Option<&Principal>) -> Option<Mismatch> {
        if self.owner.as_ref().is_some_and(|it| Some(it) != owner) {
            Some(Mismatch::Owner)
        } else if !needs.role.is_within(&self.role) {
            Some(Mismatch::Role)
        } else if !needs.volumes.iter().any(|it| self.volumes.contains(&it.name)) {
            Some(Mismatch::Names)
        } else {
            None
        }
    }
}
