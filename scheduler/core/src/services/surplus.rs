//! Chooses the instances to stop when a service has too many.

use std::collections::BTreeMap;

use super::survey::Member;
use crate::host::View;
use crate::model::{Operator, Spec};
use crate::placement::{field_value, groups_of};

/// Sorts instances into the order in which they are stopped: those that do not serve, then those that are out of
/// contact, then outdated ones, then those that unbalance the spread, then by index or age.
pub(super) fn sort_for_stopping(view: View<'_>, spec: &Spec, members: &mut [Member<'_>]) {
    members.sort_by_key(|it| (it.instance.launched_at, it.instance.id));
    if spec.stops_oldest_first {
        members.reverse();
    }
    members.sort_by_key(|it| (it.instance.index, it.instance.replica.map(|it| it.number)));
    let agent_of = |member: &Member<'_>| view.cluster.agents.get(&member.instance.agent);
    // Instances with data stop in the order of their numbers, because the application may rely on that.
    let has_data = spec.needs.is_stateful()
        || spec.has_homes()
        || members.iter().any(|member| member.instance.may_have_data());
    if !has_data && !crate::planted("ScaleDownStacks") {
        let groups = |member: &Member<'_>, depth: usize| {
            agent_of(member).map(|agent| groups_of(view, &spec.needs, agent)[..depth].to_vec())
        };
        interleave(members, |member| member.instance.agent);
        for depth in (1..=spec.needs.groupings().count()).rev() {
            interleave(members, |member| groups(member, depth));
        }
    }
    if let Some(grouping) =
        spec.needs.constraints.iter().find(|rule| matches!(rule.operator, Operator::GroupBy(_)))
    {
        interleave(members, |member| field_value(view, agent_of(member)?, &grouping.field));
    }
    members.reverse();
    // An adopted instance is known to be alive, while the others may have ended after the backup.
    let is_adopted = |it: &Member<'_>| it.instance.is_adopted && it.instance.index.is_none();
    members.sort_by_key(|it| {
        (it.is_healthy, it.is_serving, !it.is_unconfirmed, it.condition, is_adopted(it), it.is_new)
    });
}

/// Orders the first instance of every group before the second of any, and so on. Stopping from the end then evens the groups out.
fn interleave<K: Ord>(members: &mut [Member<'_>], group: impl Fn(&Member<'_>) -> K) {
    let (mut sizes, mut ranks) = (BTreeMap::<K, usize>::new(), BTreeMap::new());
    for member in &*members {
        let size = sizes.entry(group(member)).or_default();
        ranks.insert(member.instance.id, *size);
        *size += usize::from(member.is_serving);
    }
    members.sort_by_key(|member| ranks[&member.instance.id]);
}

/// Returns whether the choice must wait for agents that are about to reconnect or to count as absent. Until then, it
/// could keep a dead instance and stop a live one that is needed.
pub(super) fn awaits_contact(members: &[Member<'_>], desired: usize) -> bool {
    let confirmed = members.iter().filter(|it| it.is_serving && !it.is_unconfirmed).count();
    let is_awaited = |it: &Member<'_>| it.is_unconfirmed && it.instance.silence.is_none();
    confirmed < desired && members.iter().any(is_awaited)
}
