//! Adds and deletes one network interface of a container by invoking CNI plugins.

use std::fs::File;
use std::io::{self, Read, Seek};
use std::net::IpAddr;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use rustix::fs::{MemfdFlags, memfd_create};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::config::{Network, maps_ports};
use super::conntrack;
use super::host_ports::{Port, Ports};
use crate::container::namespaces;

/// How long a plugin may take.
pub(super) const PLUGIN_LIMIT: Duration = Duration::from_secs(60);
/// Pause between two looks at a plugin that runs.
pub(super) const PAUSE: Duration = Duration::from_millis(2);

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
        self.mappers().remove(site)?;
        if let Err(error) = conntrack::forget(going, &self.addresses()) {
            let container_id = site.container_id;
            tracing::warn!(container_id, %error, "cannot flush conntrack entries; UDP traffic may still go to the previous container");
        }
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
            let said = self.call("ADD", &plugin, site)?;
            self.result = serde_json::from_slice(&said).map_err(|error| {
                format!("CNI plugin {} returned invalid JSON: {error}", plugin["type"])
            })?;
        }
        Ok(())
    }

    /// Undoes as much as can be undone; the first problem is told.
    pub(super) fn remove(&self, site: Site<'_>) -> Result<(), String> {
        let plugins = self.network.plugins.iter().rev();
        let undone: Vec<_> = plugins.map(|plugin| self.call("DEL", plugin, site)).collect();
        undone.into_iter().try_for_each(|undone| undone.map(drop))
    }

    /// The container's addresses in this network.
    pub(super) fn addresses(&self) -> Vec<IpAddr> {
        let known = self.result["ips"].as_array().into_iter().flatten();
        let addresses = known.filter_map(|ip| ip["address"].as_str()?.split('/').next());
        addresses.filter_map(|address| address.parse().ok()).collect()
    }

    fn call(&self, command: &str, plugin: &Value, site: Site<'_>) -> Result<Vec<u8>, String> {
        let name = plugin["type"].as_str().unwrap_or_default();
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
        // One that outlives its agent still has this open, and so keeps the next agent from disturbing it.
        let lock = site.lock.try_clone().map_err(|error| error.to_string())?;
        command_line.stderr(lock);
        run(command_line, self.told(plugin).to_string().as_bytes())
            .map_err(|why| format!("CNI plugin '{name}' of network '{}' {why}", self.network.name))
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

/// Runs a plugin to its end. It reads and writes files: at a pipe it, or what it leaves running, could keep us waiting.
fn run(mut command: Command, told: &[u8]) -> Result<Vec<u8>, String> {
    let in_words = |error: io::Error| format!("cannot be started: {error}");
    let mut start = || {
        let file = || memfd_create("plugin", MemfdFlags::CLOEXEC).map(File::from);
        let (stdin, stdout) = (file()?, file()?);
        stdin.write_all_at(told, 0)?;
        Ok((command.stdin(stdin).stdout(stdout.try_clone()?).spawn()?, stdout))
    };
    let (mut child, mut stdout) = start().map_err(in_words)?;
    let started = Instant::now();
    let status = loop {
        if let Some(status) = child.try_wait().map_err(in_words)? {
            break status;
        }
        if started.elapsed() > PLUGIN_LIMIT {
            let _ = child.kill();
            let _ = child.wait();
            return Err(format!("timed out after {} s", PLUGIN_LIMIT.as_secs()));
        }
        std::thread::sleep(PAUSE);
    };
    let mut said = Vec::new();
    stdout.rewind().and_then(|()| stdout.read_to_end(&mut said)).map_err(in_words)?;
    if status.success() {
        return Ok(said);
    }
    let why: Value = serde_json::from_slice(&said).unwrap_or_default();
    Err(format!("failed: {}", why["msg"].as_str().unwrap_or("no error message")))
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
        let lock = File::create(directory.path().join("lock")).expect("a file");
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
        assert!(add("exit 1").expect_err("failed").contains("no error message"));
        assert!(add("echo x").expect_err("no JSON").contains("invalid JSON"));
    }
}
