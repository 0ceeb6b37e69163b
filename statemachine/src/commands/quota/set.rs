//! Validates and applies quota updates.

use std::collections::{BTreeMap, BTreeSet};

use crate::allocator::headroom::Headroom;
use crate::commands::draft::{Decide, Draft, Reply};
use crate::events::cluster::QuotasUpdated;
use crate::events::offer::OffersRescinded;
use crate::model::offer::Offer;
use crate::model::quota::{Quota, counts, self_and_ancestors};
use crate::model::state::State;
use crate::model::state::quota::change;
use crate::types::id::{OfferId, Role};
use crate::types::rejection::Rejection;
use crate::types::resources::{Name, Quantities, Scalar};

/// `UPDATE_QUOTA`, after its values have been validated. It is applied atomically.
#[derive(Clone, Debug, PartialEq)]
pub struct SetQuotas {
    /// Roles and their quotas. An empty quota removes the role's quota.
    pub quotas: Vec<(Role, Quota)>,
    /// Whether limits may be below current consumption, and guarantees above the cluster's capacity.
    pub force: bool,
    /// The precondition on the roles' existing quotas.
    pub before: Before,
}

/// A precondition on a role's existing quota.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Before {
    /// The role may or may not have a quota.
    Any,
    /// The role must have no quota.
    None,
    /// The role must have a quota.
    Some,
}

impl Decide for SetQuotas {
    /// Validates in the order of Mesos: consumption, then the hierarchy, then the cluster's capacity, which yields a
    /// conflict.
    fn decide(&self, draft: &mut Draft<'_>) -> Result<Reply, Rejection> {
        self.check_before(draft.state())?;
        let mut next = draft.state().clone();
        change(&mut next, &self.quotas);
        let changed: Vec<_> = self.quotas.iter().map(|(role, _)| role).collect();
        if !self.force {
            check_consumption(&next, &changed)?;
        }
        check_hierarchy(&next)?;
        if !self.force {
            check_capacity(&next)?;
        }
        if next.quotas == draft.state().quotas {
            return Ok(Reply::Done);
        }
        draft.record(QuotasUpdated { quotas: self.quotas.clone() });
        rescind_quota_conflicts(draft);
        Ok(Reply::Done)
    }
}

/// Rescinds offers that conflict with quotas, after the quotas changed or consumption grew outside the allocator.
pub(crate) fn rescind_quota_conflicts(draft: &mut Draft<'_>) {
    if draft.state().quotas.is_empty() {
        return;
    }
    let offers = conflicting_offers(draft.state());
    if !offers.is_empty() {
        draft.record(OffersRescinded { offers });
    }
}

impl SetQuotas {
    fn check_before(&self, state: &State) -> Result<(), Rejection> {
        for (role, _) in &self.quotas {
            match (self.before, state.quotas.contains_key(role)) {
                (Before::None, true) => {
                    return Err(invalid(format!("role '{role}' already has a quota")));
                }
                (Before::Some, false) => {
                    return Err(invalid(format!("role '{role}' has no quota")));
                }
                _ => {}
            }
        }
        Ok(())
    }
}

fn invalid(text: String) -> Rejection {
    Rejection::Invalid(text.into())
}

/// Checks that no role's consumption exceeds its new limit. Offers are ignored, because they can be rescinded.
fn check_consumption(next: &State, changed: &[&Role]) -> Result<(), Rejection> {
    let consumption = next.consumption();
    for role in changed {
        let Some(quota) = next.quotas.get(*role) else { continue };
        let offers = next.offers.values().filter(|offer| offer.role.is_within(role));
        let offered = offers.flat_map(|offer| &offer.resources).filter(|it| counts(it));
        let offered = Quantities::of(offered);
        for (name, limit) in &quota.limits {
            let consumed = consumption.get(&***role).map_or(0, |consumed| consumed.get(name).0);
            let used = Scalar(consumed - offered.get(name).0);
            if used > *limit {
                return Err(invalid(format!(
                    "Invalid QuotaConfig for role '{role}': it consumes {name}:{used} already, which \
                     is more than the limit {name}:{limit}; use 'force' to override"
                )));
            }
        }
    }
    Ok(())
}

/// Checks that each limit is within those of the ancestors, and covers the guarantees of its subtree.
fn check_hierarchy(next: &State) -> Result<(), Rejection> {
    let unused = Headroom::empty(next);
    for (role, quota) in &next.quotas {
        for (name, limit) in &quota.limits {
            let guaranteed = Scalar(unused.needs(role, name));
            if guaranteed > *limit {
                return Err(invalid(format!(
                    "Invalid QuotaConfig for role '{role}': it and the roles below it are guaranteed \
                     {name}:{guaranteed}, which is more than its limit {name}:{limit}"
                )));
            }
            let bound = role.ancestors().find_map(|above| {
                let bound = next.quotas.get(&above)?.limits.get(name)?;
                (bound < limit).then_some((above, *bound))
            });
            if let Some((above, bound)) = bound {
                return Err(invalid(format!(
                    "Invalid QuotaConfig for role '{role}': its limit {name}:{limit} is more than the \
                     limit {name}:{bound} of role '{above}'"
                )));
            }
        }
    }
    Ok(())
}

/// Checks that the cluster's capacity covers all guarantees.
fn check_capacity(next: &State) -> Result<(), Rejection> {
    let unused = Headroom::empty(next);
    let names: BTreeSet<&Name> =
        next.quotas.values().flat_map(|quota| quota.guarantees.keys()).collect();
    let agents = next.agents.values().filter(|agent| agent.counts());
    let capacity = Quantities::of(agents.flat_map(|agent| &agent.total).filter(|it| !it.revocable));
    for name in names {
        let guaranteed = Scalar(unused.needed(name));
        let capacity = capacity.get(name);
        if guaranteed > capacity {
            let text = format!(
                "Invalid QuotaConfig: {name}:{guaranteed} would be guaranteed in total, but the cluster \
                 has {name}:{capacity}; add agents, or use 'force' to override"
            );
            return Err(Rejection::Conflict(text.into()));
        }
    }
    Ok(())
}

/// Returns the offers that keep a role above its limit, or prevent another role's guarantee from being met.
fn conflicting_offers(state: &State) -> Vec<OfferId> {
    let mut consumption = state.consumption();
    let headroom = Headroom::new(state);
    let shortfall = headroom.shortfall().map(|(name, lacks)| (name.clone(), lacks));
    let mut shortfall: BTreeMap<Name, Scalar> = shortfall.collect();
    let mut rescinded = Vec::new();
    for (id, offer) in &state.offers {
        let counted = Quantities::of(offer.resources.iter().filter(|it| counts(it)));
        if !conflicts(state, &consumption, &shortfall, offer, &counted) {
            continue;
        }
        rescinded.push(*id);
        for role in self_and_ancestors(&offer.role) {
            if let Some(consumed) = consumption.get_mut(role) {
                consumed.remove_all(&counted);
            }
        }
        for (name, lacks) in &mut shortfall {
            *lacks = Scalar(lacks.0 - counted.get(name).0);
        }
    }
    rescinded
}

fn conflicts(
    state: &State,
    consumption: &BTreeMap<&str, Quantities>,
    shortfall: &BTreeMap<Name, Scalar>,
    offer: &Offer,
    counted: &Quantities,
) -> bool {
    let accounts = || {
        self_and_ancestors(&offer.role)
            .filter_map(|role| Some((state.quotas.get(&Role::from(role))?, consumption.get(role)?)))
    };
    let holds = |name: &Name| counted.get(name) > Scalar(0);
    let exceeds = |(quota, consumed): (&Quota, &Quantities)| {
        quota.limits.iter().any(|(name, limit)| holds(name) && consumed.get(name) > *limit)
    };
    // An offer within the role's own guarantee does not conflict with another role's.
    let is_guaranteed = |name: &Name| {
        let mut guarantees = accounts().filter_map(|(quota, consumed)| {
            Some((quota.guarantees.get(name)?, consumed.get(name)))
        });
        guarantees.any(|(guarantee, consumed)| consumed <= *guarantee)
    };
    accounts().any(exceeds)
        || shortfall
            .iter()
            .any(|(name, lacks)| *lacks > Scalar(0) && holds(name) && !is_guaranteed(name))
}
