//! Isolator `network/cni`: attaches containers to named CNI networks.
//!
//! The state needed to detach them survives reboots in `<work_dir>/networks/<container>`: `ns` is the network
//! namespace, `<interface>.json` an attachment, and `hosts` and `resolv.conf` are the container's. `lock` is held while
//! plugins run.

mod attachment;
mod bridge;
mod cluster;
mod config;
mod detach;
mod host_ports;
mod plugin;
mod port_mapper;
mod remap;
mod sidecar;

use std::collections::BTreeMap;
use std::collections::{BTreeSet, HashMap};
use std::fs::{self, File};
use std::io;
use std::iter::successors;
use std::net::IpAddr;
use std::net::Ipv4Addr;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Instant;

use agent_config::Config;
use agent_config::dns::Dns;
use agent_config::network::NetworkFlags;
use agent_model::allocation::{Allocation, ports};
use agent_model::container_id;
use agent_model::launch::IsolateError;
use agent_model::layout::NETWORKS;
use agent_shim::container::spec::Spec;
use durable_file::Writer;
use futures::FutureExt;
use futures::future::BoxFuture;
use network::host::Member;
use nix::sched::CloneFlags;
use protocol::v1;
use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;
use serde_json::{Value, json};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use self::attachment::{Attachment, LOOPBACK_PLUGIN, Mapped, PluginContext};
use self::config::Network;
use self::host_ports::{HostPorts, port_of};
use self::plugin::{PAUSE, PLUGIN_TIMEOUT};
use super::dns_relay::DnsRelay;
use super::kernel::traffic;
use super::resolver;
use crate::container::{Container, namespaces};
use crate::isolators::Isolator;

/// The network name for loopback only, unless a configuration file defines it.
const NONE: &str = "none";
/// The loopback interface.
const LOOPBACK: &str = "lo";

#[derive(Debug, Clone)]
pub(crate) struct Networks {
    directory: PathBuf,
    plugins: Vec<PathBuf>,
    flags: Arc<NetworkFlags>,
    cluster: Arc<Member>,
    relay: DnsRelay,
    /// See [`Self::container_lock`].
    locks: Arc<Mutex<HashMap<String, Weak<Mutex<()>>>>>,
    ports: Arc<HostPorts>,
    /// The number of failed detachments of each container.
    failures: Arc<Mutex<HashMap<String, u32>>>,
    /// Cancelled once the orphans of a previous agent process are detached.
    recovered: CancellationToken,
}

impl Networks {
    /// Fails if network namespaces are unavailable.
    pub(crate) fn new(config: &Config, cluster: Arc<Member>) -> Result<Self, String> {
        namespaces::check("net")?;
        let plugins = std::env::split_paths(&config.network.network_cni_plugins_dir).collect();
        Ok(Self {
            directory: config.work_dir.join(NETWORKS),
            plugins,
            flags: Arc::new(config.network.clone()),
            cluster,
            relay: DnsRelay::new(config),
            locks: Arc::default(),
            ports: Arc::default(),
            failures: Arc::default(),
            recovered: CancellationToken::new(),
        })
    }

    fn directory_of(&self, container_id: &str) -> PathBuf {
        self.directory.join(container_id)
    }

    /// Returns the network directory of the container or of its nearest ancestor that has one.
    fn found(&self, container_id: &str) -> Option<PathBuf> {
        let all = successors(Some(container_id), |id| container_id::parent(id));
        all.map(|id| self.directory_of(id)).find(|directory| directory.exists())
    }

    fn context<'a>(
        &'a self,
        id: &'a str,
        namespace: &'a Path,
        lock: &'a File,
    ) -> PluginContext<'a> {
        PluginContext {
            plugins: &self.plugins,
            cluster: &self.cluster,
            relay: &self.relay,
            container_id: id,
            namespace,
            lock,
        }
    }

    /// Returns whether the attachment is complete: `hosts` is written last, and a reboot destroys the namespace.
    fn has_joined(&self, id: &str) -> bool {
        let directory = self.directory_of(id);
        directory.join("hosts").exists() && namespaces::is_persisted(&directory.join("ns"))
    }

    /// Returns the lock that guards changes to a container's networks, which the tasks of an executor share.
    fn container_lock(&self, id: &str) -> Arc<Mutex<()>> {
        let mut locks = self.locks.lock().unwrap_or_else(PoisonError::into_inner);
        locks.retain(|_, container_lock| container_lock.strong_count() > 0);
        let container_lock = locks.get(id).and_then(Weak::upgrade).unwrap_or_default();
        locks.insert(id.to_owned(), Arc::downgrade(&container_lock));
        container_lock
    }

    /// Joins all networks, unless another task of the executor has done so.
    fn join(
        &self,
        id: &str,
        requested: &[&v1::NetworkInfo],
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
        let joined = self.attach_all(id, requested, name, container);
        // Cleans up now: an executor may keep running with tasks that have their own networks.
        if joined.is_ok() {
            self.track(id);
        } else {
            self.undo_or_warn(id);
        }
        joined
    }

    fn attach_all(
        &self,
        id: &str,
        requested: &[&v1::NetworkInfo],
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
        let addresses = &container.docker.host_addresses;
        let loopback = json!({ "type": LOOPBACK_PLUGIN });
        let (network_name, version) = (LOOPBACK.to_owned(), "0.4.0".to_owned());
        let network = Network { name: network_name, version, plugins: vec![loopback] };
        attach(context, &directory, LOOPBACK, network, &v1::NetworkInfo::default(), addresses)?;
        let (mut hosts, mut attached) = (String::new(), Vec::new());
        let mut named = BTreeSet::new();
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
            hosts.extend(joined.addresses().iter().map(|address| format!("{address} {name}\n")));
            attached.push(joined);
        }
        let write = |file: &str, text: &str| {
            Writer::volatile()
                .replace(&directory.join(file), text.as_bytes())
                .map_err(|error| format!("cannot write {file}: {error}"))
        };
        write("resolv.conf", &resolver::format(&self.dns(&attached, container.is_docker())))?;
        write("hosts", &format!("127.0.0.1 localhost\n::1 localhost\n{hosts}"))
    }

    fn find(&self, name: &str) -> Result<Network, String> {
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

/// Returns the gateway of a namespace's first network that has one.
pub(super) fn gateway(namespace: &Path) -> Option<IpAddr> {
    attachments(namespace.parent()?).iter().find_map(Attachment::gateway)
}

impl Isolator for Networks {
    fn name(&self) -> &'static str {
        "network/cni"
    }

    fn recover(&self, known: &BTreeSet<String>) {
        let joined = fs::read_dir(&self.directory).into_iter().flatten().flatten();
        let joined = joined.map(|entry| entry.file_name().to_string_lossy().into_owned());
        let joined: Vec<_> = joined.collect();
        for id in &joined {
            let attachments = attachments(&self.directory_of(id));
            self.ports.record(id, attachments.iter().flat_map(Attachment::ports).collect());
        }
        let is_known = |id: &String| known.iter().any(|known| container_id::belongs(known, id));
        let (known, unknown): (Vec<_>, Vec<_>) = joined.into_iter().partition(is_known);
        let (complete, partial): (Vec<_>, Vec<_>) =
            known.into_iter().partition(|id| self.has_joined(id));
        for id in &complete {
            self.track(id);
        }
        let this = self.clone();
        // Plugins can be slow.
        tokio::task::spawn_blocking(move || {
            for id in complete {
                this.restore_rules(&id);
            }
            for id in unknown {
                if let Err(error) = this.leave(&id) {
                    tracing::warn!(
                        container_id = id,
                        error,
                        "cannot detach orphaned container from its networks"
                    );
                }
            }
            for id in partial {
                this.undo_partial(&id);
            }
            this.recovered.cancel();
        });
    }

    fn share(&self, container_id: &str, share: &Allocation) -> Result<(), IsolateError> {
        self.update(container_id, share)
    }

    fn update(&self, container_id: &str, share: &Allocation) -> Result<(), IsolateError> {
        self.ports.allow(container_id, ports(&share.resources));
        Ok(())
    }

    fn needs_prior_cleanup(&self, container: &Container) -> bool {
        let mut requested = container.networks().into_iter().flat_map(|(_, requested)| requested);
        requested.any(|info| !info.ip_addresses.is_empty())
    }

    fn wait_until_ready(&self, container: &Container) -> Option<BoxFuture<'static, ()>> {
        let (id, requested) = container.networks().unwrap_or((&container.id, Vec::new()));
        let to_map = requested.iter().flat_map(|info| &info.port_mappings).map(port_of).collect();
        let mut own = ports(&container.share.resources);
        own.extend(
            container.parent_sandbox().into_iter().flat_map(|(_, resources)| ports(resources)),
        );
        let free = self.ports.free(id.to_owned(), own, to_map);
        let recovered = self.needs_prior_cleanup(container).then(|| self.recovered.clone());
        let reached = async move {
            if let Some(recovered) = recovered {
                let _ = timeout(PLUGIN_TIMEOUT, recovered.cancelled()).await;
            }
            free.await;
        };
        Some(reached.boxed())
    }

    fn validate(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        let Some((id, requested)) = container.networks() else { return Ok(()) };
        spec.network = Some(self.directory_of(id).join("ns"));
        let built_in = [network::model::NAME, bridge::NETWORK, NONE];
        let mut configured = requested.iter().filter(|info| !built_in.contains(&info.name()));
        configured
            .try_for_each(|info| self.find(info.name()).map(drop))
            .map_err(IsolateError::Refused)
    }

    fn prepare(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        self.ports.allow_initially(&container.id, ports(&container.share.resources));
        let directory = if container.message.network_of.is_some() {
            self.join_owner(container, spec)?
        } else if let Some((id, requested)) = container.networks() {
            let name =
                spec.hostname.get_or_insert_with(|| container_id::own(id).to_owned()).clone();
            self.join(id, &requested, &name, container).map_err(IsolateError::Refused)?;
            self.directory_of(id)
        } else {
            let host = container.running_parent.as_ref().and_then(|_| self.found(&container.id));
            let Some(directory) = host else { return Ok(()) };
            directory
        };
        spec.network = Some(directory.join("ns"));
        if let Some(file_system) = &mut spec.file_system {
            for file in ["hosts", "resolv.conf"] {
                let path = Path::new("/etc").join(file);
                let target = if file_system.is_image() { Ok(path) } else { fs::canonicalize(path) };
                if let (Ok(target), true) = (target, directory.join(file).exists()) {
                    file_system.bind_own_file(&directory.join(file), &target);
                }
            }
        }
        let address = attachments(&directory).iter().flat_map(Attachment::addresses).next();
        let Some(address) = address else { return Ok(()) };
        for (name, value) in &mut spec.environment {
            let of_agent = container.environment.iter().any(|it| it.0 == *name && it.1 == *value);
            if of_agent && matches!(name.as_str(), "LIBPROCESS_IP" | "MESOS_CONTAINER_IP") {
                *value = address.to_string();
            }
        }
        Ok(())
    }

    fn networks(&self, container_id: &str) -> Vec<v1::NetworkInfo> {
        let Some(directory) = self.found(container_id) else { return Vec::new() };
        let attachments = attachments(&directory);
        let joined = attachments.iter().filter(|attachment| attachment.interface != LOOPBACK);
        joined.map(network_info).collect()
    }

    /// A container that shares its parent's networks is counted with the parent.
    fn usage(&self, container_id: &str, _: &[i32], statistics: &mut v1::ResourceStatistics) {
        let directory = self.directory_of(container_id);
        if !self.flags.network_cni_metrics || !directory.exists() {
            return;
        }
        let joined = attachments(&directory).into_iter().map(|attachment| attachment.interface);
        let joined: Vec<_> = joined.filter(|interface| interface != LOOPBACK).collect();
        if let Err(error) =
            traffic::measure(&directory.join("ns"), &joined, &self.flags, statistics)
        {
            tracing::debug!(container_id, %error, "cannot read container network statistics");
        }
    }

    fn release(&self, container_id: &str) {
        self.ports.release(container_id);
    }

    fn cleanup(&self, container_id: &str) -> Result<(), IsolateError> {
        self.leave(container_id).map_err(IsolateError::Refused)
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
if let Some(address) = host_addresses.get(&port) { entry["hostIP"] = json!(address); }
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

fn persist(directory: &Path, attachment: &Attachment) -> Result<(), String> {
    let file = directory.join(format!("{}.json", attachment.interface));
    serde_json::to_vec(attachment)
        .map_err(io::Error::other)
        .and_then(|text| Writer::volatile().replace(&file, &text))
        .map_err(|error| format!("cannot write {}: {error}", file.display()))
}

/// Waits until no plugin runs for a container, including one that a killed agent started.
fn lock(directory: &Path) -> Result<File, String> {
    let path = directory.join("lock");
    let cannot = |error: io::Error| format!("cannot lock {}: {error}", path.display());
    let mut options = File::options();
    // Other users must not be able to lock it.
    let file =
        options.read(true).append(true).create(true).mode(0o600).open(&path).map_err(cannot)?;
    let started = Instant::now();
    while let Err(error) = flock(&file, FlockOperation::NonBlockingLockExclusive) {
        if error != Errno::WOULDBLOCK {
            return Err(cannot(error.into()));
        }
        if started.elapsed() > PLUGIN_TIMEOUT {
            tracing::warn!(directory = %directory.display(), "a CNI plugin started by a previous agent process is still running");
            break;
        }
        std::thread::sleep(PAUSE);
    }
    Ok(file)
}

/// Returns the requested `NetworkInfo` with the assigned addresses.
fn network_info(attachment: &Attachment) -> v1::NetworkInfo {
    let requested = protocol::json::from_slice(attachment.labels.to_string().as_bytes());
    let addresses = attachment.addresses().into_iter().map(|address| {
        let protocol = if address.is_ipv4() {
            v1::network_info::Protocol::IPv4
        } else {
            v1::network_info::Protocol::IPv6
        };
        v1::network_info::IpAddress {
            protocol: Some(protocol.into()),
            ip_address: Some(address.to_string()),
        }
    });
    v1::NetworkInfo { ip_addresses: addresses.collect(), ..requested.unwrap_or_default() }
}

/// Reads the attachment records in interface order. An unreadable record was never applied.
fn attachments(directory: &Path) -> Vec<Attachment> {
    let mut files: Vec<_> =
        fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path()).collect();
    files.retain(|file| file.extension().is_some_and(|kind| kind == "json"));
    files.sort_unstable();
    let texts = files.iter().filter_map(|file| fs::read(file).ok());
    texts.filter_map(|text| serde_json::from_slice(&text).ok()).collect()
}
