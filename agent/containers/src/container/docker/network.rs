//! Expresses Docker's network modes and published ports as `network_infos`.

use std::net::IpAddr;
use std::net::Ipv4Addr;
use std::ops::RangeInclusive;

use agent_model::allocation::Allocation;
use agent_model::allocation::ports;
use protocol::v1::container_info::DockerInfo;
use protocol::v1::container_info::docker_info::Network;
use protocol::v1::network_info::{IpAddress, PortMapping};
use protocol::v1::{ContainerInfo, NetworkInfo};

use super::DockerOptions;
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
pub(super) fn apply(
    options: &mut DockerOptions,
    info: &mut ContainerInfo,
    share: &Allocation,
    key: &str,
    value: &str,
) -> Parsed<bool> {
    match key {
        "publish" => {
            let published = Published::parse(value)?;
            // Docker discards published ports on the host network.
            if let Some(network) = first_named(info) {
                for mapping in published.mappings(share, &network.port_mappings)? {
                    options
                        .host_addresses
                        .extend(published.address.map(|it| (mapping.host_port, it)));
                    network.port_mappings.push(mapping);
                }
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

/// The value of a `publish` parameter.
struct Published<'a> {
    address: Option<Ipv4Addr>,
    /// The host ports to choose from; all if the parameter names none.
    host: RangeInclusive<u32>,
    container: RangeInclusive<u32>,
    protocol: &'a str,
}

impl<'a> Published<'a> {
    fn parse(text: &'a str) -> Parsed<Self> {
        const FORMAT: &str = "requires [[IPV4_ADDRESS:][HOST_PORTS]:]CONTAINER_PORTS[/PROTOCOL]";
        let (text, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
        let (text, container) = text.rsplit_once(':').unwrap_or(("", text));
        let (address, host) = text.rsplit_once(':').unwrap_or(("", text));
        let range = |text: &str| {
            let (first, last) = text.split_once('-').unwrap_or((text, text));
            let first = integer(first, 1..=65_535).map_err(|_| FORMAT)?;
            integer(last, first..=65_535).map(|last| first as u32..=last as u32).map_err(|_| FORMAT)
        };
        let address: Option<Ipv4Addr> =
            (!address.is_empty()).then(|| address.parse()).transpose().map_err(|_| FORMAT)?;
        let (is_any, container) = (host.is_empty(), range(container)?);
        let host = if is_any { 1..=65_535 } else { range(host)? };
        let width = |ports: &RangeInclusive<u32>| ports.end() - ports.start();
        if !is_any && width(&container) > 0 && width(&container) != width(&host) {
            return Err("requires port ranges of the same length".into());
        }
        Ok(Self { address: address.filter(|it| !it.is_unspecified()), host, container, protocol })
    }

    /// Pairs the ports in order. If there is a choice of host ports, takes the task's that are not in `mapped`.
    fn mappings(&self, share: &Allocation, mapped: &[PortMapping]) -> Parsed<Vec<PortMapping>> {
        let count = self.container.clone().count();
        let (has_choice, own) = (self.host.clone().count() > count, ports(&share.resources));
        let is_free = |port: &u32| {
            own.iter().any(|(first, last)| (*first..=*last).contains(&u64::from(*port)))
                && mapped.iter().all(|it| it.host_port != *port)
        };
        let host = self.host.clone().filter(|port| !has_choice || is_free(port));
        let pair = |(host_port, container_port)| PortMapping {
            host_port,
            container_port,
            protocol: Some(self.protocol.into()),
        };
        let mappings: Vec<_> = host.zip(self.container.clone()).map(pair).collect();
        if mappings.len() < count {
            return Err("requires an unused port among the task's resources".into());
        }
        Ok(mappings)
    }
}
