//! Chooses the instances to stop when a service has too many.

use std::collections::BTreeMap;

use super::survey::Member;
use crate::host::View;
use crate::model::{Operator, Spec};
use crate::placement::field_value;

/// Sorts instances into the order in which they are stopped: those that do not serve, then those that are out of
/// contact, then outdated ones, then those that unbalance a `GROUP_BY` constraint, then by index or age.
pub(super) fn sort_for_stopping(view: View<'_>, spec: &Spec, members: &mut [Member<'_>]) {
    members.sort_by_key(|it| (it.instance.launched_at, it.instance.id));
    if spec.stops_oldest_first {
        members.reverse();
    }
    members.sort_by_key(|it| (it.instance.index, it.instance.replica.map(|it| it.number)));
    // The nth instance to keep in a group has rank n, so stopping the highest ranks evens the groups out.
    let mut constraints = spec.needs.constraints.iter();
    let grouping = constraints.find(|it| matches!(it.operator, Operator::GroupBy(_)));
    let mut sizes: BTreeMap<_, usize> = BTreeMap::new();
    let mut ranks = BTreeMap::new();
    for (age, member) in members.iter().enumerate() {
        let agent = view.cluster.agents.get(&member.instance.agent);
        let group = grouping.zip(agent).and_then(|(it, agent)| field_value(view, agent, &it.field));
        let size = sizes.entry(group).or_default();
        *size += usize::from(member.is_serving);
        ranks.insert(member.instance.id, std::cmp::Reverse((*size, age)));
    }
    // An adopted instance is known to be alive, while the others may have ended after the backup.
    let is_adopted = |it: &Member<'_>| it.instance.is_adopted && it.instance.index.is_none();
    members.sort_by_key(|it| {
        (
            it.is_healthy,
            it.is_serving,
            !it.is_unconfirmed,
            it.condition,
            is_adopted(it),
            it.is_new,
            ranks[&it.instance.id],
        )
    });
}

/// Returns whether the choice must wait for agents that are about to reconnect or to count as absent. Until then, it
/// could keep a dead instance and stop a live one that is needed.
pub(super) fn awaits_contact(view: View<'_>, members: &[Member<'_>], desired: usize) -> bool {
    let confirmed = members.iter().filter(|it| it.is_serving && !it.is_unconfirmed).count();
    let is_awaited = |it: &Member<'_>| it.is_unconfirmed && it.instance.silence.is_none();
    view.has_workloads_level() && confirmed < desired && members.iter().any(is_awaited)
}
