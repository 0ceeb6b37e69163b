//! Quota: guarantees and limits for a role and its sub-roles. Offers and reservation changes never exceed a
//! limit. A role can exceed it only when an agent registers with existing tasks or reservations, or an operator
//! forces a lower limit.

mod headroom;
mod index;
mod set;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub use headroom::{Bound, Headroom};
pub(crate) use index::Index;
pub(crate) use set::rescind_quota_conflicts;
pub use set::{Before, QuotasUpdated, SetQuotas};

use crate::allocator::Holding;
use crate::id::Role;
use crate::resources::{Name, Quantities, Resource, Scalar};
use crate::state::State;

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

impl State {
    /// Returns the consumption of each role with a quota: the reservations in its subtree, used or not, plus the
    /// subtree's unreserved, non-revocable allocations.
    pub fn consumption(&self) -> BTreeMap<&str, Quantities> {
        let mut consumption: BTreeMap<&str, Quantities> =
            self.quotas.keys().map(|role| (&**role, Quantities::default())).collect();
        if consumption.is_empty() {
            return consumption;
        }
        let mut count = |role: &Role, quantities: &Quantities| {
            for above in self_and_ancestors(role) {
                if let Some(sum) = consumption.get_mut(above) {
                    sum.add_all(quantities);
                }
            }
        };
        for (role, reserved) in &self.book.reserved {
            count(role, reserved);
        }
        for (role, holding) in self.book.held.by_role() {
            count(role, &holding.counted());
        }
        consumption
    }
}

/// Returns the first limit that a change exceeds, or exceeds further.
pub(crate) fn exceeded_limit(before: &State, after: &State) -> Option<PassedLimit> {
    let then = before.consumption();
    after.consumption().into_iter().find_map(|(role, now)| {
        let quota = after.quotas.get(&Role::from(role))?;
        quota.limits.iter().find_map(|(name, limit)| {
            let consumed = now.get(name);
            let grows = then.get(role).is_none_or(|then| then.get(name) < consumed);
            (consumed > *limit && grows).then(|| PassedLimit {
                role: role.into(),
                name: name.clone(),
                limit: *limit,
                consumed,
            })
        })
    })
}

impl Holding {
    /// Returns the part that counts against the role's quota.
    pub(crate) fn counted(&self) -> Quantities {
        let mut counted = self.quantities.clone();
        counted.remove_all(&self.uncounted);
        counted
    }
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
