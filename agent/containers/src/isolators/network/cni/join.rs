//! Creates a container's network namespace, attaches its networks, and writes its `hosts` and `resolv.conf`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::PoisonError;

use agent_config::dns::Dns;
use durable_file::Writer;
use nix::sched::CloneFlags;
use protocol::v1;
use serde_json::{Value, json};

use super::attachment::{Attachment, LOOPBACK_PLUGIN, Mapped, PluginContext};
use super::config::Network;
use super::host_ports::{self, port_of};
use super::records::{attachments, lock, persist};
use super::{LOOPBACK, NONE, Networks, bridge, cluster};
use crate::container::{Container, namespaces};
use crate::isolators::network::resolver;

impl Networks {
    /// Joins all networks, unless another task of the executor has done so.
    pub(super) fn join(
        &self,
        id: &str,
        requested: &[v1::NetworkInfo],
        name: &str,
        container: &Container,
    ) -> Result<(), String> {
        let container_lock = self.container_lock(id);
        let _guard = container_lock.lock().unwrap_or_else(PoisonError::into_inner);
        if self.has_joined(id) {
            return Ok(());
        }
        // A killed agent may have left a partial attachment, and ADD cannot be repeated.
        self.undo_or_warn(id);
        if self.directory_of(id).exists() {
            return Err("CNI cleanup of a previous attachment is still pending".to_owned());
        }
        let inherited = container.predecessor().and_then(|from| self.take_over(from, id));
        let joined = match inherited {
            Some(attached) => self.write_etc_files(id, &attached, name, container),
            None => self.attach_all(id, requested, name, container),
        };
        // Cleans up now: an executor may keep running with tasks that have their own networks.
        if joined.is_ok() {
            self.track(id);
        } else {
            self.undo_or_warn(id);
        }
        joined
    }

    /// Moves the namespace of a slot's terminated container to its successor, and returns its attachments. Other plugins than
    /// the cluster network's know their containers by id, so their namespaces are not moved.
    fn take_over(&self, from: &str, to: &str) -> Option<Vec<Attachment>> {
        let container_lock = self.container_lock(from);
        let _guard = container_lock.lock().unwrap_or_else(PoisonError::into_inner);
        let (old, new) = (self.directory_of(from), self.directory_of(to));
        let mut attached = attachments(&old);
        attached.retain(|attachment| attachment.interface != LOOPBACK);
        let is_movable = |it: &Attachment| it.network.name == network::model::NAME;
        if !self.has_joined(from) || !attached.iter().all(is_movable) {
            return None;
        }
        // A task can write to both. Without `hosts`, recovery detaches the namespace under either name.
        ["hosts", "resolv.conf"]
            .iter()
            .try_for_each(|file| fs::remove_file(old.join(file)))
            .ok()?;
        let rename = || fs::rename(&old, &new);
        let moved = if attached.is_empty() {
            rename()
        } else {
            self.cluster.move_namespace(&old.join("ns"), &new.join("ns"), rename)
        };
        if let Err(error) = &moved {
            tracing::debug!(container_id = to, %error, "cannot take over the network of a slot");
        }
        moved.ok().map(|()| attached)
    }

    fn attach_all(
        &self,
        id: &str,
        requested: &[v1::NetworkInfo],
        name: &str,
        container: &Container,
    ) -> Result<(), String> {
        let directory = self.directory_of(id);
        let namespace = directory.join("ns");
        fs::create_dir_all(&directory)
            .and_then(|()| namespaces::persist(&namespace, "net", CloneFlags::CLONE_NEWNET))
            .map_err(|error| format!("cannot create a network namespace: {error}"))?;
        let lock = lock(&directory)?;
        let context = self.context(id, &namespace, &lock);
        let addresses = &container.settings.host_addresses;
        let loopback = json!({ "type": LOOPBACK_PLUGIN });
        let (network_name, version) = (LOOPBACK.to_owned(), "0.4.0".to_owned());
        let network = Network { name: network_name, version, plugins: vec![loopback] };
        attach(context, &directory, LOOPBACK, network, &v1::NetworkInfo::default(), addresses)?;
        let (mut attached, mut named) = (Vec::new(), BTreeSet::new());
        for (number, info) in requested.iter().enumerate() {
            let network = match self.find(info.name()) {
                _ if info.name() == network::model::NAME => cluster::network(container),
                Err(_) if info.name() == bridge::NETWORK => self.default_bridge()?,
                Err(_) if info.name() == NONE && info.port_mappings.is_empty() => continue,
                found => found?,
            };
            if !named.insert(info.name()) {
                return Err(format!("network '{}' is listed twice", info.name()));
            }
            if !info.port_mappings.is_empty() && !network.maps_ports() {
                return Err(format!("network '{}' does not support port mappings", info.name()));
            }
            for mapping in &info.port_mappings {
                self.ports.take(id, port_of(mapping))?;
                host_ports::check_unused(
                    &port_of(mapping),
                    addresses.get(&mapping.host_port).copied(),
                )?;
            }
            let joined =
                attach(context, &directory, &format!("eth{number}"), network, info, addresses)?;
            attached.push(joined);
        }
        self.write_etc_files(id, &attached, name, container)
    }

    /// Writes `resolv.conf`, and then `hosts`, which marks the attachment as complete.
    fn write_etc_files(
        &self,
        id: &str,
        attached: &[Attachment],
        name: &str,
        container: &Container,
    ) -> Result<(), String> {
        let (directory, addresses) =
            (self.directory_of(id), attached.iter().flat_map(Attachment::addresses));
        let hosts: String =
            addresses.flat_map(|it| [it.to_string(), format!(" {name}\n")]).collect();
        let write = |file: &str, text: &str| {
            Writer::volatile()
                .replace(&directory.join(file), text.as_bytes())
                .map_err(|error| format!("cannot write {file}: {error}"))
        };
        write("resolv.conf", &resolver::format(&self.dns(attached, container.is_docker())))?;
        write("hosts", &format!("127.0.0.1 localhost\n::1 localhost\n{hosts}"))
    }

    pub(super) fn find(&self, name: &str) -> Result<Network, String> {
        match &self.flags.network_cni_config_dir {
            Some(directory) => Network::find(directory, name),
            None => {
                Err(format!("cannot find network '{name}': --network-cni-config-dir is not set"))
            }
        }
    }

    /// Returns the built-in bridge, unless an invalid file is meant to replace it.
    fn default_bridge(&self) -> Result<Network, String> {
        let directory = self.flags.network_cni_config_dir.as_ref();
        match directory.and_then(|it| Network::definition_error(it, bridge::NETWORK)) {
            Some(error) => Err(error),
            None => Ok(bridge::network(&self.flags)),
        }
    }

    /// Combines the resolver settings of the plugins, `--default-container-dns` and the host, in that order of precedence.
    fn dns(&self, attached: &[Attachment], is_docker: bool) -> Dns {
        let mut all = Dns::default();
        for attachment in attached {
            let defaults = self.flags.default_container_dns.as_ref();
            let defaults = defaults.and_then(|it| it.find(is_docker, &attachment.network.name));
            let own = serde_json::from_value(attachment.result["dns"].clone()).unwrap_or_default();
            let dns = resolver::or(own, defaults.cloned().unwrap_or_default());
            all.nameservers.extend(dns.nameservers.clone());
            all = resolver::or(all, dns);
        }
        // Docker keeps the host's search list and options with other name servers. Mesos does not.
        if is_docker || all.nameservers.is_empty() {
            let has_ipv6 = attached.iter().flat_map(Attachment::addresses).any(|it| it.is_ipv6());
            all = resolver::or(all, resolver::for_namespace(has_ipv6));
        }
        if all.nameservers.is_empty() {
            // The default bridge forwards these queries to the host's loopback resolver.
            all.nameservers
                .extend(attached.iter().find_map(Attachment::gateway).map(|it| it.to_string()));
        }
        all
    }
}

/// Attaches one interface. The record is written first, so that a crash leaves enough to undo it.
fn attach(
    context: PluginContext<'_>,
    directory: &Path,
    interface: &str,
    network: Network,
    info: &v1::NetworkInfo,
    host_addresses: &BTreeMap<u32, Ipv4Addr>,
) -> Result<Attachment, String> {
    let ports = info.port_mappings.iter().map(|mapping| {
        let (port, protocol) = port_of(mapping);
        let mut entry = json!({ "hostPort": port, "containerPort": mapping.container_port, "protocol": protocol });
        if let Some(address) = host_addresses.get(&port) {
            entry["hostIP"] = json!(address);
        }
        entry
    });
    let mut attachment = Attachment {
        network,
        interface: interface.to_owned(),
        runtime: json!({ "portMappings": ports.collect::<Vec<_>>() }),
        labels: serde_json::from_slice(&protocol::json::to_vec(info)).unwrap_or_default(),
        result: Value::Null,
        mapped: Mapped::All,
    };
    persist(directory, &attachment)?;
    attachment.add(context)?;
    persist(directory, &attachment)?;
    Ok(attachment)
}
