//! Converts Docker's network modes and published ports into named networks.

use agent_model::allocation::{Allocation, ports};
use container_model::Published;
use protocol::v1::NetworkInfo;
use protocol::v1::container_info::DockerInfo;
use protocol::v1::container_info::docker_info::Network;
use protocol::v1::network_info::{IpAddress, PortMapping};

use crate::container::docker::parameter_error;
use crate::container::settings::Settings;

/// Applies the network mode and the port mappings of a MESOS container's `DockerInfo`.
pub(super) fn add_to_mesos(networks: &mut Vec<NetworkInfo>, docker: &DockerInfo) {
    add_mode(networks, docker);
    add_port_mappings(networks, docker);
}

/// Selects the network of a DOCKER container, and applies `ip` and `publish`. The names in `network_infos` count only
/// if the mode is USER or unset.
pub(super) fn apply(
    settings: &mut Settings,
    docker: &DockerInfo,
    share: &Allocation,
) -> Result<(), String> {
    let Settings { options, networks, host_addresses, .. } = settings;
    let options = &options.network;
    if options.name.is_some() || docker.network.is_some() && docker.network() != Network::User {
        networks.clear();
    }
    match options.name.as_deref() {
        None => add_mode(networks, docker),
        Some("host") => {}
        Some(name) => networks.push(named(name)),
    }
    add_port_mappings(networks, docker);
    if let Some(address) = options.address {
        let network = networks.first_mut().filter(|it| !["bridge", "none"].contains(&it.name()));
        network
            .ok_or_else(|| parameter_error("ip", "requires a user-defined network"))?
            .ip_addresses =
            vec![IpAddress { ip_address: Some(address.to_string()), ..Default::default() }];
    }
    // Docker discards published ports on the host network.
    let Some(network) = networks.first_mut() else { return Ok(()) };
    for published in &options.published {
        for mapping in mappings(published, share, &network.port_mappings)? {
            host_addresses.extend(published.address.map(|address| (mapping.host_port, address)));
            network.port_mappings.push(mapping);
        }
    }
    Ok(())
}

/// Adds the network for mode BRIDGE or NONE, unless the container names one.
fn add_mode(networks: &mut Vec<NetworkInfo>, docker: &DockerInfo) {
    match docker.network() {
        Network::Bridge if networks.is_empty() => networks.push(named("bridge")),
        Network::None if networks.is_empty() => networks.push(named("none")),
        _ => {}
    }
}

fn add_port_mappings(networks: &mut [NetworkInfo], docker: &DockerInfo) {
    if let Some(network) = networks.first_mut().filter(|it| it.port_mappings.is_empty()) {
        network.port_mappings.extend(docker.port_mappings.iter().map(|port| PortMapping {
            host_port: port.host_port,
            container_port: port.container_port,
            protocol: port.protocol.clone(),
        }));
    }
}

fn named(name: &str) -> NetworkInfo {
    NetworkInfo { name: Some(name.to_owned()), ..Default::default() }
}

/// Pairs the ports in order. If there is a choice of host ports, takes the task's that are not in `mapped`.
fn mappings(
    published: &Published,
    share: &Allocation,
    mapped: &[PortMapping],
) -> Result<Vec<PortMapping>, String> {
    let count = published.container.clone().count();
    let (has_choice, own) = (published.host.clone().count() > count, ports(&share.resources));
    let is_free = |port: &u32| {
        own.iter().any(|(first, last)| (*first..=*last).contains(&u64::from(*port)))
            && mapped.iter().all(|it| it.host_port != *port)
    };
    let host = published.host.clone().filter(|port| !has_choice || is_free(port));
    let pair = |(host_port, container_port)| PortMapping {
        host_port,
        container_port,
        protocol: Some(published.protocol.clone()),
    };
    let mappings: Vec<_> = host.zip(published.container.clone()).map(pair).collect();
    if mappings.len() < count {
        return Err(parameter_error(
            "publish",
            "requires an unused port among the task's resources",
        ));
    }
    Ok(mappings)
}
