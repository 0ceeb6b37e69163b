//! Turns the network and its encryption on, gives a subnet to each agent that can join, and releases those of the agents that are gone.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use ipnet::Ipv4Net;
use platform_state::network::{Command, Settings};
use scheduler_core::State;
use scheduler_core::services::{self, Rejection};
use statemachine::AgentId;

use super::{Backoff, Round, encryption, settings_of};
use crate::Controller;

/// The length of a `WireGuard` key in base64.
const KEY_BYTES: usize = 44;
/// The ranges that replace the default one if a host routes that elsewhere, in the order of preference.
const OTHER_RANGES: [Ipv4Net; 4] = [
    Ipv4Net::new_assert(Ipv4Addr::new(10, 176, 0, 0), 12),
    Ipv4Net::new_assert(Ipv4Addr::new(172, 24, 0, 0), 14),
    Ipv4Net::new_assert(Ipv4Addr::new(198, 18, 0, 0), 15),
    Ipv4Net::new_assert(Ipv4Addr::new(100, 80, 0, 0), 12),
];

/// The controller.
#[derive(Debug, Default)]
pub struct Subnets {
    backoff: Backoff,
}

/// The leader's flags, and the agents that can join.
#[derive(Debug, Default)]
pub struct Reports {
    pub activation: Activation,
    /// The value of `--no-network-encryption`.
    pub allows_plaintext: bool,
    pub tunnels: Vec<Tunnel>,
    /// The destinations of the hosts' own routes, while the range [is movable](Subnets::is_movable).
    pub routes: Vec<Ipv4Net>,
}

/// When the leader turns on the network of a cluster that is not managed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Activation {
    #[default]
    Never,
    /// Once a definition names the network.
    OnDemand,
    AtOnce,
}

/// An agent's report about the end of its tunnel.
#[derive(Clone, Debug)]
pub struct Tunnel {
    pub agent: AgentId,
    /// The range that the report is about.
    pub range: Ipv4Net,
    pub address: Ipv4Addr,
    pub public_key: Option<String>,
    /// The subnet that its kernel is configured with.
    pub subnet: Option<Ipv4Net>,
    /// The hosts whose links have passed the trial of encryption.
    pub encrypted_links: Vec<Ipv4Addr>,
}

impl Controller for Subnets {
    type Reports = Reports;
    type Order = Infallible;
    type Outcome = Infallible;
    /// A rejection to log.
    type Output = Option<String>;
    const NAME: &str = "subnets";
    const PAUSE_MS: u64 = 100;

    fn step(&mut self, round: &mut Round<'_>, reports: &Reports) -> Option<String> {
        if !self.backoff.has_ended(round) {
            return self.backoff.rejection.take();
        }
        let (network, agents) = (&round.state.platform.network, &round.view.cluster.agents);
        let Some(settings) = network.settings else {
            if Self::is_wanted(round.state, reports.activation) {
                let is_encrypted =
                    round.state.platform.nodes.is_managed() && !reports.allows_plaintext;
                round.commit(Command::Configure {
                    settings: Settings { is_encrypted, ..Settings::default() },
                });
            }
            return None;
        };
        if let Some(range) = better_range(round.state, &reports.routes) {
            let subnet_prefix = Settings::default_prefix(range);
            round.commit(Command::Configure {
                settings: Settings { range, subnet_prefix, ..settings },
            });
            return None;
        }
        if encryption::is_on_trial(round.state, round.view.cluster) {
            let links: BTreeMap<_, _> =
                reports.tunnels.iter().map(|it| (it.agent, &it.encrypted_links[..])).collect();
            let linked = |agent| links.get(&agent).copied().unwrap_or_default();
            if reports.allows_plaintext {
                round.commit(Command::Configure {
                    settings: Settings { allows_plaintext: true, ..settings },
                });
            } else if !network.hosts.is_empty()
                && encryption::untested_link(round.state, linked).is_none()
            {
                round.commit(Command::Configure {
                    settings: Settings { is_encrypted: true, ..settings },
                });
            }
        }
        for agent in network.hosts.keys().filter(|agent| !agents.contains_key(*agent)) {
            round.commit(Command::ReleaseSubnet { agent: *agent });
        }
        for tunnel in &reports.tunnels {
            if tunnel.range == settings.range && agents.contains_key(&tunnel.agent) {
                join(round, tunnel);
            }
        }
        None
    }

    fn rejected(
        &mut self,
        _: &services::Command,
        rejection: &Rejection,
    ) -> Option<services::Command> {
        self.backoff.rejection = Some(rejection.to_string());
        None
    }
}

impl Subnets {
    /// Returns whether the network has the default range, and no host uses it yet.
    pub fn is_movable(state: &State) -> bool {
        let network = &state.platform.network;
        network.hosts.is_empty()
            && network.settings.is_some_and(|it| it.range == Settings::default().range)
    }

    /// Returns whether the cluster network must be configured.
    pub fn is_wanted(state: &State, activation: Activation) -> bool {
        let is_used = || {
            state.services.values().any(|service| settings_of(service).is_some())
                || state.jobs.values().any(|job| job.spec.task.template.network.cluster().is_some())
        };
        state.platform.nodes.is_managed()
            || activation == Activation::AtOnce
            || activation == Activation::OnDemand && is_used()
    }
}

/// Returns a free range, if the network is movable and its range overlaps a route or the address of a node.
fn better_range(state: &State, routes: &[Ipv4Net]) -> Option<Ipv4Net> {
    let is_free = |range: &Ipv4Net| {
        routes.iter().all(|to| !to.contains(range) && !range.contains(to))
            && state
                .platform
                .nodes
                .nodes()
                .all(|(_, node)| !matches!(node.ip, IpAddr::V4(ip) if range.contains(&ip)))
    };
    // Without routes, no host has reported yet.
    if routes.is_empty() || !Subnets::is_movable(state) || is_free(&Settings::default().range) {
        return None;
    }
    OTHER_RANGES.into_iter().find(is_free)
}

fn join(round: &mut Round<'_>, tunnel: &Tunnel) {
    let (hosts, agents) = (&round.state.platform.network.hosts, &round.view.cluster.agents);
    let Tunnel { agent, address, subnet: preferred, .. } = *tunnel;
    let public_key = tunnel.public_key.as_deref().filter(|key| key.len() == KEY_BYTES);
    if hosts
        .get(&agent)
        .is_some_and(|host| host.address == address && host.public_key.as_deref() == public_key)
    {
        return;
    }
    // A host that registers as a new agent replaces its former self.
    for (id, _) in hosts.iter().filter(|(id, host)| host.address == address && **id != agent) {
        if agents.get(id).is_some_and(|former| !former.connection.is_connected()) {
            round.commit(Command::ReleaseSubnet { agent: *id });
        }
    }
    round.commit(Command::AssignSubnet {
        agent,
        address,
        public_key: public_key.map(Arc::from),
        preferred,
    });
}
