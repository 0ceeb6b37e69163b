//! Expresses Docker's network modes and published ports as `network_infos`.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use agent_model::allocation::Allocation;
use agent_model::allocation::ports;
use docker_options::{NetworkOptions, Published};
use protocol::v1::container_info::DockerInfo;
use protocol::v1::container_info::docker_info::Network;
use protocol::v1::network_info::{IpAddress, PortMapping};
use protocol::v1::{ContainerInfo, NetworkInfo};

use super::parameter_error;

/// Selects the network of a DOCKER container. The names in `network_infos` count only if the mode is USER or unset.
pub(super) fn select(info: &mut ContainerInfo, docker: &DockerInfo, parameter: Option<&str>) {
    if parameter.is_some() || docker.network.is_some() && docker.network() != Network::User {
        info.network_infos.iter_mut().for_each(|network| network.name = None);
    }
    match parameter {
        None => add_mode(info, docker),
        Some("host") => {}
        Some(name) => join(info, name),
    }
    add_port_mappings(info, docker);
}

/// Adds the network for mode BRIDGE or NONE, unless the container names one.
pub(super) fn add_mode(info: &mut ContainerInfo, docker: &DockerInfo) {
    match (docker.network(), first_named(info).is_some()) {
        (Network::Bridge, false) => join(info, "bridge"),
        (Network::None, false) => join(info, "none"),
        _ => {}
    }
}

pub(super) fn add_port_mappings(info: &mut ContainerInfo, docker: &DockerInfo) {
    if let Some(network) = first_named(info).filter(|it| it.port_mappings.is_empty()) {
        network.port_mappings.extend(docker.port_mappings.iter().map(|port| PortMapping {
            host_port: port.host_port,
            container_port: port.container_port,
            protocol: port.protocol.clone(),
        }));
    }
}

/// Applies `ip` and `publish` after [`select`], and returns the host addresses of the published ports.
pub(super) fn apply(
    options: &NetworkOptions,
    info: &mut ContainerInfo,
    share: &Allocation,
) -> Result<BTreeMap<u32, Ipv4Addr>, String> {
    if let Some(address) = options.address {
        let network = first_named(info).filter(|it| !["bridge", "none"].contains(&it.name()));
        network
            .ok_or_else(|| parameter_error("ip", "requires a user-defined network"))?
            .ip_addresses =
            vec![IpAddress { ip_address: Some(address.to_string()), ..Default::default() }];
    }
    let mut addresses = BTreeMap::new();
    // Docker discards published ports on the host network.
    let Some(network) = first_named(info) else { return Ok(addresses) };
    for published in &options.published {
        for mapping in mappings(published, share, &network.port_mappings)? {
            addresses.extend(published.address.map(|address| (mapping.host_port, address)));
            network.port_mappings.push(mapping);
        }
    }
    Ok(addresses)
}

fn join(info: &mut ContainerInfo, name: &str) {
    info.network_infos.push(NetworkInfo { name: Some(name.to_owned()), ..Default::default() });
}

fn first_named(info: &mut ContainerInfo) -> Option<&mut NetworkInfo> {
    info.network_infos.iter_mut().find(|network| network.name.is_some())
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
