//! The built-in plugin that maps host ports, for the default bridge and in place of `mesos-cni-port-mapper`.

use std::io;
use std::net::IpAddr;

use serde_json::{Value, json};

use crate::isolators::network::kernel::conntrack;
use crate::isolators::network::kernel::iptables::{self, Firewall, Rule};

pub(super) const PLUGIN: &str = "mesolith-port-mapper";
pub(super) const MESOS_PLUGIN: &str = "mesos-cni-port-mapper";

/// Converts a `mesos-cni-port-mapper` configuration to its delegate followed by this plugin.
pub(super) fn translate(config: &Value) -> Result<[Value; 2], String> {
    let mut delegate = config["delegate"].clone();
    let fields = delegate
        .as_object_mut()
        .ok_or_else(|| format!("{MESOS_PLUGIN} requires a 'delegate' object"))?;
    if let Some(args) = config.get("args") {
        fields.entry("args").or_insert_with(|| args.clone());
    }
    let mapper = json!({ "type": PLUGIN, "excludeDevices": config["excludeDevices"], "capabilities": { "portMappings": true } });
    Ok([delegate, mapper])
}

/// Forwards the host ports in `config` to the container's IPv4 address.
pub(super) fn add(config: &Value, owner: &str, addresses: &[IpAddr]) -> io::Result<()> {
    if mappings(config).is_empty() {
        return Ok(());
    }
    let address = addresses.iter().find(|address| address.is_ipv4());
    let address = address.ok_or_else(|| io::Error::other("the container has no IPv4 address"))?;
    // Only the default bridge routes loopback traffic.
    let destination = if config["loopback"] == true { "" } else { "! -d 127.0.0.0/8 " };
    let (mut rules, mut datagram_ports) = (Vec::new(), Vec::new());
    for mapping in mappings(config) {
        let (host_port, container_port) =
            (port(&mapping["hostPort"])?, port(&mapping["containerPort"])?);
        let destination = match &mapping["hostIP"] {
            Value::Null => destination.to_owned(),
            address => format!("-d {} ", word(address)?),
        };
        let matches =
            format!("{destination}-p {} --dport {host_port}", word(&mapping["protocol"])?);
        for device in config["excludeDevices"].as_array().into_iter().flatten() {
            rules.push(Rule::new(
                "nat",
                "PREROUTING",
                format!("-i {} {matches} -j RETURN", word(device)?),
            ));
        }
        rules.extend(Rule::forward(&matches, &format!("{address}:{container_port}")));
        if mapping["protocol"] != "tcp" {
            datagram_ports.push((host_port, host_port));
        }
    }
    Firewall::lock()?.replace(owner, &rules)?;
    conntrack::flush_host_ports(&datagram_ports);
    Ok(())
}

pub(super) fn delete(config: &Value, owner: &str) -> io::Result<()> {
    // Without iptables, no rule was added.
    if mappings(config).is_empty() || iptables::check().is_err() {
        return Ok(());
    }
    Firewall::lock()?.replace(owner, &[])
}

fn mappings(config: &Value) -> &[Value] {
    config["runtimeConfig"]["portMappings"].as_array().map_or(&[], Vec::as_slice)
}

fn port(value: &Value) -> io::Result<u64> {
    let port = value.as_u64().filter(|port| (1..=65_535).contains(port));
    port.ok_or_else(|| io::Error::other(format!("port {value} is not between 1 and 65535")))
}

fn word(value: &Value) -> io::Result<&str> {
    let is_word = |text: &&str| {
        !text.is_empty() && text.chars().all(|it| it.is_ascii_alphanumeric() || "-_.+".contains(it))
    };
    value.as_str().filter(is_word).ok_or_else(|| io::Error::other(format!("invalid name {value}")))
}
