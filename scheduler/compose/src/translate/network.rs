//! Translates networks, names and published ports.

use std::collections::BTreeSet;

use docker_options::{Flag, NODE_HOSTNAME};
use scheduler_core::template::{
    ClusterNetwork, Labels, NamedNetwork, Network, PublishedPort, Transport,
};

use super::application::Kind;
use super::context::{Context, Draft, EXTENSION, add};
use super::names::label;
use crate::node::Node;

pub(super) fn translate<'a>(context: &mut Context<'a>, draft: &mut Draft<'a>) {
    let (ports, networks) = (draft.take_items("ports"), draft.take("networks"));
    let mut segments: Vec<&str> =
        networks.into_iter().flat_map(Node::entries).map(|(it, _)| it).collect();
    draft.take("links");
    // Docker never has two containers with one name.
    draft.is_exclusive |=
        draft.take("container_name").is_some() && !context.target.existing.has_older_masters;
    // Its sidecars can follow only one instance, and its health may depend on them.
    let joining = format!("service:{}", draft.name);
    draft.is_exclusive |= context.services.values().any(|it| it.str_of("network_mode") == joining);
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
    let is_internal = |name: &&str| {
        context.resource("networks", name).is_some_and(|it| it.str_of("internal") == "true")
    };
    let is_internal =
        networks.is_some() && !segments.is_empty() && segments.iter().all(is_internal);
    let segments = segments.into_iter().map(Into::into).collect();
    let mut cluster =
        ClusterNetwork { segments, internal: is_internal, ..ClusterNetwork::default() };
    if is_internal {
        let reason = "all networks of the service are internal; add one that is not";
        context.ignore(draft.node, &["ports"], reason);
    }
    if draft.kind == Kind::Service {
        cluster.aliases.extend(aliases(context, draft));
        for port in ports.iter().filter(|_| !is_internal) {
            publish(context, draft, port, &mut cluster);
        }
    } else {
        context.ignore(draft.node, &["ports"], "a job publishes no ports; remove them");
    }
    draft.service.template.network = Network::Cluster(cluster);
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

/// Counts the values that contain an address.
fn mentions(node: &Node, address: &str) -> usize {
    let text = node.as_str();
    let mut ends = text.match_indices(address).map(|(at, _)| &text[at + address.len()..]);
    let own = ends.any(|rest| !rest.starts_with(|it: char| it.is_ascii_hexdigit()));
    let children = node.items().iter().chain(node.entries().map(|(_, it)| it));
    usize::from(own) + children.map(|it| mentions(it, address)).sum::<usize>()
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
        } else if mentions(&context.project.model, it.as_str()) > 1 {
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
    let unused = ["driver_opts", "enable_ipv4", "enable_ipv6", "labels"];
    context.ignore(network, &unused, "all services are on the cluster's IPv4 network; remove it");
    let is_named = network.str_of("name") != format!("{}_{name}", context.project.name);
    if let Some(it) = network.get("external").or(network.get("name").filter(|_| is_named)) {
        context.warn(it, format!("the network joins only this project's services; admit others with `allow` in {EXTENSION}"));
    }
}

/// Returns the names that a service asks for, apart from its own.
fn claims<'a>(context: &Context<'a>, name: &str, service: &'a Node) -> Vec<(String, &'a Node)> {
    let own = ["container_name", "hostname"].into_iter().filter_map(|key| service.get(key));
    let own = own.filter(|it| !it.as_str().contains(NODE_HOSTNAME));
    let attached = service.entries_of("networks").flat_map(|(_, it)| it.items_of("aliases"));
    let mut all: Vec<_> =
        own.chain(attached).map(|it| (it.as_str().to_ascii_lowercase(), it)).collect();
    for link in context.services.values().copied().flat_map(|it| it.items_of("links")) {
        let alias = link.as_str().split_once(':').filter(|(target, _)| *target == name);
        all.extend(alias.map(|(_, it)| (it.to_ascii_lowercase(), link)));
    }
    all
}

/// Returns the further names of a service. A name belongs to the service that has it, or else to the first that asks.
fn aliases<'a>(context: &mut Context<'a>, draft: &Draft<'a>) -> BTreeSet<String> {
    let mut aliases = BTreeSet::from([draft.name.to_ascii_lowercase()]);
    for (alias, node) in claims(context, draft.name, draft.node) {
        let services = || context.services.iter().map(|(name, it)| (*name, *it));
        let named =
            services().find(|(it, _)| it.eq_ignore_ascii_case(&alias) || label(it) == alias);
        let mut serving = services().filter(|(it, _)| context.kind(it) == Kind::Service);
        let first =
            || serving.find(|(name, it)| claims(context, name, it).iter().any(|it| it.0 == alias));
        match named.or_else(first) {
            Some((other, _)) if other != draft.name => {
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
    if first != last {
        context.warn(port, format!("only port {first} is published, and it reaches all instances"));
    }
    if let Some(it) = port.get("mode").filter(|it| it.as_str() != "ingress") {
        context.warn(it, "ignored: the port reaches all instances; use `network_mode: host`");
    }
    add(&mut cluster.published, PublishedPort { port: number, target, protocol, loopback });
}
