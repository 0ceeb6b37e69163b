//! Decides when a managed cluster that sends plaintext switches to `WireGuard`.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use scheduler_core::State;
use statemachine::AgentId;
use statemachine::cluster::FeatureLevel;

/// Returns whether the journal can record that an operator has chosen plaintext.
pub fn can_record_choice(cluster: &statemachine::State) -> bool {
    cluster.cluster.feature_level >= FeatureLevel::SAFE_DEFAULTS
}

/// Returns whether the hosts are to test encrypted links beside their tunnels.
pub fn is_on_trial(state: &State, cluster: &statemachine::State) -> bool {
    let settings = state.platform.network.settings;
    state.platform.nodes.is_managed()
        && can_record_choice(cluster)
        && settings.is_some_and(|it| !it.is_encrypted && !it.allows_plaintext)
}

/// Finds an encrypted link that has not passed its test. Both ends are the same for a host that has no `WireGuard` interface.
/// `linked` returns the addresses that a host has reported, which include its own.
pub fn untested_link<'a>(
    state: &State,
    linked: impl Fn(AgentId) -> &'a [Ipv4Addr],
) -> Option<(AgentId, AgentId)> {
    let hosts = &state.platform.network.hosts;
    let unprepared =
        hosts.iter().find(|(id, host)| host.public_key.is_none() || linked(**id).is_empty());
    unprepared.map(|(id, _)| (*id, *id)).or_else(|| {
        hosts.keys().find_map(|from| {
            let linked: BTreeSet<_> = linked(*from).iter().collect();
            hosts
                .iter()
                .find(|(_, host)| !linked.contains(&host.address))
                .map(|(to, _)| (*from, *to))
        })
    })
}
