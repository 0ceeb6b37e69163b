//! The namespace that a framework belongs to.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::types::id::Principal;
use crate::types::resources::Resource;
use crate::types::time::Time;

/// Starts the principals of namespaces. No client can authenticate as one.
pub const NAMESPACE_PREFIX: &str = "namespace:";

/// One namespace, from its creation to its removal. A later namespace of that name is another tenant.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Tenant {
    /// The namespace's name, which is also the only role of its frameworks.
    #[serde(rename = "n")]
    pub namespace: Arc<str>,
    /// When the namespace was created.
    #[serde(rename = "t")]
    pub created_at: Time,
}

impl Tenant {
    /// Returns the principal in the reservations and volumes of its frameworks, such as `namespace:shop@1700000000000`.
    /// Agents and backups store it, so it outlasts the journal.
    pub fn owner(&self) -> Principal {
        format!("{NAMESPACE_PREFIX}{}@{}", self.namespace, self.created_at.0).into()
    }

    /// Parses an [owner](Self::owner).
    pub fn of_owner(owner: &str) -> Option<Self> {
        let (namespace, created_at) = owner.strip_prefix(NAMESPACE_PREFIX)?.split_once('@')?;
        Some(Self { namespace: namespace.into(), created_at: Time(created_at.parse().ok()?) })
    }

    /// Returns the tenant whose framework has reserved a resource, or has created it as a volume.
    pub fn of_resource(resource: &Resource) -> Option<Self> {
        let owner = match resource.dynamic_reservation() {
            Some(reservation) => &reservation.principal,
            None => &resource.disk.as_ref()?.persistence.as_ref()?.principal,
        };
        Self::of_owner(owner.as_deref()?)
    }

    /// Returns whether its frameworks may be offered a resource. The namespace's services reserve in the same role.
    pub(crate) fn may_use(&self, resource: &Resource) -> bool {
        let is_converted =
            resource.dynamic_reservation().is_some() || resource.volume_id().is_some();
        !resource.revocable && (!is_converted || Self::of_resource(resource).as_ref() == Some(self))
    }
}
