//! A naive reference implementation of quota headroom, compared with the incremental one.

use std::collections::BTreeMap;

use crate::model::quota::self_and_ancestors;
use crate::quota::{Headroom, counts};
use crate::types::resources::{Name, Quantities};
use crate::{Role, State};

const ROLES: [&str; 7] = ["a", "a/b", "a/b/x", "a/c", "d", "e", "f"];

const NAMES: [Name; 2] = [Name::Cpus, Name::Mem];

/// Returns the remaining allowance of each role for each resource; none if it is unbounded.
pub(super) fn allowances(headroom: &Headroom<'_>) -> Vec<Option<i64>> {
    let allowance = |role: &str, name: &Name| {
        headroom.allowance(headroom.account(role), name).map(|(allowance, _)| allowance.0)
    };
    ROLES.iter().flat_map(|role| NAMES.iter().map(|name| allowance(role, name))).collect()
}

/// Checks the incremental sums against the reference implementation.
pub(super) fn check(state: &State) {
    let reference = Reference { state, consumption: state.consumption() };
    let names = |role| NAMES.iter().map(move |name| (role, name));
    let expected: Vec<_> = ROLES
        .into_iter()
        .flat_map(names)
        .map(|(role, name)| reference.allowance(role, name))
        .collect();
    assert_eq!(allowances(&Headroom::new(state)), expected, "{:?}", state.quotas);
}

struct Reference<'a> {
    state: &'a State,
    consumption: BTreeMap<&'a str, Quantities>,
}

impl Reference<'_> {
    fn consumed(&self, role: &Role, name: &Name) -> i64 {
        self.consumption[&**role].get(name).0
    }

    fn has_quota(&self, role: &str) -> bool {
        self.state.quotas.contains_key(&Role::from(role))
    }

    /// Returns the roles with a quota whose nearest ancestor with a quota is `above`.
    fn closest(&self, above: Option<&Role>) -> Vec<&Role> {
        let roles = self.state.quotas.keys();
        let closest = |role: &&Role| {
            let next = self_and_ancestors(role).skip(1).find(|it| self.has_quota(it));
            next == above.map(|above| &**above)
        };
        roles.filter(closest).collect()
    }

    /// Returns the unmet guarantee of a role's subtree, treating those of `satisfied` and its ancestors as met.
    fn needs(&self, role: &Role, name: &Name, satisfied: Option<&str>) -> i64 {
        let is_satisfied = satisfied
            .is_some_and(|satisfied| self_and_ancestors(satisfied).any(|above| above == &**role));
        let guaranteed = self.state.quotas[role].guarantees.get(name).filter(|_| !is_satisfied);
        let own = guaranteed.map_or(0, |it| (it.0 - self.consumed(role, name)).max(0));
        let below = self.closest(Some(role)).into_iter();
        own.max(below.map(|below| self.needs(below, name, satisfied)).sum())
    }

    fn required(&self, name: &Name, satisfied: Option<&str>) -> i64 {
        self.closest(None).into_iter().map(|role| self.needs(role, name, satisfied)).sum()
    }

    fn available(&self, name: &Name) -> i64 {
        let active = self.state.agents.values().filter(|agent| agent.is_active());
        let free = active.flat_map(|agent| agent.free().iter().cloned().collect::<Vec<_>>());
        free.filter(|it| it.name == *name && counts(it)).map(|it| it.value.thousandths()).sum()
    }

    fn allowance(&self, role: &str, name: &Name) -> Option<i64> {
        let above = self_and_ancestors(role).map(Role::from).filter(|above| self.has_quota(above));
        let limits = above.filter_map(|above| {
            let limit = self.state.quotas[&above].limits.get(name)?;
            Some(limit.0 - self.consumed(&above, name))
        });
        let (all, others) = (self.required(name, None), self.required(name, Some(role)));
        let spare = (self.available(name) - all).max(0) + all - others;
        limits.chain((all > 0).then_some(spare)).min()
    }
}
