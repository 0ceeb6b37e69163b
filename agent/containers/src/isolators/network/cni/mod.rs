//! Isolator `network/cni`: attaches containers to named CNI networks.
//!
//! The state needed to detach them survives reboots in `<work_dir>/networks/<container>`: `ns` is the network
//! namespace, `<interface>.json` an attachment, and `hosts` and `resolv.conf` are the container's. `lock` is held while
//! plugins run.

mod attachment;
mod bridge;
mod config;
mod detach;
mod host_ports;
mod plugin;
mod port_mapper;
mod remap;

use std::collections::{BTreeSet, HashMap};
use std::fs::{self, File};
use std::io;
use std::iter::successors;
use std::net::IpAddr;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Instant;

use agent_config::dns::Dns;
use agent_config::network::NetworkFlags;
use agent_model::allocation::{Allocation, ports};
use agent_model::container_id;
use agent_model::launch::IsolateError;
use agent_model::layout::NETWORKS;
use agent_shim::container::spec::Spec;
use futures::FutureExt;
use futures::future::BoxFuture;
use nix::sched::CloneFlags;
use protocol::v1;
use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;
use serde_json::{Value, json};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use self::attachment::{Attachment, LOOPBACK_PLUGIN, Mapped, Site};
use self::config::Network;
use self::host_ports::{HostPorts, port_of};
use self::plugin::{PAUSE, PLUGIN_LIMIT};
use super::kernel::traffic;
use super::resolver;
use crate::container::{Container, namespaces};
use crate::isolators::Isolator;

/// What a container names that is to have no other interface, unless the operator means something else by it.
const NONE: &str = "none";
/// The interface that every namespace has.
const LOOPBACK: &str = "lo";

#[derive(Debug, Clone)]
pub(crate) struct Networks {
    directory: PathBuf,
    plugins: Vec<PathBuf>,
    flags: Arc<NetworkFlags>,
    /// See [`Self::turn`].
    turns: Arc<Mutex<HashMap<String, Weak<Mutex<()>>>>>,
    ports: Arc<HostPorts>,
    /// Cancelled when nothing is left of containers that ended under an earlier agent.
    recovered: CancellationToken,
}

impl Networks {
    /// Errors say in words what is missing.
    pub(crate) fn new(flags: &NetworkFlags, work_dir: &Path) -> Result<Self, String> {
        namespaces::check("net")?;
        let plugins = std::env::split_paths(&flags.network_cni_plugins_dir).collect();
        Ok(Self {
            directory: work_dir.join(NETWORKS),
            plugins,
            flags: Arc::new(flags.clone()),
            turns: Arc::default(),
            ports: Arc::default(),
            recovered: CancellationToken::new(),
        })
    }

    fn place(&self, container_id: &str) -> PathBuf {
        self.directory.join(container_id)
    }

    /// The directory of the container's networks, or of those of what it lives in.
    fn found(&self, container_id: &str) -> Option<PathBuf> {
        let all = successors(Some(container_id), |id| container_id::parent(id));
        all.map(|id| self.place(id)).find(|place| place.exists())
    }

    fn site<'a>(&'a self, id: &'a str, namespace: &'a Path, lock: &'a File) -> Site<'a> {
        Site { plugins: &self.plugins, container_id: id, namespace, lock }
    }

    /// `hosts` is written last, and a reboot leaves nothing of the namespace.
    fn has_joined(&self, id: &str) -> bool {
        let place = self.place(id);
        place.join("hosts").exists() && namespaces::is_kept(&place.join("ns"))
    }

    /// What is locked while the networks of a container are changed: tasks of one executor share theirs.
    fn turn(&self, id: &str) -> Arc<Mutex<()>> {
        let mut turns = self.turns.lock().unwrap_or_else(PoisonError::into_inner);
        turns.retain(|_, turn| turn.strong_count() > 0);
        let turn = turns.get(id).and_then(Weak::upgrade).unwrap_or_default();
        turns.insert(id.to_owned(), Arc::downgrade(&turn));
        turn
    }

    /// Joins all networks, unless another task of the executor did.
    fn join(
        &self,
        id: &str,
        wanted: &[&v1::NetworkInfo],
        name: &str,
        is_docker: bool,
    ) -> Result<(), String> {
        let turn = self.turn(id);
        let _alone = turn.lock().unwrap_or_else(PoisonError::into_inner);
        if self.has_joined(id) {
            return Ok(());
        }
        // An agent that was killed has begun it. What it has done cannot be done again.
        self.undo_or_warn(id);
        if self.place(id).exists() {
            return Err("CNI cleanup of a previous attachment is still pending".to_owned());
        }
        let joined = self.attach_all(id, wanted, name, is_docker);
        // An executor may live on, with tasks that have networks of their own.
        if joined.is_ok() {
            self.follow(id);
        } else {
            self.undo_or_warn(id);
        }
        joined
    }

    fn attach_all(
        &self,
        id: &str,
        wanted: &[&v1::NetworkInfo],
        name: &str,
        is_docker: bool,
    ) -> Result<(), String> {
        let place = self.place(id);
        let namespace = place.join("ns");
        fs::create_dir_all(&place)
            .and_then(|()| namespaces::keep(&namespace, "net", CloneFlags::CLONE_NEWNET))
            .map_err(|error| format!("cannot create a network namespace: {error}"))?;
        let lock = lock(&place)?;
        let site = self.site(id, &namespace, &lock);
        let loopback = json!({ "type": LOOPBACK_PLUGIN });
        let (name_of_it, version) = (LOOPBACK.to_owned(), "0.4.0".to_owned());
        let network = Network { name: name_of_it, version, plugins: vec![loopback] };
        attach(site, &place, LOOPBACK, network, &v1::NetworkInfo::default())?;
        let (mut hosts, mut attached) = (String::new(), Vec::new());
        let mut named = BTreeSet::new();
        for (number, info) in wanted.iter().enumerate() {
            let network = match self.find(info.name()) {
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
            info.port_mappings.iter().try_for_each(|it| self.ports.take(id, port_of(it)))?;
            let joined = attach(site, &place, &format!("eth{number}"), network, info)?;
            hosts.extend(joined.addresses().iter().map(|address| format!("{address} {name}\n")));
            attached.push(joined);
        }
        let write = |file: &str, text: &str| {
            write_whole(&place.join(file), text.as_bytes())
                .map_err(|error| format!("cannot write {file}: {error}"))
        };
        write("resolv.conf", &resolver::format(&self.dns(&attached, is_docker)))?;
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
            let attachments = attachments(&self.place(id));
            self.ports.note(id, attachments.iter().flat_map(Attachment::ports).collect());
        }
        let is_known = |id: &String| known.iter().any(|known| container_id::belongs(known, id));
        let (known, unknown): (Vec<_>, Vec<_>) = joined.into_iter().partition(is_known);
        let (whole, half): (Vec<_>, Vec<_>) = known.into_iter().partition(|id| self.has_joined(id));
        for id in whole {
            self.follow(&id);
        }
        let this = self.clone();
        // Each plugin may take its time.
        tokio::task::spawn_blocking(move || {
            for id in unknown {
                if let Err(error) = this.leave(&id) {
                    tracing::warn!(
                        container_id = id,
                        error,
                        "cannot detach orphaned container from its networks"
                    );
                }
            }
            for id in half {
                this.tidy(&id);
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

    fn needs_leftovers_gone(&self, container: &Container) -> bool {
        let mut wanted = container.networks().into_iter().flat_map(|(_, wanted)| wanted);
        wanted.any(|info| !info.ip_addresses.is_empty())
    }

    fn reach(&self, container: &Container) -> Option<BoxFuture<'static, ()>> {
        let (id, wanted) = container.networks().unwrap_or((&container.id, Vec::new()));
        let to_map = wanted.iter().flat_map(|info| &info.port_mappings).map(port_of).collect();
        let mut own = ports(&container.share.resources);
        own.extend(container.above().into_iter().flat_map(|(_, resources)| ports(resources)));
        let free = self.ports.free(id.to_owned(), own, to_map);
        let recovered = self.needs_leftovers_gone(container).then(|| self.recovered.clone());
        let reached = async move {
            if let Some(recovered) = recovered {
                let _ = timeout(PLUGIN_LIMIT, recovered.cancelled()).await;
            }
            free.await;
        };
        Some(reached.boxed())
    }

    fn prepare(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        self.ports.allow_at_first(&container.id, ports(&container.share.resources));
        let place = if let Some((id, wanted)) = container.networks() {
            let name =
                spec.hostname.get_or_insert_with(|| container_id::own(id).to_owned()).clone();
            self.join(id, &wanted, &name, container.is_docker()).map_err(IsolateError::Refused)?;
            self.place(id)
        } else {
            let host = container.host.as_ref().and_then(|_| self.found(&container.id));
            let Some(place) = host else { return Ok(()) };
            place
        };
        spec.network = Some(place.join("ns"));
        if let Some(file_system) = &mut spec.file_system {
            for file in ["hosts", "resolv.conf"] {
                let path = Path::new("/etc").join(file);
                let target = if file_system.is_image() { Ok(path) } else { fs::canonicalize(path) };
                if let (Ok(target), true) = (target, place.join(file).exists()) {
                    file_system.show_own(&place.join(file), &target);
                }
            }
        }
        let address = attachments(&place).iter().flat_map(Attachment::addresses).next();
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
        let Some(place) = self.found(container_id) else { return Vec::new() };
        let attachments = attachments(&place);
        let joined = attachments.iter().filter(|attachment| attachment.interface != LOOPBACK);
        joined.map(told).collect()
    }

    /// One that shares the networks of what it lives in is counted with that.
    fn usage(&self, container_id: &str, _: &[i32], statistics: &mut v1::ResourceStatistics) {
        let place = self.place(container_id);
        if !self.flags.network_cni_metrics || !place.exists() {
            return;
        }
        let joined = attachments(&place).into_iter().map(|attachment| attachment.interface);
        let joined: Vec<_> = joined.filter(|interface| interface != LOOPBACK).collect();
        if let Err(error) = traffic::measure(&place.join("ns"), &joined, &self.flags, statistics) {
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

/// What is to be undone is written down before it is done.
fn attach(
    site: Site<'_>,
    place: &Path,
    interface: &str,
    network: Network,
    info: &v1::NetworkInfo,
) -> Result<Attachment, String> {
    let ports = info.port_mappings.iter().map(|mapping| {
        let (port, protocol) = port_of(mapping);
        json!({
            "hostPort": port,
            "containerPort": mapping.container_port,
            "protocol": protocol,
        })
    });
    let mut attachment = Attachment {
        network,
        interface: interface.to_owned(),
        runtime: json!({ "portMappings": ports.collect::<Vec<_>>() }),
        labels: serde_json::from_slice(&protocol::json::to_vec(info)).unwrap_or_default(),
        result: Value::Null,
        mapped: Mapped::All,
    };
    keep(place, &attachment)?;
    attachment.add(site)?;
    keep(place, &attachment)?;
    Ok(attachment)
}

fn keep(place: &Path, attachment: &Attachment) -> Result<(), String> {
    let file = place.join(format!("{}.json", attachment.interface));
    serde_json::to_vec(attachment)
        .map_err(io::Error::other)
        .and_then(|text| write_whole(&file, &text))
        .map_err(|error| format!("cannot write {}: {error}", file.display()))
}

/// An agent that is killed meanwhile leaves the file as it was, and never an empty one.
fn write_whole(file: &Path, content: &[u8]) -> io::Result<()> {
    let draft = file.with_file_name("draft");
    fs::write(&draft, content)?;
    fs::rename(&draft, file)
}

/// Waits until no plugin works for a container any more, also none of an agent that was killed.
fn lock(place: &Path) -> Result<File, String> {
    let path = place.join("lock");
    let cannot = |error: io::Error| format!("cannot lock {}: {error}", path.display());
    let mut options = File::options();
    // nobody else is to lock it
    let file =
        options.read(true).append(true).create(true).mode(0o600).open(&path).map_err(cannot)?;
    let started = Instant::now();
    while let Err(error) = flock(&file, FlockOperation::NonBlockingLockExclusive) {
        if error != Errno::WOULDBLOCK {
            return Err(cannot(error.into()));
        }
        if started.elapsed() > PLUGIN_LIMIT {
            tracing::warn!(place = %place.display(), "a CNI plugin started by a previous agent process is still running");
            break;
        }
        std::thread::sleep(PAUSE);
    }
    Ok(file)
}

/// What was asked for, with the addresses that came of it.
fn told(attachment: &Attachment) -> v1::NetworkInfo {
    let asked = protocol::json::from_slice(attachment.labels.to_string().as_bytes());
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
    v1::NetworkInfo { ip_addresses: addresses.collect(), ..asked.unwrap_or_default() }
}

/// In the order of their interfaces. One that cannot be read was not made.
fn attachments(place: &Path) -> Vec<Attachment> {
    let mut files: Vec<_> =
        fs::read_dir(place).into_iter().flatten().flatten().map(|entry| entry.path()).collect();
    files.retain(|file| file.extension().is_some_and(|kind| kind == "json"));
    files.sort_unstable();
    let texts = files.iter().filter_map(|file| fs::read(file).ok());
    texts.filter_map(|text| serde_json::from_slice(&text).ok()).collect()
}
