//! Lists the targets of the agents' link tests, and describes their results.

use std::net::SocketAddr;

use network::links::{Fault, PREFIX, Report, Target};
use network::model::Status;
use statemachine::{AgentId, State};

use crate::quorum::replica::Machines;
use crate::service::master::Master;

/// Returns the responding agents, by the rest of their keys.
pub(super) fn agent_targets(master: &Master, machines: &Machines) -> Vec<(String, Target)> {
    let silent = master.feed.silent.borrow().clone();
    let agent = |(id, status): (AgentId, Status)| {
        let description = &machines.cluster.state.agents.get(&id)?.description;
        let tunnel = status.subnet.zip(status.mtu);
        // One that is about to get its subnet would report before it has tested its tunnels.
        let is_settled = tunnel.is_some() || status.error.is_some();
        let ports = Vec::from_iter(description.address.parse().ok());
        let target = Target { name: description.hostname.to_string(), ports, tunnel };
        (is_settled && !silent.contains(&id)).then(|| (id.0.to_string(), target))
    };
    master.feed.reports(|all| &all.network).into_iter().filter_map(agent).collect()
}

/// Returns the reachable masters, by the rest of their keys.
pub(super) fn master_targets(master: &Master, machines: &Machines) -> Vec<(String, Target)> {
    let (nodes, mut targets) = (&machines.scheduler.platform.nodes, Vec::new());
    let members = master.journal.status().members.into_iter();
    for member in members.filter(|it| master.journal.unreachable_for(it.node).is_none()) {
        let Ok(address) = member.address.parse::<SocketAddr>() else { continue };
        // Only nodes are known to share their ports with agents, and to have the same DNS port.
        let Some((name, _)) = nodes.nodes().find(|(_, it)| it.ip == address.ip()) else { continue };
        let dns = master.config.dns.dns_port.filter(|_| address.port() == master.config.port);
        let ports = [address].into_iter().chain(dns.map(|it| (address.ip(), it).into())).collect();
        targets.push((member.address, Target { name: name.to_string(), ports, tunnel: None }));
    }
    targets
}

/// A link that an agent has found broken.
pub(crate) struct Broken {
    pub(crate) from: String,
    pub(crate) to: String,
    pub(crate) fault: Fault,
    /// The end whose policy route takes packets away from the tunnel.
    diverted: Option<String>,
}

impl Broken {
    pub(crate) fn describe(&self) -> String {
        let Self { from, to, fault, diverted } = self;
        match (fault, diverted) {
            (Fault::Tunnel(_), Some(host)) => format!(
                "{from} cannot reach {to} through the tunnel, because a policy route on {host} diverts the packets; \
                 see `mesolith network show`"
            ),
            _ => fault.describe(from, to),
        }
    }
}

/// Returns the broken links between the current targets.
pub(crate) fn broken(master: &Master) -> Vec<Broken> {
    broken_in(master, master.feed.reports(|all| &all.links))
}

/// Returns those of them that some reports name.
pub(crate) fn broken_in(master: &Master, reports: Vec<(AgentId, Report)>) -> Vec<Broken> {
    let table = master.feed.published.borrow().table.clone();
    let name = |key: &str| table.get::<Target>(key).map(|it| it.name);
    let (cluster, mut found) = (master.committed.state(), Vec::new());
    let is_diverted =
        |agent| master.feed.report(agent, |all| &all.network).is_some_and(|it| it.is_diverted);
    let reports = reports.into_iter();
    for (agent, report) in reports.filter(|(agent, it)| is_current(&cluster, *agent, it)) {
        for (key, faults) in report.broken {
            let Some((from, to)) = name(&format!("{PREFIX}{}", agent.0)).zip(name(&key)) else {
                continue;
            };
            let peer = key.strip_prefix(PREFIX).and_then(|number| number.parse().ok()).map(AgentId);
            let mut ends = [(Some(agent), &from), (peer, &to)].into_iter();
            let diverted = ends.find(|(end, _)| end.is_some_and(is_diverted)).map(|(_, name)| name);
            found.extend(faults.into_iter().map(|fault| Broken {
                diverted: diverted.cloned(),
                from: from.clone(),
                to: to.clone(),
                fault,
            }));
        }
    }
    found
}

/// Returns whether an agent has not completed its first round.
pub(crate) fn is_probing(master: &Master, agent: AgentId) -> bool {
    let report = master.feed.report(agent, |all| &all.links);
    report.is_none_or(|it| !it.is_complete || !is_current(&master.committed.state(), agent, &it))
}

/// Returns whether an agent has tested its links with the address at which it is registered.
fn is_current(cluster: &State, agent: AgentId, report: &Report) -> bool {
    let agent = cluster.agents.get(&agent);
    agent.is_some_and(|it| it.description.address.parse::<SocketAddr>().ok() == report.address)
}
