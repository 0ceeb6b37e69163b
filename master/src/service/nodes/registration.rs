//! Ensures that a node registers only as itself, and that no other agent registers as a node.

use std::net::IpAddr;

use platform_state::nodes;
use protocol::agents::Hello;
use statemachine::{Principal, State};

use crate::auth::peer;

/// Checks the hostname, the address and the agent id of a registration against its sender.
pub(crate) fn check(
    (nodes, cluster): (&nodes::State, &State),
    principal: Option<&Principal>,
    hello: &Hello,
) -> Result<(), String> {
    let hostname = hello.info.as_ref().map_or("", |info| &info.hostname);
    let ip = hello.ip.parse::<IpAddr>().ok();
    let claimed = [
        cluster.parse_agent(&hello.agent_id),
        cluster.agent_processes.get(&*hello.session_id).copied(),
    ];
    let claimed = claimed.into_iter().flatten().filter_map(|id| cluster.agents.get(&id));
    let mut hostnames = claimed.map(|agent| &*agent.description.hostname).chain([hostname]);
    let Some(name) = peer::node_name(principal) else {
        let is_node = hostnames.any(|it| nodes.node(it).is_some())
            || nodes.nodes().any(|(_, it)| Some(it.ip) == ip);
        return if is_node {
            Err("this agent's host has joined as a node; restart the agent with --node-dir"
                .to_owned())
        } else {
            Ok(())
        };
    };
    let node = nodes.node(name).ok_or_else(|| format!("node '{name}' is not recorded yet"))?;
    if let Some(other) = hostnames.find(|it| *it != name) {
        return Err(format!(
            "node '{name}' cannot register the agent of host {other:?}; set --hostname={name}"
        ));
    }
    if ip != Some(node.ip) {
        return Err(format!(
            "node '{name}' cannot register at {:?}; set --advertise-ip={}",
            hello.ip, node.ip
        ));
    }
    Ok(())
}
