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
use super::{bridge, port_mapper};
use crate::container::namespaces;
use crate::isolators::network::kernel::conntrack;
use crate::isolators::network::kernel::links::Links;

/// The built-in plugin that brings up `lo`.
pub(super) const LOOPBACK_PLUGIN: &str = "mesolith-loopback";

/// All that it takes to undo what plugins did, whatever has become of their network's description.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Attachment {
    pub(super) network: Network,
    /// Name of the interface in the container.
    pub(super) interface: String,
    /// What plugins are told of this container: its ports and labels.
    pub(super) runtime: Value,
    pub(super) labels: Value,
    /// What the last plugin said; null as long as none has.
    pub(super) result: Value,
    #[serde(default)]
    pub(super) mapped: Mapped,
}

/// Which of the ports that a container has asked for lead to it.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) enum Mapped {
    #[default]
    All,
    Only(Ports),
    /// Plugins have begun to change that: it may be any of these.
    Changing(Ports),
}

/// Where plugins are, and for whom they work.
#[derive(Debug, Clone, Copy)]
pub(super) struct Site<'a> {
    pub(super) plugins: &'a [PathBuf],
    pub(super) container_id: &'a str,
    /// The file that stands for the container's network namespace.
    pub(super) namespace: &'a Path,
    /// Locked for as long as plugins work for the container.
    pub(super) lock: &'a File,
}

impl Attachment {
    fn mappings(&self) -> impl Iterator<Item = (Port, &Value)> {
        let mappings = self.runtime["portMappings"].as_array().into_iter().flatten();
        mappings.filter_map(|it| {
            Some(((it["hostPort"].as_u64()? as u32, it["protocol"].as_str()?.into()), it))
        })
    }

    /// The ports of the machine that were to be mapped.
    pub(super) fn asked(&self) -> Ports {
        self.mappings().map(|(port, _)| port).collect()
    }

    /// Those of them that may be so now.
    pub(super) fn ports(&self) -> Ports {
        match &self.mapped {
            Mapped::All => self.asked(),
            Mapped::Only(ports) | Mapped::Changing(ports) => ports.clone(),
        }
    }

    pub(super) fn is_changing(&self) -> bool {
        matches!(self.mapped, Mapped::Changing(_))
    }

    /// Whether it has mappings that can be undone alone. The first plugin would take the interface away with them.
    pub(super) fn can_remap(&self) -> bool {
        self.mappings().next().is_some() && !self.network.plugins.first().is_some_and(maps_ports)
    }

    /// The same with no other plugins than those that map ports.
    fn mappers(&self) -> Self {
        let mut mappers = self.clone();
        mappers.network.plugins.retain(maps_ports);
        mappers
    }

    /// Undoes all of its mappings: plugins know no other way to undo one. Nothing reaches it any more by those that are `going`.
    pub(super) fn unmap(&self, site: Site<'_>, going: &Ports) -> Result<(), String> {
        self.mappers().remove(site).map_err(|error| error.message)?;
        let ports = going.iter().filter(|(_, protocol)| protocol != "tcp");
        let ports: Vec<_> = ports.map(|(port, _)| (u64::from(*port), u64::from(*port))).collect();
        conntrack::flush_forwarded(&ports, &self.addresses());
        Ok(())
    }

    /// Makes some of its mappings again.
    pub(super) fn map(&self, site: Site<'_>, ports: &Ports) -> Result<(), String> {
        let mut mappers = self.mappers();
        let wanted = self.mappings().filter(|(port, _)| ports.contains(port));
        mappers.runtime["portMappings"] = wanted.map(|(_, mapping)| mapping.clone()).collect();
        mappers.add(site)
    }

    pub(super) fn add(&mut self, site: Site<'_>) -> Result<(), String> {
        for plugin in self.network.plugins.clone() {
            let said = self.call("ADD", &plugin, site).map_err(|error| error.message)?;
            self.result = serde_json::from_slice(&said).map_err(|error| {
                format!("CNI plugin {} returned invalid JSON: {error}", plugin["type"])
            })?;
        }
        Ok(())
    }

    /// Calls DEL on every plugin. A transient error takes precedence over others.
    pub(super) fn remove(&self, site: Site<'_>) -> Result<(), PluginError> {
        let plugins = self.network.plugins.iter().rev();
        let errors = plugins.filter_map(|plugin| self.call("DEL", plugin, site).err());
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

    fn call(&self, command: &str, plugin: &Value, site: Site<'_>) -> Result<Vec<u8>, PluginError> {
        let (name, config) = (plugin["type"].as_str().unwrap_or_default(), self.told(plugin));
        let named = |error: PluginError| PluginError {
            message: format!(
                "CNI plugin '{name}' of network '{}' {}",
                self.network.name, error.message
            ),
            ..error
        };
        let owner = format!("{} {}", site.namespace.display(), self.interface);
        let unchanged = |()| self.result.clone();
        let result = match (name, command) {
            (LOOPBACK_PLUGIN, _) => {
                Links::of(site.namespace).and_then(|it| it.set_up("lo")).map(unchanged)
            }
            (bridge::PLUGIN, "ADD") => bridge::add(&config, site.namespace, &self.interface),
            (bridge::PLUGIN, _) => bridge::delete(site.namespace, &self.interface).map(unchanged),
            (port_mapper::PLUGIN, "ADD") => {
                port_mapper::add(&config, &owner, &self.addresses()).map(unchanged)
            }
            (port_mapper::PLUGIN, _) => port_mapper::delete(&config, &owner).map(unchanged),
            _ => {
                return plugin::run(self.command_line(command, name, site)?, &config, site.lock)
                    .map_err(named);
            }
        };
        result.map(|result| result.to_string().into_bytes()).map_err(|error| named(error.into()))
    }

    fn command_line(&self, command: &str, name: &str, site: Site<'_>) -> Result<Command, String> {
        let known = site.plugins.iter().map(|directory| directory.join(name));
        let Some(program) = known.into_iter().find(|program| program.exists()) else {
            return Err(format!("cannot find CNI plugin '{name}' in --network-cni-plugins-dir"));
        };
        let path = std::env::join_paths(site.plugins).map_err(|error| error.to_string())?;
        let mut command_line = Command::new(program);
        command_line
            .env("CNI_COMMAND", command)
            .env("CNI_CONTAINERID", site.container_id)
            .env("CNI_IFNAME", &self.interface)
            .env("CNI_PATH", path);
        // After a reboot it is an empty file, and plugins free what is left without it.
        if command == "ADD" || namespaces::is_kept(site.namespace) {
            command_line.env("CNI_NETNS", site.namespace);
        }
        Ok(command_line)
    }

    /// What one plugin gets to read.
    fn told(&self, plugin: &Value) -> Value {
        let mut told = plugin.clone();
        told["name"] = json!(self.network.name);
        told["cniVersion"] = json!(self.network.version);
        if maps_ports(plugin) {
            told["runtimeConfig"] = self.runtime.clone();
        }
        told["args"]["org.apache.mesos"] = json!({ "network_info": self.labels });
        // where plugins look for the addresses that are asked for (CONVENTIONS.md of the Container Network Interface)
        let asked = self.labels["ip_addresses"].as_array().into_iter().flatten();
        let asked: Vec<_> = asked.filter_map(|it| it["ip_address"].as_str()).collect();
        if !asked.is_empty() {
            told["args"]["cni"]["ips"] = json!(asked);
        }
        if !self.result.is_null() {
            told["prevResult"] = self.result.clone();
        }
        told
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Adds a container to a network whose one plugin is this script.
    fn add(script: &str) -> Result<Attachment, String> {
        let directory = tempfile::tempdir().expect("a temporary directory");
        // Written by another process: what this one has open others may inherit, and then it cannot be run.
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
        attachment.add(Site { plugins: &plugins, container_id: "c", namespace, lock: &lock })?;
        Ok(attachment)
    }

    #[test]
    fn plugins_are_told_and_say_the_addresses() {
        let script = r#"cat > /dev/null; [ "$CNI_COMMAND $CNI_CONTAINERID $CNI_IFNAME" = "ADD c eth0" ] &&
            echo '{"ips":[{"address":"10.1.2.3/24"},{"address":"fd00::1/64"},{"address":"x"}]}'"#;
        let addresses = add(script).expect("added").addresses();
        let addresses: Vec<_> = addresses.iter().map(ToString::to_string).collect();
        assert_eq!(addresses, ["10.1.2.3", "fd00::1"]);
        let attachment = add("cat").expect("it says what it was told");
        let told = [&attachment.result["name"], &attachment.result["cniVersion"]];
        assert_eq!(told, [&json!("n"), &json!("0.4.0")]);
        assert_eq!(attachment.result["runtimeConfig"], attachment.runtime);
        let info = &attachment.result["args"]["org.apache.mesos"]["network_info"];
        assert_eq!(*info, json!({ "groups": ["g"] }));
    }

    #[test]
    fn what_a_plugin_leaves_running_is_not_waited_for() {
        add(r#"(while [ -e "$0" ]; do sleep 0.1; done) & echo {}"#).expect("added");
    }

    #[test]
    fn why_a_plugin_fails_is_told() {
        let error = add(r#"echo '{"msg":"no more addresses"}'; exit 1"#).expect_err("failed");
        assert_eq!(error, "CNI plugin 'test' of network 'n' failed: no more addresses");
        let error =
            add(r#"echo '{"msg":"a","details":"b"}'; echo c >&2; exit 1"#).expect_err("failed");
        assert!(error.ends_with("failed: a; b; c"), "{error}");
        assert!(add("exit 1").expect_err("failed").contains("no error message"));
        assert!(add("echo x").expect_err("no JSON").contains("invalid JSON"));
    }
}
