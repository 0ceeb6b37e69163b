//! The built-in plugin behind the cluster network, which the agent's [`network::host::Member`] implements.

use std::io;
use std::net::IpAddr;

use network::host::{Attached, Container};
use network::model::NAME;
use network::names::SEARCH_DOMAIN;
use serde_json::{Value, json};

use super::config::Network;
use crate::isolators::network::resolver;

pub(super) const PLUGIN: &str = "mesolith-cluster";

/// Describes the network for one container.
pub(super) fn network(container: &crate::container::Container) -> Network {
    let (workload, slot) = (&container.message.workload, container.message.slot);
    let servers = &container.settings.network.dns.nameservers;
    let plugins =
        vec![json!({ "type": PLUGIN, "workload": workload, "slot": slot, "nameServers": servers })];
    Network { name: NAME.to_owned(), version: "1.0.0".to_owned(), plugins }
}

/// Connects a namespace, and returns the CNI result.
pub(super) fn add(
    member: &network::host::Member,
    config: &Value,
    namespace: &std::path::Path,
    interface: &str,
) -> io::Result<Value> {
    let servers = serde_json::from_value::<Vec<IpAddr>>(config["nameServers"].clone());
    let container = Container {
        namespace: namespace.to_owned(),
        workload: config["workload"].as_str().map(str::to_owned),
        slot: config["slot"].as_u64().and_then(|slot| slot.try_into().ok()),
        name_servers: servers.unwrap_or_default(),
        ..Container::default()
    };
    let Attached { address, gateway } = member.attach(container, interface)?;
    let host = resolver::of_host();
    let domains = [SEARCH_DOMAIN.to_owned(), host.domain].into_iter().chain(host.search);
    let search: Vec<_> = domains.filter(|it| !["", "."].contains(&it.as_str())).collect();
    Ok(json!({
        "ips": [{ "address": format!("{address}/32"), "gateway": gateway }],
        "dns": { "nameservers": [gateway], "search": search, "options": host.options },
    }))
}
