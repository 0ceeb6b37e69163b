//! Decides from the agents' reports whether the network's settings are in effect.

use network::links::Fault;
use network::model::Status;
use platform_state::network::{Settings, State};
use statemachine::AgentId;

use crate::service::master::Master;

/// Returns an agent's report, unless the agent is disconnected or does not respond.
pub(crate) fn status(master: &Master, agent: AgentId) -> Option<Status> {
    let responds = !master.feed.silent.borrow().contains(&agent);
    master.feed.report(agent, |all| &all.network).filter(|_| responds)
}

/// Returns for each host of an encrypted network whether its tunnel is encrypted, or `None` if that is unknown.
pub(crate) fn encryption(master: &Master, network: &State) -> Vec<Option<bool>> {
    let is_on = network.settings.is_some_and(|it| it.is_encrypted);
    let hosts = network.hosts.iter().filter(|_| is_on);
    let result = hosts.map(|(agent, host)| match status(master, *agent) {
        Some(Status { tunnel: Some(tunnel), .. }) => Some(tunnel.is_encrypted),
        Some(_) => None,
        None => host.public_key.is_none().then_some(false),
    });
    result.collect()
}

/// Returns whether a host's tunnel has these settings, and has passed a test with them.
pub(crate) fn is_current(
    master: &Master,
    agent: AgentId,
    status: &Status,
    settings: Settings,
) -> bool {
    let Some(links) = master.feed.report(agent, |all| &all.links) else { return false };
    let Settings { range, is_encrypted, mtu, .. } = settings;
    let wanted =
        Some(network::model::Settings { range, services: settings.services(), is_encrypted, mtu });
    let has_settings = status.tunnel == wanted && links.tunnel == wanted;
    let mut faults = links.broken.values().flatten();
    has_settings
        && status.error.is_none()
        && links.is_complete
        && faults.all(|it| matches!(it, Fault::Port(_)))
}
