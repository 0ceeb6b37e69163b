//! Expresses Docker's network modes and published ports as `network_infos`.

use std::net::IpAddr;

use protocol::v1::container_info::DockerInfo;
use protocol::v1::container_info::docker_info::Network;
use protocol::v1::network_info::{IpAddress, PortMapping};
use protocol::v1::{ContainerInfo, NetworkInfo};

use super::parameter_error;
use super::values::{Parsed, integer};

const KEYS: [&str; 2] = ["net", "network"];

/// Selects the network of a DOCKER container. The names in `network_infos` count only if the mode is USER or unset.
pub(super) fn select(info: &mut ContainerInfo, docker: &DockerInfo) -> Result<(), String> {
    let parameter = docker.parameters.iter().rfind(|it| KEYS.contains(&it.key.as_str()));
    if parameter.is_some() || docker.network.is_some() && docker.network() != Network::User {
        info.network_infos.iter_mut().for_each(|network| network.name = None);
    }
    match parameter.map(|it| (&it.key, it.value.as_str())) {
        None => add_mode(info, docker),
        Some((_, "host")) => {}
        Some((_, "" | "default")) => join(info, "bridge"),
        Some((key, name)) if name.starts_with("container:") => {
            return Err(parameter_error(key, "cannot join another container; use a task group"));
        }
        Some((_, name)) => join(info, name),
    }
    add_port_mappings(info, docker);
    Ok(())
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

/// Applies a parameter after [`select`], and returns whether it concerns the network.
pub(super) fn apply(info: &mut ContainerInfo, key: &str, value: &str) -> Parsed<bool> {
    match key {
        "publish" => {
            let mapping = port_mapping(value)?;
            // Docker discards published ports on the host network.
            if let Some(network) = first_named(info) {
                network.port_mappings.push(mapping);
            }
        }
        "ip" => {
            value.parse::<IpAddr>().map_err(|_| "requires an IP address")?;
            let network = first_named(info).filter(|it| !["bridge", "none"].contains(&it.name()));
            let address = IpAddress { ip_address: Some(value.into()), ..Default::default() };
            network.ok_or("requires a user-defined network")?.ip_addresses = vec![address];
        }
        _ => return Ok(KEYS.contains(&key)),
    }
    Ok(true)
}

fn join(info: &mut ContainerInfo, name: &str) {
    info.network_infos.push(NetworkInfo { name: Some(name.to_owned()), ..Default::default() });
}

fn first_named(info: &mut ContainerInfo) -> Option<&mut NetworkInfo> {
    info.network_infos.iter_mut().find(|network| network.name.is_some())
}

fn port_mapping(text: &str) -> Parsed<PortMapping> {
    const FORMAT: &str = "supports only HOST_PORT:CONTAINER_PORT[/PROTOCOL]";
    let (ports, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
    let (host, container) = ports.trim_start_matches("0.0.0.0:").split_once(':').ok_or(FORMAT)?;
    let port = |text| integer(text, 1..=65_535).map(|port| port as u32).map_err(|_| FORMAT);
    Ok(PortMapping {
        host_port: port(host)?,
        container_port: port(container)?,
        protocol: Some(protocol.into()),
    })
}
