//! Computes quota consumption and updates quotas.

use std::collections::BTreeMap;

use super::State;
use crate::model::allocation::cursor::AgentCursor;
use crate::model::quota::{PassedLimit, Quota, counts, self_and_ancestors};
use crate::types::id::{AgentId, Role};
use crate::types::resources::Quantities;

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

    /// Returns the free resources of active agents that count against quota: not used, offered, reserved or revocable.
    pub(crate) fn free_for_quotas(&self) -> Quantities {
        let (mut sum, mut agents) = (Quantities::default(), AgentCursor::new(&self.agents));
        let is_special = |id: &AgentId| self.book.special.contains(id);
        // In a busy cluster, most agents have no free resources and need not be read.
        let some = self.book.free.iter().filter(|(id, free)| !free.is_empty() || is_special(id));
        for (id, free) in some {
            match agents.next(*id).filter(|(_, agent)| agent.is_active()) {
                Some((_, agent)) if is_special(id) => {
                    sum.add_all(&Quantities::of(agent.free().iter().filter(|it| counts(it))));
                }
                Some(_) => sum.add_all(free),
                None => {}
            }
        }
        sum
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

pub(crate) fn change(state: &mut State, quotas: &[(Role, Quota)]) {
    for (role, quota) in quotas {
        if quota.is_empty() {
            state.quotas.remove(role);
        } else {
            state.quotas.insert(role.clone(), quota.clone());
        }
    }
}
