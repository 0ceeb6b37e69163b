//! Isolator `network/ports`: detects host-network containers that listen on unallocated ports, and optionally kills
//! them.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use agent_config::Flags;
use agent_model::allocation::{Allocation, Ranges, ports};
use agent_model::container_id;
use agent_model::exit::{Limitation, LimitedResource};
use agent_model::launch::IsolateError;
use agent_shim::container::spec::Spec;
use agent_shim::runtime_directory::RuntimeDirectory;
use futures::FutureExt;
use futures::future::BoxFuture;

use crate::container::Container;
use crate::isolators::{Isolator, descriptors};

/// The `LISTEN` state in `/proc/net/tcp`.
const LISTEN_STATE: &str = "0A";
/// The ports that an agent offers unless `--resources` names others.
const DEFAULT_PORTS: (u64, u64) = (31_000, 32_000);

#[derive(Debug, Clone)]
pub(crate) struct Ports {
    runtime_dir: PathBuf,
    interval: Duration,
    is_enforced: bool,
    /// The ports that are checked. `None` means all.
    checked: Option<Ranges>,
    /// The ports of each top-level container. As in Mesos, its nested containers may use them too.
    allowed: Arc<Mutex<HashMap<String, Ranges>>>,
}

impl Ports {
    pub(crate) fn new(config: &Flags) -> Self {
        let (flags, runtime_dir) = (&config.network, config.runtime_dir());
        let offered = flags.check_agent_port_range_only.then(|| {
            let resources = protocol::resource::parse(&config.resources, "*").unwrap_or_default();
            if resources.iter().any(|it| it.name == "ports") {
                ports(&resources)
            } else {
                vec![DEFAULT_PORTS]
            }
        });
        let checked = offered.or_else(|| flags.container_ports_isolated_range.clone());
        let (interval, is_enforced) =
            (flags.container_ports_watch_interval, flags.enforce_container_ports);
        Self { runtime_dir, interval, is_enforced, checked, allowed: Arc::default() }
    }

    fn allow(&self, container_id: &str, share: &Allocation) {
        let mut allowed = self.allowed.lock().unwrap_or_else(PoisonError::into_inner);
        if container_id::parent(container_id).is_none() {
            allowed.insert(container_id.to_owned(), ports(&share.resources));
        }
    }

    /// Returns the unallocated ports on which the container listens.
    fn scan(&self, container_id: &str) -> BTreeSet<u16> {
        let containers = descriptors::with_nested(&self.runtime_dir, container_id);
        let open = containers.iter().flat_map(descriptors::of);
        let sockets: HashSet<_> = open.filter_map(|file| socket(&file.name)).collect();
        let allowed = self.allowed.lock().unwrap_or_else(PoisonError::into_inner);
        let ranges =
            allowed.get(container_id::outermost(container_id)).map_or(&[][..], Vec::as_slice);
        let is_allowed = |port: u16| {
            let has_port = |(begin, end): &(u64, u64)| (*begin..=*end).contains(&u64::from(port));
            ranges.iter().any(has_port)
                || self.checked.as_ref().is_some_and(|it| !it.iter().any(has_port))
        };
        let tables = ["/proc/net/tcp", "/proc/net/tcp6"];
        let tables = tables.iter().filter_map(|table| fs::read_to_string(table).ok());
        let listening = tables.flat_map(|table| listening(&table));
        let own = listening.filter(|(_, socket)| sockets.contains(socket)).map(|(port, _)| port);
        own.filter(|port| !is_allowed(*port)).collect()
    }
}

impl Isolator for Ports {
    fn name(&self) -> &'static str {
        "network/ports"
    }

    fn prepare(&self, container: &Container, _: &mut Spec) -> Result<(), IsolateError> {
        self.allow(&container.id, &container.share);
        Ok(())
    }

    fn share(&self, container_id: &str, share: &Allocation) -> Result<(), IsolateError> {
        self.update(container_id, share)
    }

    fn update(&self, container_id: &str, share: &Allocation) -> Result<(), IsolateError> {
        self.allow(container_id, share);
        Ok(())
    }

    fn watch(&self, container_id: &str) -> Option<BoxFuture<'static, Limitation>> {
        let directory = RuntimeDirectory(self.runtime_dir.join(container_id));
        // A private network has no restrictions. A nested container is checked with its parent.
        directory
            .read_spec()
            .ok()
            .filter(|spec| spec.network.is_none() && spec.ends_with.is_none())?;
        let (this, id) = (self.clone(), container_id.to_owned());
        let watched = async move {
            let mut reported = BTreeSet::new();
            loop {
                tokio::time::sleep(this.interval).await;
                let (isolator, container_id) = (this.clone(), id.clone());
                let scan = tokio::task::spawn_blocking(move || isolator.scan(&container_id));
                // A failed scan is retried.
                let Ok(ports) = scan.await else { continue };
                if ports.is_empty() || ports == reported {
                    continue;
                }
                let limitation = unallocated_ports(&ports);
                if this.is_enforced {
                    return limitation;
                }
                tracing::warn!(container_id = id, "{}", limitation.message);
                reported = ports;
            }
        };
        Some(watched.boxed())
    }

    fn cleanup(&self, container_id: &str) -> Result<(), IsolateError> {
        self.allowed.lock().unwrap_or_else(PoisonError::into_inner).remove(container_id);
        Ok(())
    }
}

fn unallocated_ports(ports: &BTreeSet<u16>) -> Limitation {
    let names: Vec<String> = ports.iter().map(ToString::to_string).collect();
    let message = format!("Container is listening on unallocated ports: {}", names.join(", "));
    let ranges = ports.iter().map(|port| (u64::from(*port), u64::from(*port))).collect();
    Limitation { resource: LimitedResource::Ports(ranges), message }
}

/// Returns the inode of a descriptor's target, if it is a socket.
fn socket(name: &Path) -> Option<u64> {
    name.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')?.parse().ok()
}

/// Parses the ports and inodes of listening sockets from `/proc/net/tcp`.
fn listening(table: &str) -> Vec<(u16, u64)> {
    let read = |line: &str| {
        let fields: Vec<&str> = line.split_ascii_whitespace().collect();
        let (_, port) = fields.get(1)?.rsplit_once(':')?;
        let port = u16::from_str_radix(port, 16).ok()?;
        (*fields.get(3)? == LISTEN_STATE).then_some(())?;
        Some((port, fields.get(9)?.parse().ok()?))
    };
    table.lines().skip(1).filter_map(read).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listening_sockets_are_parsed_from_proc() {
        let table = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt uid timeout inode\n\
            0: 0100007F:1F90 00000000:0000 0A 00000000:00000000 00:00000000 00000000 0 0 777 1 0 100 0\n\
            1: 0100007F:1F91 0100007F:C350 01 00000000:00000000 00:00000000 00000000 0 0 778 1 0 100 0\n\
            2: broken\n";
        assert_eq!(listening(table), [(8080, 777)]);
    }
}
