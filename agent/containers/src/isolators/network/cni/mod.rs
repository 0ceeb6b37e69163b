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
mod isolator;
mod join;
mod plugin;
mod port_mapper;
mod records;
mod remap;
mod sidecar;

use std::collections::HashMap;
use std::fs::File;
use std::iter::successors;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError, Weak};

use agent_config::Flags;
use agent_config::network::NetworkFlags;
use agent_model::container_id;
use agent_model::layout::NETWORKS;
use network::host::Member;
use tokio_util::sync::CancellationToken;

use self::attachment::{Attachment, PluginContext};
use self::host_ports::HostPorts;
use self::records::attachments;
use super::dns_relay::DnsRelay;
use crate::container::namespaces;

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
    pub(crate) fn new(config: &Flags, cluster: Arc<Member>) -> Result<Self, String> {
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
}

/// Returns the gateway of a namespace's first network that has one.
pub(super) fn gateway(namespace: &Path) -> Option<IpAddr> {
    attachments(namespace.parent()?).iter().find_map(Attachment::gateway)
}
