//! Ensures that a node registers only as itself, and that no other agent registers as a node.

use std::net::IpAddr;
use std::time::Duration;

use platform_state::nodes;
use protocol::agents::Hello;
use statemachine::{AgentId, Principal, State};
use tokio::time::{Instant, sleep};

use crate::auth::peer;
use crate::service::master::Master;

/// How long a registered agent may take to respond to two pings, and how often that is checked.
const PING_TIMEOUT: Duration = Duration::from_secs(2);
const PING_POLL: Duration = Duration::from_millis(20);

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
            "node '{name}' cannot register at {:?}; its recorded address is {}. To change that, run `mesolith join --ip` on its host",
            hello.ip, node.ip
        ));
    }
    Ok(())
}

/// Rejects a registration from `source` while the node's agent responds on an earlier session.
pub(crate) async fn check_original(
    master: &Master,
    principal: Option<&Principal>,
    source: IpAddr,
    hello: &Hello,
) -> Result<(), String> {
    let Some(name) = peer::node_name(principal) else { return Ok(()) };
    // A misconfigured agent on the node's own machine is no clone.
    if master.nodes.source(name) == Some(source) {
        check((&super::state(master), &master.committed.state()), principal, hello)?;
    }
    let own = {
        let cluster = master.committed.state();
        let claimed = cluster.parse_agent(&hello.agent_id).and_then(|id| cluster.agents.get(&id));
        claimed.filter(|it| *it.description.hostname == *name).map(|it| it.id)
    };
    if responds(master, name, own).await {
        return Err(master.nodes.note_clone(name, source));
    }
    master.nodes.note_source(name, source);
    Ok(())
}

/// Returns whether the agent of a node has a session, and responds on it. `id` saves the search for that agent.
pub(super) async fn responds(master: &Master, name: &str, id: Option<AgentId>) -> bool {
    let id = id.or_else(|| {
        let cluster = master.committed.state();
        let mut connected = cluster.agents.values().filter(|it| it.session().is_some());
        connected.find(|it| *it.description.hostname == *name).map(|it| it.id)
    });
    let (mut sent, deadline) = (0, Instant::now() + PING_TIMEOUT);
    // The first response may be a message that a process has sent before it ended.
    while let Some((_, unanswered)) = id.and_then(|it| master.streams.probe(it, 1)) {
        sent += u8::from(unanswered == 0);
        if sent > 2 || Instant::now() >= deadline {
            break;
        }
        sleep(PING_POLL).await;
    }
    sent > 2
}

/// Returns whether another node is recorded at this node's address, but no longer responds.
pub(super) async fn is_vacant(master: &Master, state: &nodes::State, node: &nodes::Node) -> bool {
    let other = state.nodes().find(|(_, it)| it.ip == node.ip && it.key != node.key);
    match other.map(|(name, _)| name.clone()) {
        Some(other) => !responds(master, &other, None).await,
        None => false,
    }
}
