//! Translates networks, names and published ports.

use std::collections::{BTreeMap, BTreeSet};

use container_model::{Flag, has_placeholder};
use scheduler_core::template::{
    ClusterNetwork, Labels, NamedNetwork, Network, PROBED_PORTS_MAX, PublishedPort, Transport,
};

use super::application::Kind;
use super::context::{Context, Draft, EXTENSION, add};
use super::names::{label, volume_name};
use crate::node::Node;

pub(super) fn translate<'a>(context: &mut Context<'a>, draft: &mut Draft<'a>) {
    let (ports, networks) = (draft.take_items("ports"), draft.take("networks"));
    let mut segments: Vec<&str> =
        networks.into_iter().flat_map(Node::entries).map(|(it, _)| it).collect();
    draft.take("links");
    // Docker never has two containers with one name.
    draft.is_exclusive |= draft.take("container_name").is_some();
    // Its sidecars can follow only one instance, and its health may depend on them.
    draft.is_exclusive |= context.index.joined.contains(draft.name);
    match draft.take("network_mode").map(|it| (it, it.as_str())) {
        None => {}
        Some((_, "host")) => {
            draft.service.template.network = Network::Host;
            draft.is_exclusive = true;
            return context.ignore(
                draft.node,
                &["ports"],
                "the host network needs no published ports; remove them",
            );
        }
        Some((_, "none")) => {
            let none = NamedNetwork { name: "none".into(), labels: Labels::new() };
            draft.service.template.network = Network::Named(vec![none]);
            if let Some(it) = draft.node.get(EXTENSION).and_then(|it| it.get("ingress")) {
                context.error(it, "it cannot be combined with this `network_mode`");
            }
            return context.ignore(
                draft.node,
                &["ports"],
                "the service has no network; remove them",
            );
        }
        Some((_, "bridge" | "default")) => segments.push("default"),
        Some((it, mode)) => match mode.strip_prefix("service:") {
            Some(owner) => return join(context, draft, it, owner),
            None => context
                .error(it, "not supported; use `networks`, or the mode host, none or service:NAME"),
        },
    }
    for (name, attachment) in networks.into_iter().flat_map(Node::entries) {
        check_network(context, name, attachment);
    }
    let is_internal = networks.is_some() && are_internal(context, &segments);
    let segments = segments.into_iter().map(Into::into).collect();
    let mut cluster =
        ClusterNetwork { segments, internal: is_internal, ..ClusterNetwork::default() };
    close(context, draft, &mut cluster);
    if is_internal {
        let reason = "all networks of the service are internal; add one that is not";
        context.ignore(draft.node, &["ports"], reason);
    }
    if draft.kind == Kind::Service {
        cluster.aliases.extend(aliases(context, draft));
        for port in ports.iter().filter(|_| !is_internal) {
            draft.origins.insert(
                format!("template/network/cluster/published({})", cluster.published.len()),
                port.place.clone(),
            );
            publish(context, draft, port, &mut cluster);
        }
        cluster.exposed = exposed(draft.node);
    } else {
        context.ignore(draft.node, &["ports"], "a job publishes no ports; remove them");
    }
    draft.service.template.network = Network::Cluster(cluster);
}

fn are_internal(context: &Context<'_>, networks: &[&str]) -> bool {
    let is_internal = |name: &&str| {
        context.resource("networks", name).is_some_and(|it| it.str_of("internal") == "true")
    };
    !networks.is_empty() && networks.iter().all(is_internal)
}

/// Returns the single TCP ports of `expose`. A range seldom means that all its ports are open.
fn exposed(service: &Node) -> Vec<u16> {
    // A route declares its own port.
    if service.get(EXTENSION).and_then(|it| it.get("ingress")).is_some() {
        return Vec::new();
    }
    let ports =
        service.items_of("expose").iter().map(|port| port.as_str().trim_end_matches("/tcp"));
    let numbers = ports.filter_map(|port| port.parse::<u16>().ok()).filter(|port| *port != 0);
    numbers.take(PROBED_PORTS_MAX).collect()
}

/// Returns the name by which other projects know a network, if the file gives it one.
fn shared_name<'a>(context: &Context<'a>, key: &str) -> Option<&'a str> {
    let network = context.resource("networks", key)?;
    let name = network.str_of("name");
    (network.is_set("external")
        || !name.is_empty() && name != format!("{}_{key}", context.project.name))
    .then_some(name)
}

/// Closes a service to the projects that share none of its networks. One that is deployed as open stays so, because an unchanged
/// file must change nothing; `up` closes it with the project's next change.
fn close(context: &Context<'_>, draft: &Draft<'_>, cluster: &mut ClusterNetwork) {
    let names = &context.names;
    let id =
        if draft.kind.is_service() { names.service(draft.name) } else { names.job(draft.name) };
    let open = context.target.existing.workloads.get(&id).and_then(|it| it.open_segments.as_ref());
    cluster.private = cluster.internal || open != Some(&cluster.segments);
    let names = cluster.segments.iter().filter_map(|key| shared_name(context, key));
    cluster.shared = names.map(volume_name).collect();
}

/// Puts a service into the network namespace of another.
fn join(context: &mut Context<'_>, draft: &mut Draft<'_>, mode: &Node, name: &str) {
    let owner = context.services.get(name).copied().filter(|it| {
        context.kind(name) == Kind::Service
            && ["", "bridge", "default"].contains(&it.str_of("network_mode"))
    });
    let Some(owner) = owner else {
        return context
            .error(mode, format!("'{name}' must keep running, and have a network of its own"));
    };
    if !draft.kind.is_service() || draft.is_global() {
        context.error(mode, "not supported for `run`, a scheduled job or a global service");
    }
    let own = ["ports", "hostname", "dns", "extra_hosts"].map(|key| draft.node.get(key));
    let ingress = draft.node.get(EXTENSION).and_then(|it| it.get("ingress"));
    for it in own.into_iter().flatten().chain(ingress) {
        context.error(it, format!("the network belongs to '{name}'; move it to that service"));
    }
    for it in owner.items_of("extra_hosts") {
        context.set(draft, it, Flag::AddHost, it.as_str().replacen('=', ":", 1));
    }
    draft.is_exclusive = true;
    let cluster = ClusterNetwork { joins: Some(label(name)), ..ClusterNetwork::default() };
    draft.service.template.network = Network::Cluster(cluster);
}

fn check_network(context: &mut Context<'_>, name: &str, attachment: &Node) {
    context.ignore(
        attachment,
        &["priority", "gw_priority"],
        "a container has one interface; remove it",
    );
    for it in ["ipv4_address", "ipv6_address"].iter().filter_map(|key| attachment.get(key)) {
        if context.resource("networks", name).is_some_and(|it| it.get("external").is_some()) {
            context.error(
                it,
                "the cluster cannot join an external network; remove it, and publish ports",
            );
        } else if context.index.mentions.get(it.as_str()).is_some_and(|count| *count > 1) {
            context.error(it, "the cluster assigns the addresses, and the files use this one; use the service's name");
        } else {
            context.warn(
                it,
                "ignored: the cluster assigns the addresses; clients must use the service's name",
            );
        }
    }
    context
        .only(attachment, &["aliases", "priority", "gw_priority", "ipv4_address", "ipv6_address"]);
    let Some(network) = context.resource("networks", name) else { return };
    if let Some(it) =
        network.get("driver").filter(|it| !["bridge", "overlay"].contains(&it.as_str()))
    {
        context.error(it, "not supported; remove it, or use `network_mode: host`");
    }
    if let Some(it) = network.get("ipam").filter(|it| it.entries().next().is_some()) {
        context.warn(it, "ignored: the cluster assigns the addresses; remove it");
    }
    check_driver_options(context, network);
    let unused = ["enable_ipv4", "enable_ipv6", "labels"];
    context.ignore(network, &unused, "all services are on the cluster's IPv4 network; remove it");
    if let Some(it) = network
        .get("external")
        .or(network.get("name"))
        .filter(|_| shared_name(context, name).is_some())
    {
        let own = context.names.group().rsplit('/').collect::<Vec<_>>().join(".");
        context.warn(it, format!("other projects on the network need full names, such as SERVICE.{own}cluster.internal"));
    }
}

/// Rejects the options that would protect a network, unless the cluster honors them.
fn check_driver_options(context: &mut Context<'_>, network: &Node) {
    for (key, option) in network.entries_of("driver_opts") {
        let is_off = ["false", "f", "0"].contains(&&*option.as_str().to_ascii_lowercase());
        match key.trim_start_matches("com.docker.network.bridge.") {
            "encrypted" if context.target.existing.sends_plaintext && !is_off => context.error(
                option,
                "the cluster network is not encrypted; an administrator can run `mesolith network configure --encryption on`",
            ),
            "encrypted" => {}
            "enable_icc" if is_off => context.error(option, "not supported; give the services separate networks"),
            "enable_ip_masquerade" if is_off && network.str_of("internal") != "true" => {
                context.error(option, "not supported; use `internal: true`");
            }
            "host_binding_ipv4" if option.as_str() != "0.0.0.0" => {
                context.error(option, "not supported; write the address in `ports`");
            }
            _ => context.warn(option, "ignored: all services are on the cluster's IPv4 network; remove it"),
        }
    }
}

/// Returns the names that a service asks for, apart from its own.
fn claims<'a>(context: &Context<'a>, name: &str, service: &'a Node) -> Vec<(String, &'a Node)> {
    let own = ["container_name", "hostname"].into_iter().filter_map(|key| service.get(key));
    let own = own.filter(|it| !has_placeholder(it.as_str()));
    let attached = service.entries_of("networks").flat_map(|(_, it)| it.items_of("aliases"));
    let mut all: Vec<_> =
        own.chain(attached).map(|it| (it.as_str().to_ascii_lowercase(), it)).collect();
    let links = context.index.links.get(name).into_iter().flatten();
    all.extend(links.map(|(alias, link)| (alias.to_ascii_lowercase(), *link)));
    all
}

/// Assigns each name to the service that has it, or else to the first that asks.
fn name_owners<'a>(context: &Context<'a>) -> BTreeMap<String, &'a str> {
    let mut owners = BTreeMap::new();
    for &name in context.services.keys() {
        owners.entry(name.to_ascii_lowercase()).or_insert(name);
        owners.entry(label(name)).or_insert(name);
    }
    for (&name, &service) in
        context.services.iter().filter(|(name, _)| context.kind(name) == Kind::Service)
    {
        for (alias, _) in claims(context, name, service) {
            owners.entry(alias).or_insert(name);
        }
    }
    owners
}

/// Returns the further names of a service.
fn aliases<'a>(context: &mut Context<'a>, draft: &Draft<'a>) -> BTreeSet<String> {
    let mut aliases = BTreeSet::from([draft.name.to_ascii_lowercase()]);
    for (alias, node) in claims(context, draft.name, draft.node) {
        match context.index.name_owners.get_or_init(|| name_owners(context)).get(&alias).copied() {
            Some(other) if other != draft.name => {
                context.warn(
                    node,
                    format!("the name resolves only to the service '{other}'; choose another"),
                );
            }
            _ => drop(aliases.insert(alias)),
        }
    }
    aliases.remove(&label(draft.name));
    aliases
}

fn publish(
    context: &mut Context<'_>,
    draft: &Draft<'_>,
    port: &Node,
    cluster: &mut ClusterNetwork,
) {
    let (published, protocol) = (port.str_of("published"), port.str_of("protocol"));
    let (first, last) = published.split_once('-').unwrap_or((published, published));
    if first.is_empty() || first == "0" {
        return context
            .warn(port, "only other services reach the port; publish it as HOST_PORT:PORT");
    }
    let (Ok(number), Ok(target @ 1..)) =
        (first.parse::<u16>(), port.str_of("target").parse::<u16>())
    else {
        return context.error(port, "expected ports from 1 to 65535");
    };
    let loopback = match port.str_of("host_ip") {
        "" | "0.0.0.0" | "::" => false,
        "127.0.0.1" | "::1" => true,
        _ => {
            return context.error(
                port,
                "a port is published on all addresses or on 127.0.0.1; remove the address",
            );
        }
    };
    let protocol = match protocol {
        "tcp" => Transport::Tcp,
        "udp" => Transport::Udp,
        _ => return context.error(port, "the protocol is not supported; use tcp or udp"),
    };
    let has_routes = draft.node.get(EXTENSION).is_some_and(|it| it.get("ingress").is_some());
    if has_routes && protocol == Transport::Tcp && [80, 443].contains(&number) {
        return context.warn(port, "not published, because the ingress listens on that port");
    }
    let shared = PublishedPort { port: number, target, protocol, loopback, slot: None };
    let mut ports = vec![shared];
    if first != last && !draft.service.template.volumes.is_empty() {
        ports = super::slots::ports(context, draft, (port, last), shared);
    } else if first != last {
        context.warn(port, format!("only port {first} is published, and it reaches all instances"));
    }
    if let Some(it) = port.get("mode").filter(|it| it.as_str() != "ingress") {
        context.warn(it, "ignored: the port reaches all instances; use `network_mode: host`");
    }
    // Admission rejects far fewer, and each further one would be compared with all.
    for own in ports {
        if cluster.published.len() < scheduler_admission::schema::ITEMS_MAX {
            add(&mut cluster.published, own);
        }
    }
}
