//! Checks new settings against the [records](host_record::Record) of the hosts, before they are committed.

use std::time::Duration;

use platform_state::network::Settings;

use super::master::Master;

/// How long a check waits for newer records. Agents notice an installed program sooner.
const RECORD_WAIT: Duration = Duration::from_secs(3);
/// The maximum number of hosts in a rejection.
const LISTED_MAX: usize = 10;

/// Fails with the hosts that could not apply the settings of the network, and their remedies.
pub(crate) async fn check_network(master: &Master, settings: Settings) -> Result<(), String> {
    check(master, || network_obstacles(master, settings)).await
}

/// Fails if a running proxy would have to move to a port of another program.
pub(crate) async fn check_ingress(master: &Master, ports: [Option<u16>; 2]) -> Result<(), String> {
    check(master, || ingress_obstacles(master, ports)).await
}

async fn check(
    master: &Master,
    obstacles: impl Fn() -> Vec<String> + Send + Sync,
) -> Result<(), String> {
    let mut reported = master.feed.reported(|all| all.host.is_some() || all.ingress.is_some());
    let cleared = async { while !obstacles().is_empty() && reported.changed().await.is_ok() {} };
    let _ = tokio::time::timeout(RECORD_WAIT, cleared).await;
    let mut found = obstacles();
    if found.len() > LISTED_MAX {
        let rest = found.split_off(LISTED_MAX).len();
        found.push(format!("{rest} more hosts have obstacles"));
    }
    if found.is_empty() {
        Ok(())
    } else {
        Err(format!("Nothing was changed. {}", found.join(". ")))
    }
}

fn ingress_obstacles(master: &Master, ports: [Option<u16>; 2]) -> Vec<String> {
    let machines = master.committed.machines();
    let current = &machines.scheduler.platform.ingress.settings;
    let new = || {
        ports
            .into_iter()
            .flatten()
            .filter(|port| ![current.http_port, current.https_port].contains(port))
    };
    let proxies = master
        .feed
        .reports(|all| &all.ingress)
        .into_iter()
        .filter(|(_, proxy)| !proxy.ports.is_empty());
    let obstacles = proxies.filter_map(|(agent, proxy)| {
        let record = master.feed.report(agent, |all| &all.host)?;
        let port = new().find(|port| record.ports.contains(port) && !proxy.ports.contains(port))?;
        let host = &machines.cluster.state.agents.get(&agent)?.description.hostname;
        Some(format!("On {host}, another program has listened on port {port} within the last 10 seconds; stop it, or choose another port"))
    });
    obstacles.collect()
}

fn network_obstacles(master: &Master, settings: Settings) -> Vec<String> {
    let machines = master.committed.machines();
    let network = &machines.scheduler.platform.network;
    let encrypts = settings.is_encrypted && !network.settings.is_some_and(|it| it.is_encrypted);
    let moves = network.settings.is_some_and(|it| it.range != settings.range)
        || network.settings.is_none() && settings.range != Settings::default().range;
    let silent = master.feed.silent.borrow().clone();
    let mut found = Vec::new();
    for agent in machines.cluster.state.agents.values() {
        let has_joined = network.hosts.contains_key(&agent.id);
        let record =
            master.feed.report(agent.id, |all| &all.host).filter(|_| !silent.contains(&agent.id));
        let obstacle = if let Some(record) = record {
            let overlap = record.overlapping_route(settings.range).filter(|_| moves);
            let overlap = overlap
                .map(|route| format!("the range overlaps the route to {route}; choose another"));
            // An agent that stays off the network needs no tools. Which will is unknown until the network is on.
            let needs_tools = encrypts && (has_joined || network.settings.is_none());
            overlap.or(record.encryption_obstacle().filter(|_| needs_tools).map(str::to_owned))
        } else {
            (encrypts && has_joined)
                .then(|| "the agent does not report, and would keep sending plaintext; start or remove it".to_owned())
        };
        found.extend(obstacle.map(|cause| format!("On {}, {cause}", agent.description.hostname)));
    }
    found
}
