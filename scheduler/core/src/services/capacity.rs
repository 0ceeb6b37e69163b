//! Decides which instances a service can do without.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use statemachine::{AgentId, TaskKey};

use super::survey::{Condition, Member};
use crate::model::{Scale, State, Uuid};

/// The healthy instances of a service, while some are chosen to stop.
#[derive(Clone, Copy, Debug)]
pub(super) struct Capacity {
    healthy: usize,
    minimum: usize,
}

impl Capacity {
    pub(super) fn new(members: &[Member<'_>], minimum: usize) -> Self {
        Self { healthy: members.iter().filter(|it| it.is_healthy).count(), minimum }
    }

    /// Returns whether the minimum holds without an instance. One that is out of contact adds nothing to the minimum,
    /// but may be all that serves.
    pub(super) fn can_spare(self, member: &Member<'_>) -> bool {
        if member.is_healthy {
            self.healthy > self.minimum
        } else {
            self.healthy >= self.minimum || !(member.is_serving || member.is_unconfirmed)
        }
    }

    pub(super) fn remove(&mut self, member: &Member<'_>) {
        self.healthy -= usize::from(member.is_healthy);
    }
}

/// Returns the unreachable instances that no healthy instance replaces yet. They are kept, in case they return.
pub(super) fn unreplaced(members: &[Member<'_>], desired: usize) -> BTreeSet<Uuid> {
    let is_unreachable = |it: &&Member<'_>| {
        matches!(it.condition, Condition::Unreachable(_)) && it.instance.stopping.is_none()
    };
    let mut unreachable: Vec<_> = members.iter().filter(is_unreachable).collect();
    unreachable.sort_by_key(|it| Reverse((it.is_unconfirmed, it.condition)));
    let missing = desired.saturating_sub(members.iter().filter(|it| it.is_healthy).count());
    if missing == 0 || crate::planted("ReturningInstanceKilled") {
        return BTreeSet::new();
    }
    // Any of those that were serving may be the only one to return.
    let kept = missing.max(unreachable.iter().filter(|it| it.is_unconfirmed).count());
    unreachable.iter().take(kept).map(|it| it.instance.id).collect()
}

/// Returns whether an agent has tasks other than per-agent instances, which may depend on those instances.
pub(crate) fn has_other_tasks(
    state: &State,
    cluster: &statemachine::State,
    agent: AgentId,
) -> bool {
    let is_per_agent = |key: &TaskKey| {
        let found = state.instance_of(&key.task).filter(|_| state.framework == Some(key.framework));
        found.is_some_and(|(service, _)| {
            service.target().is_some_and(|it| it.scale == Scale::PerAgent)
        })
    };
    let keys = cluster.agents.get(&agent).into_iter().flat_map(|it| &it.tasks);
    keys.filter_map(|it| cluster.tasks.get(it))
        .any(|it| !it.state.is_terminal() && !is_per_agent(&it.key))
}
