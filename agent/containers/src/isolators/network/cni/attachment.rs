//! Adds and deletes one network interface of a container by invoking CNI plugins.

use std::fs::File;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::config::{Network, maps_ports};
use super::host_ports::{Port, Ports};
use super::plugin::{self, PluginError};
use super::{bridge, cluster, port_mapper};
use crate::container::namespaces;
use crate::isolators::network::dns_relay::DnsRelay;
use crate::isolators::network::kernel::conntrack;
use crate::isolators::network::kernel::links::Links;

/// The built-in plugin that brings up `lo`.
pub(super) const LOOPBACK_PLUGIN: &str = "mesolith-loopback";

/// Everything needed to detach an interface, even if the network's configuration has changed since.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Attachment {
    pub(super) network: Network,
    /// Name of the interface in the container.
    pub(super) interface: String,
    /// The container's port mappings and labels, as passed to plugins.
    pub(super) runtime: Value,
    pub(super) labels: Value,
    /// The result of the last plugin, or null before the first.
    pub(super) result: Value,
    #[serde(default)]
    pub(super) mapped: Mapped,
}

/// Which of the requested ports are currently mapped.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) enum Mapped {
    #[default]
    All,
    Only(Ports),
    /// An update is in progress, and any of these may be mapped.
    Changing(Ports),
}

/// The plugin directories and the container that plugins are called for.
#[derive(Debug, Clone, Copy)]
pub(super) struct PluginContext<'a> {
    pub(super) plugins: &'a [PathBuf],
    pub(super) cluster: &'a network::host::Member,
    pub(super) relay: &'a DnsRelay,
    pub(super) container_id: &'a str,
    /// Path of the container's network namespace.
    pub(super) namespace: &'a Path,
    /// Locked while plugins run for the container.
    pub(super) lock: &'a File,
}

impl Attachment {
    fn mappings(&self) -> impl Iterator<Item = (Port, &Value)> {
        let mappings = self.runtime["portMappings"].as_array().into_iter().flatten();
        mappings.filter_map(|it| {
            Some(((it["hostPort"].as_u64()? as u32, it["protocol"].as_str()?.into()), it))
        })
    }

    /// Returns the requested host ports.
    pub(super) fn requested(&self) -> Ports {
        self.mappings().map(|(port, _)| port).collect()
    }

    /// Returns the host ports that may currently be mapped.
    pub(super) fn ports(&self) -> Ports {
        match &self.mapped {
            Mapped::All => self.requested(),
            Mapped::Only(ports) | Mapped::Changing(ports) => ports.clone(),
        }
    }

    pub(super) fn is_changing(&self) -> bool {
        matches!(self.mapped, Mapped::Changing(_))
    }

    /// Returns whether its mappings can be removed separately. The first plugin would delete the interface with them.
    pub(super) fn can_remap(&self) -> bool {
        self.mappings().next().is_some() && !self.network.plugins.first().is_some_and(maps_ports)
    }

    /// Returns a copy with only the port mapping plugins.
    fn mappers(&self) -> Self {
        let mut mappers = self.clone();
        mappers.network.plugins.retain(maps_ports);
        mappers
    }

    /// Removes all mappings, because plugins cannot remove one, and flushes the flows of the `removed` ports.
    pub(super) fn unmap(&self, context: PluginContext<'_>, removed: &Ports) -> Result<(), String> {
        self.mappers().remove(context).map_err(|error| error.message)?;
        let ports = removed.iter().filter(|(_, protocol)| protocol != "tcp");
        let ports: Vec<_> = ports.map(|(port, _)| (u64::from(*port), u64::from(*port))).collect();
        conntrack::flush_forwarded(&ports, &self.addresses());
        Ok(())
    }

    /// Maps a subset of the requested ports again.
    pub(super) fn map(&self, context: PluginContext<'_>, ports: &Ports) -> Result<(), String> {
        let mut mappers = self.mappers();
        let selected = self.mappings().filter(|(port, _)| ports.contains(port));
        mappers.runtime["portMappings"] = selected.map(|(_, mapping)| mapping.clone()).collect();
        mappers.add(context)
    }

    pub(super) fn add(&mut self, context: PluginContext<'_>) -> Result<(), String> {
        for plugin in self.network.plugins.clone() {
            let output = self.call("ADD", &plugin, context).map_err(|error| error.message)?;
            self.result = serde_json::from_slice(&output).map_err(|error| {
                format!("CNI plugin {} returned invalid JSON: {error}", plugin["type"])
            })?;
        }
        Ok(())
    }

    /// Adds the firewall rules of the built-in plugins again, if they are missing, and keeps them in place.
    pub(super) fn restore_rules(&self, context: PluginContext<'_>) -> Result<(), String> {
        for plugin in &self.network.plugins {
            if plugin["type"] == bridge::PLUGIN {
                bridge::restore(plugin, context.relay).map_err(|error| error.to_string())?;
            } else if plugin["type"] == port_mapper::PLUGIN && !self.is_changing() {
                let mut mapper = self.clone();
                mapper.network.plugins = vec![plugin.clone()];
                mapper.map(context, &self.ports())?;
            }
        }
        Ok(())
    }

    /// Calls DEL on every plugin. A transient error takes precedence over others.
    pub(super) fn remove(&self, context: PluginContext<'_>) -> Result<(), PluginError> {
        let plugins = self.network.plugins.iter().rev();
        let errors = plugins.filter_map(|plugin| self.call("DEL", plugin, context).err());
        errors.min_by_key(|error| !error.is_transient).map_or(Ok(()), Err)
    }

    /// Returns the container's addresses in this network. Results before CNI 0.3.0 have `ip4` and `ip6` instead of `ips`.
    pub(super) fn addresses(&self) -> Vec<IpAddr> {
        let current = self.result["ips"].as_array().into_iter().flatten().map(|ip| &ip["address"]);
        let all = current.chain(["ip4", "ip6"].map(|key| &self.result[key]["ip"]));
        all.filter_map(|address| address.as_str()?.split('/').next()?.parse().ok()).collect()
    }

    pub(super) fn gateway(&self) -> Option<IpAddr> {
        let entries = [&self.result["ips"][0], &self.result["ip4"], &self.result["ip6"]];
        entries.iter().find_map(|entry| entry["gateway"].as_str()?.parse().ok())
    }

    fn call(
        &self,
        command: &str,
        plugin: &Value,
        context: PluginContext<'_>,
    ) -> Result<Vec<u8>, PluginError> {
        let (name, config) =
            (plugin["type"].as_str().unwrap_or_default(), self.plugin_config(plugin));
        let named = |error: PluginError| PluginError {
            message: format!(
                "CNI plugin '{name}' of network '{}' {}",
                self.network.name, error.message
            ),
            ..error
        };
        let owner = format!("{} {}", context.namespace.display(), self.interface);
        let unchanged = |()| self.result.clone();
        let result = match (name, command) {
            (LOOPBACK_PLUGIN, _) => {
                Links::of(context.namespace).and_then(|it| it.set_up("lo")).map(unchanged)
            }
            (bridge::PLUGIN, "ADD") => {
                bridge::add(&config, context.namespace, &self.interface, context.relay)
            }
            (bridge::PLUGIN, _) => {
                bridge::delete(context.namespace, &self.interface).map(unchanged)
            }
            (cluster::PLUGIN, "ADD") => {
                cluster::add(context.cluster, &config, context.namespace, &self.interface)
            }
            (cluster::PLUGIN, _) => context.cluster.detach(context.namespace).map(unchanged),
            (port_mapper::PLUGIN, "ADD") => {
                port_mapper::add(&config, &owner, &self.addresses()).map(unchanged)
            }
            (port_mapper::PLUGIN, _) => port_mapper::delete(&config, &owner).map(unchanged),
            _ => {
                return plugin::run(
                    self.command_line(command, name, context)?,
                    &config,
                    context.lock,
                )
                .map_err(named);
            }
        };
        result.map(|result| result.to_string().into_bytes()).map_err(|error| named(error.into()))
    }

    fn command_line(
        &self,
        command: &str,
        name: &str,
        context: PluginContext<'_>,
    ) -> Result<Command, String> {
        let candidates = context.plugins.iter().map(|directory| directory.join(name));
        let Some(program) = candidates.into_iter().find(|program| program.exists()) else {
            return Err(format!("cannot find CNI plugin '{name}' in --network-cni-plugins-dir"));
        };
        let path = std::env::join_paths(context.plugins).map_err(|error| error.to_string())?;
        let mut command_line = Command::new(program);
        command_line
            .env("CNI_COMMAND", command)
            .env("CNI_CONTAINERID", context.container_id)
            .env("CNI_IFNAME", &self.interface)
            .env("CNI_PATH", path);
        // After a reboot it is an empty file, and plugins release the remaining resources without it.
        if command == "ADD" || namespaces::is_persisted(context.namespace) {
            command_line.env("CNI_NETNS", context.namespace);
        }
        Ok(command_line)
    }

    /// Builds the configuration that one plugin receives.
    fn plugin_config(&self, plugin: &Value) -> Value {
        let mut plugin_config = plugin.clone();
        plugin_config["name"] = json!(self.network.name);
        plugin_config["cniVersion"] = json!(self.network.version);
        if maps_ports(plugin) {
            plugin_config["runtimeConfig"] = self.runtime.clone();
        }
        plugin_config["args"]["org.apache.mesos"] = json!({ "network_info": self.labels });
        // Plugins read requested addresses here (CONVENTIONS.md of the CNI specification).
        let requested = self.labels["ip_addresses"].as_array().into_iter().flatten();
        let requested: Vec<_> = requested.filter_map(|it| it["ip_address"].as_str()).collect();
        if !requested.is_empty() {
            plugin_config["args"]["cni"]["ips"] = json!(requested);
        }
        if !self.result.is_null() {
            plugin_config["prevResult"] = self.result.clone();
        }
        plugin_config
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Attaches a container to a network whose only plugin is this script.
    fn add(script: &str) -> Result<Attachment, String> {
        let directory = tempfile::tempdir().expect("a temporary directory");
        // Another process writes it: a descriptor of this one could be inherited, and `exec` would fail with `ETXTBSY`.
        let write = r#"printf '#!/bin/sh\n%s\n' "$1" > "$0" && chmod 755 "$0""#;
        let program = directory.path().join("test");
        let written = Command::new("sh").arg("-c").arg(write).arg(&program).arg(script).status();
        assert!(written.expect("a shell").success());
        let plugins = vec![json!({ "type": "test", "capabilities": { "portMappings": true } })];
        let network = Network { name: "n".to_owned(), version: "0.4.0".to_owned(), plugins };
        let runtime = json!({ "portMappings": [] });
        let (interface, labels, result) =
            ("eth0".to_owned(), json!({ "groups": ["g"] }), Value::Null);
        let mapped = Mapped::All;
        let mut attachment = Attachment { network, interface, runtime, labels, result, mapped };
        let plugins = [directory.path().to_owned()];
        let namespace = Path::new("/proc/self/ns/net");
        let lock = File::create_new(directory.path().join("lock")).expect("a file");
        attachment.add(PluginContext {
            plugins: &plugins,
            cluster: &network::host::Member::default(),
            relay: &DnsRelay::default(),
            container_id: "c",
            namespace,
            lock: &lock,
        })?;
        Ok(attachment)
    }

    #[test]
    fn plugins_receive_the_config_and_return_addresses() {
        let script = r#"cat > /dev/null; [ "$CNI_COMMAND $CNI_CONTAINERID $CNI_IFNAME" = "ADD c eth0" ] &&
            echo '{"ips":[{"address":"10.1.2.3/24"},{"address":"fd00::1/64"},{"address":"x"}]}'"#;
        let addresses = add(script).expect("added").addresses();
        let addresses: Vec<_> = addresses.iter().map(ToString::to_string).collect();
        assert_eq!(addresses, ["10.1.2.3", "fd00::1"]);
        let attachment = add("cat").expect("the plugin echoes its config");
        let plugin_config = [&attachment.result["name"], &attachment.result["cniVersion"]];
        assert_eq!(plugin_config, [&json!("n"), &json!("0.4.0")]);
        assert_eq!(attachment.result["runtimeConfig"], attachment.runtime);
        let info = &attachment.result["args"]["org.apache.mesos"]["network_info"];
        assert_eq!(*info, json!({ "groups": ["g"] }));
    }

    #[test]
    fn a_plugins_background_processes_are_not_awaited() {
        add(r#"(while [ -e "$0" ]; do sleep 0.1; done) & echo {}"#).expect("added");
    }

    #[test]
    fn plugin_errors_include_the_cause() {
        let error = add(r#"echo '{"msg":"no more addresses"}'; exit 1"#).expect_err("failed");
        assert_eq!(error, "CNI plugin 'test' of network 'n' failed: no more addresses");
        let error =
            add(r#"echo '{"msg":"a","details":"b"}'; echo c >&2; exit 1"#).expect_err("failed");
        assert!(error.ends_with("failed: a; b; c"), "{error}");
        assert!(add("exit 1").expect_err("failed").contains("no error message"));
        assert!(add("echo x").expect_err("no JSON").contains("invalid JSON"));
    }
}
