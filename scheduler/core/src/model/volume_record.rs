//! The record of persistent volumes, whatever they belong to.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use statemachine::{Principal, Role};

use super::id::Path;
use super::needs::Needs;
use super::service::Instance;
use crate::template::{VolumeKind, is_default};

/// The volumes of one reservation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeRecord {
    /// The id of the service or group.
    pub service: Path,
    #[serde(rename = "owner")]
    pub principal: Option<Principal>,
    pub role: Role,
    /// The names of the volumes.
    pub volumes: Vec<Arc<str>>,
    /// The id, agent and labels of the reservation, as an instance without tasks.
    pub instance: Instance,
    /// Whether they were found on an agent. Such volumes keep the rest of their reservation.
    pub is_found: bool,
    /// Whether an operator requested their destruction.
    pub is_discarded: bool,
    #[serde(rename = "is_group", default, skip_serializing_if = "is_default")]
    pub owner: VolumeOwner,
    /// What a group volume stands for, from the definition that created it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub origin: Option<String>,
    /// What a group volume is for.
    #[serde(default, skip_serializing_if = "is_default")]
    pub kind: Option<VolumeKind>,
}

/// What volumes belong to. The stored form is whether that is a group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "bool", into = "bool")]
pub enum VolumeOwner {
    /// An instance of the service. Its record is derived from the instance, and never stored.
    Instance,
    /// The service, which takes them up when it needs another instance.
    #[default]
    Service,
    /// The group, whose services and jobs mount them by name.
    Group,
}

impl From<bool> for VolumeOwner {
    fn from(is_group: bool) -> Self {
        if is_group { Self::Group } else { Self::Service }
    }
}

impl From<VolumeOwner> for bool {
    fn from(owner: VolumeOwner) -> Self {
        owner == VolumeOwner::Group
    }
}

/// Why a service cannot take up retained volumes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Mismatch {
    #[error("they have another owner")]
    Owner,
    #[error("they belong to another role")]
    Role,
    #[error("the definition names none of them")]
    Names,
}

impl VolumeRecord {
    /// Describes the volumes of `needs` in the reservation of an instance.
    pub(crate) fn new(
        owner: VolumeOwner,
        service: &Path,
        principal: Option<&Principal>,
        needs: &Needs,
        instance: &Instance,
    ) -> Self {
        Self {
            service: service.clone(),
            principal: principal.cloned(),
            role: needs.role.clone(),
            volumes: needs.volumes.iter().map(|volume| volume.name.clone()).collect(),
            instance: Instance { tasks: Vec::new(), ready_at: None, ..instance.clone() },
            is_found: false,
            is_discarded: false,
            owner,
            origin: None,
            kind: None,
        }
    }

    /// Returns whether the volumes wait for a service.
    pub fn is_for(&self, service: &Path) -> bool {
        self.service == *service && !self.is_discarded && self.owner == VolumeOwner::Service
    }

    /// Returns why a service with these needs and this owner cannot take up the volumes.
    pub fn mismatch(&self, needs: &Needs, owner: Option<&Principal>) -> Option<Mismatch> {
        if self.principal.as_ref().is_some_and(|it| Some(it) != owner) {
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
