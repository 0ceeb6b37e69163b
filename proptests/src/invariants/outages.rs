//! A problem belongs to at most one outage of a webhook, and that lasts as long as its conditions.

use platform_state::conditions::Code;
use platform_state::webhooks::{Event as Webhooks, Member};
use scheduler_core::{Event, State};

use super::{Violation, require};

/// Checks an event against the state before it.
pub(super) fn event(state: &State, event: &Event) -> Result<(), Violation> {
    let Event::Platform(platform_state::Event::Webhooks(event)) = event else { return Ok(()) };
    let open = &state.platform.conditions.open;
    let outages = |name: &str| state.platform.webhooks.webhooks[name].outages.clone();
    let is_new = |name: &str, member: &Member| {
        outages(name).values().all(|outage| !outage.members.contains_key(&member.key))
    };
    // The former agent of a host that has returned stays unreachable.
    let is_over = |key: &str| {
        open.get(key).is_none_or(|it| *it.problem.code == *Code::AGENT_UNREACHABLE.name)
    };
    let is_right = match event {
        Webhooks::OutageBegan { webhook, members, .. } => {
            members.iter().all(|member| is_new(webhook, member))
                && members.iter().any(|member| open.contains_key(&member.key))
        }
        Webhooks::OutageChanged { webhook, joined, left, .. } => {
            joined.iter().all(|member| is_new(webhook, member))
                && left.iter().all(|key| is_over(key))
        }
        Webhooks::OutageEnded { webhook, number } => {
            outages(webhook)[number].members.keys().all(|key| is_over(key))
        }
        _ => true,
    };
    require(is_right, "an outage follows its conditions", || format!("{event:?} with {open:?}"))
}

/// Describes an outage that is wrongly open or missing, once the conditions match a cluster without faults.
pub(super) fn mismatch(state: &State, cluster: &statemachine::State) -> Option<String> {
    let open = &state.platform.conditions.open;
    let is_lost = |host: &str| {
        let mut agents = cluster.agents.values().filter(|it| *it.description.hostname == *host);
        agents.all(|it| {
            it.unreachable_since.is_some()
                && it.drain.is_none()
                && !cluster.is_in_maintenance(it.id)
        })
    };
    let webhooks = state.platform.webhooks.webhooks.values();
    webhooks.filter(|it| it.subscription.selects_outages()).find_map(|webhook| {
        let keys = || webhook.outages.values().flat_map(|outage| outage.members.keys());
        let outdated = keys().find(|key| !open.contains_key(*key));
        let missing = open.iter().find(|(key, it)| {
            *it.problem.code == *Code::AGENT_UNREACHABLE.name
                && is_lost(&it.problem.object)
                && !keys().any(|known| known == *key)
        });
        let outdated = outdated.map(|key| format!("the outage of {key} has not ended"));
        outdated.or_else(|| missing.map(|(key, _)| format!("{key} is in no outage")))
    })
}
