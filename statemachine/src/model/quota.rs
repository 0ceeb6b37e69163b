//! Quota: guarantees and limits for a role and its sub-roles.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::types::id::Role;
use crate::types::resources::{Name, Resource, Scalar};

/// Scalar quantities by resource name.
pub type Amounts = BTreeMap<Name, Scalar>;

/// A role's guarantees and limits, which include its descendants.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quota {
    /// The quantities held back for the role until it has them. Other resources are not guaranteed.
    #[serde(rename = "g", default, skip_serializing_if = "BTreeMap::is_empty")]
    pub guarantees: Amounts,
    /// The maximum quantities. Other resources are unlimited, and 0 allows none.
    #[serde(rename = "l", default, skip_serializing_if = "BTreeMap::is_empty")]
    pub limits: Amounts,
}

impl Quota {
    /// Returns whether there are no guarantees or limits.
    pub fn is_empty(&self) -> bool {
        self.guarantees.is_empty() && self.limits.is_empty()
    }
}

/// Returns whether an allocation of the resource counts against the allocation role's quota. Reservations count against
/// their own role instead, and revocable resources do not count.
pub fn counts(resource: &Resource) -> bool {
    resource.reservations.is_empty() && !resource.revocable
}

/// Returns a role and its ancestors, innermost first.
pub(crate) fn self_and_ancestors(role: &str) -> impl Iterator<Item = &str> {
    let ancestors = role.rmatch_indices('/').map(|(end, _)| role.get(..end).unwrap_or(role));
    std::iter::once(role).chain(ancestors)
}

/// A quota limit that an operation would exceed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("role '{role}' would have {name}:{consumed} and its quota allows {name}:{limit} at most")]
pub struct PassedLimit {
    /// The role.
    pub role: Role,
    /// The resource.
    pub name: Name,
    /// The limit.
    pub limit: Scalar,
    /// The resulting consumption.
    pub consumed: Scalar,
}
