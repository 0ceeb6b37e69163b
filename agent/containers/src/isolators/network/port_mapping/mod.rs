//! Isolator `network/port_mapping`: gives each top-level container a network namespace that is reachable at the
//! agent's address on its own ports only.
//!
//! `<work_dir>/port_mapping/<container>` holds the namespace `ns`, its `hosts` and, once it is complete, `link.json`.

mod link;

use std::collections::{BTreeSet, HashMap};
use std::net::SocketAddrV4;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::{fs, io};

use agent_config::Flags;
use agent_config::network::{EPHEMERAL_PORTS, NetworkFlags};
use agent_model::allocation::{Allocation, Ranges, ports};
use agent_model::container_id::{self, outermost};
use agent_model::launch::IsolateError;
use agent_model::layout::PORT_MAPPING;
use agent_shim::container::spec::Spec;
use nix::mount::{MntFlags, umount2};
use nix::sched::CloneFlags;
use protocol::v1;

use self::link::{INTERFACE, Link};
use super::dns_relay::DnsRelay;
use super::kernel::iptables::{self, Firewall};
use super::kernel::links::{self, Links};
use super::kernel::traffic;
use crate::container::{Container, namespaces};
use crate::isolators::Isolator;

type Range = (u64, u64);

#[derive(Debug)]
pub(crate) struct PortMapping {
    directory: PathBuf,
    flags: NetworkFlags,
    relay: DnsRelay,
    /// The listening address, for containers whose environment does not name the agent.
    agent: String,
    /// The host's own ephemeral ports, which are never forwarded.
    host_range: Range,
    /// The ephemeral port ranges, and the container that holds each.
    slices: Mutex<Vec<(Range, Option<String>)>>,
    containers: Mutex<HashMap<String, Arc<Mutex<Mapping>>>>,
}

/// The state of one top-level container.
#[derive(Debug, Default)]
struct Mapping {
    ports: Option<Ranges>,
    link: Option<Link>,
}

impl PortMapping {
    pub(crate) fn new(config: &Flags) -> Result<Self, String> {
        namespaces::check("net")?;
        iptables::check().map_err(|error| error.to_string())?;
        let host_range = host_range().ok_or("cannot read net.ipv4.ip_local_port_range")?;
        let resources = protocol::resource::parse(&config.resources, "*").unwrap_or_default();
        let declared =
            resources.iter().filter(|it| it.name == EPHEMERAL_PORTS).flat_map(|it| &it.ranges);
        let mut pool: Ranges = declared
            .flat_map(|it| &it.range)
            .map(|it| (it.begin.max(1024), it.end.min(65_535)))
            .collect();
        if pool.iter().any(|range| ports(&resources).iter().any(|it| overlap(*it, *range))) {
            return Err(format!("{EPHEMERAL_PORTS} overlaps ports in --resources"));
        }
        if pool.is_empty() {
            pool.push(host_range);
        }
        if pool.iter().any(|range| overlap(*range, host_range)) {
            tracing::warn!(
                "container ephemeral ports accept no connections; declare {EPHEMERAL_PORTS} outside net.ipv4.ip_local_port_range"
            );
        }
        let size = u64::from(config.network.ephemeral_ports_per_container);
        let split =
            |(begin, end): Range| (begin..=(end + 1).saturating_sub(size)).step_by(size as usize);
        let slices: Vec<_> =
            pool.into_iter().flat_map(split).map(|it| ((it, it + size - 1), None)).collect();
        if slices.is_empty() {
            return Err(format!(
                "{EPHEMERAL_PORTS} is smaller than --ephemeral-ports-per-container"
            ));
        }
        Ok(Self {
            directory: config.work_dir.join(PORT_MAPPING),
            flags: config.network.clone(),
            relay: DnsRelay::new(config),
            agent: format!("{}:{}", config.advertise_ip.unwrap_or(config.ip()), config.port),
            host_range,
            slices: Mutex::new(slices),
            containers: Mutex::default(),
        })
    }

    fn mapping(&self, id: &str) -> Arc<Mutex<Mapping>> {
        Arc::clone(lock(&self.containers).entry(id.to_owned()).or_default())
    }

    fn file(&self, id: &str, name: &str) -> PathBuf {
        self.directory.join(id).join(name)
    }

    /// Returns the owner name of a container's firewall rules.
    fn owner(&self, id: &str) -> String {
        self.directory.join(id).display().to_string()
    }

    fn load(&self, id: &str) -> Option<Link> {
        let link = serde_json::from_slice(&fs::read(self.file(id, "link.json")).ok()?).ok();
        link.filter(|_| namespaces::is_persisted(&self.file(id, "ns")))
    }

    fn agent_address(&self, container: &Container) -> io::Result<SocketAddrV4> {
        let variable =
            container.environment.iter().find(|(name, _)| name == "MESOS_AGENT_ENDPOINT");
        let address = variable.map_or(&self.agent, |(_, value)| value).parse::<SocketAddrV4>();
        let address = address.ok().filter(|it| !it.ip().is_unspecified());
        address.ok_or_else(|| io::Error::other("the agent has no IPv4 address; set --ip"))
    }

    fn create(&self, id: &str, container: &Container, ports: &Ranges) -> io::Result<Link> {
        self.destroy(id)?;
        let slice =
            lock(&self.slices).iter_mut().find(|(_, holder)| holder.is_none()).map(|free| {
                free.1 = Some(id.to_owned());
                free.0
            });
        let exhausted = "all ephemeral ports are in use; lower --ephemeral-ports-per-container";
        let (slice, namespace) =
            (slice.ok_or_else(|| io::Error::other(exhausted))?, self.file(id, "ns"));
        fs::create_dir_all(self.directory.join(id))?;
        namespaces::persist(&namespace, "net", CloneFlags::CLONE_NEWNET)?;
        let mtu = links::container_mtu(self.flags.eth0_name.as_deref());
        let link = Link::create(&namespace, self.agent_address(container)?, slice, mtu)?;
        self.forward(id, &link, ports)?;
        for name in ["resolv.conf", "hosts"] {
            fs::write(self.file(id, name), fs::read(format!("/etc/{name}")).unwrap_or_default())?;
        }
        fs::write(self.file(id, "link.json"), serde_json::to_vec(&link)?)?;
        Ok(link)
    }

    fn forward(&self, id: &str, link: &Link, ports: &Ranges) -> io::Result<()> {
        let ephemeral = Some(link.ephemeral).filter(|it| !overlap(*it, self.host_range));
        link.forward(
            &self.owner(id),
            &ports.iter().copied().chain(ephemeral).collect(),
            &self.relay,
        )
    }

    /// Removes whatever exists of a container's network. The rules go first, because they name its transit address.
    fn destroy(&self, id: &str) -> io::Result<()> {
        let (directory, namespace) = (self.directory.join(id), self.file(id, "ns"));
        if directory.exists() {
            Firewall::lock()?.replace(&self.owner(id), &[])?;
            self.load(id).iter().for_each(Link::flush_flows);
            if namespaces::is_persisted(&namespace) {
                Links::of(&namespace)?.delete(INTERFACE)?;
                umount2(&namespace, MntFlags::MNT_DETACH)?;
            }
            fs::remove_dir_all(directory)?;
        }
        for (_, holder) in lock(&self.slices).iter_mut() {
            holder.take_if(|holder| holder == id);
        }
        Ok(())
    }
}

impl Isolator for PortMapping {
    fn name(&self) -> &'static str {
        "network/port_mapping"
    }

    fn recover(&self, known: &BTreeSet<String>) {
        for entry in fs::read_dir(&self.directory).into_iter().flatten().flatten() {
            let id = entry.file_name().to_string_lossy().into_owned();
            let is_known = known.iter().any(|known| container_id::belongs(known, &id));
            if let Some(link) = self.load(&id).filter(|_| is_known) {
                for slice in
                    lock(&self.slices).iter_mut().filter(|it| overlap(it.0, link.ephemeral))
                {
                    slice.1 = Some(id.clone());
                }
                lock(&self.mapping(&id)).link = Some(link);
            } else if let Err(error) = self.destroy(&id) {
                tracing::warn!(container_id = id, %error, "cannot remove orphaned network namespace");
            }
        }
    }

    fn needs_prior_cleanup(&self, container: &Container) -> bool {
        // Concurrent launches can take the last free ranges, so waiting starts well before that.
        let slices = lock(&self.slices);
        !ports(&container.share.resources).is_empty()
            || 2 * slices.iter().filter(|it| it.1.is_some()).count() >= slices.len()
    }

    fn prepare(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        // A container that a client nests in another one inherits its network. As in Mesos, Docker's HOST mode is exempt.
        if spec.network.is_some()
            || container.running_parent.is_some()
            || (container.is_docker() && container.parent.is_none())
        {
            return Ok(());
        }
        let id = outermost(&container.id);
        let mapping = self.mapping(id);
        let mut mapping = lock(&mapping);
        if mapping.link.is_none() {
            let ports = mapping.ports.get_or_insert_with(|| ports(&container.share.resources));
            let link = self
                .create(id, container, ports)
                .map_err(failed("create the container's network"))?;
            mapping.link = Some(link);
        }
        spec.network = Some(self.file(id, "ns"));
        Ok(())
    }

    fn share(&self, container_id: &str, share: &Allocation) -> Result<(), IsolateError> {
        self.update(container_id, share)
    }

    fn update(&self, container_id: &str, share: &Allocation) -> Result<(), IsolateError> {
        if container_id != outermost(container_id) {
            return Ok(());
        }
        let (mapping, ports) = (self.mapping(container_id), ports(&share.resources));
        let mut mapping = lock(&mapping);
        if let Some(link) = mapping.link.as_ref().filter(|_| mapping.ports.as_ref() != Some(&ports))
        {
            self.forward(container_id, link, &ports)
                .map_err(failed("forward the container's ports"))?;
        }
        mapping.ports = Some(ports);
        Ok(())
    }

    fn usage(&self, container_id: &str, _: &[i32], statistics: &mut v1::ResourceStatistics) {
        let Some(Link { ephemeral: (begin, end), .. }) = self.load(container_id) else { return };
        statistics.net_ephemeral_ports = Some(v1::value::Range { begin, end });
        let namespace = self.file(container_id, "ns");
        if let Err(error) =
            traffic::measure(&namespace, &[INTERFACE.to_owned()], &self.flags, statistics)
        {
            tracing::debug!(container_id, %error, "cannot read container network statistics");
        }
    }

    fn cleanup(&self, container_id: &str) -> Result<(), IsolateError> {
        let mapping = lock(&self.containers).remove(container_id).unwrap_or_default();
        let mut mapping = lock(&mapping);
        mapping.link = None;
        self.destroy(container_id).map_err(failed("remove the container's network"))
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn failed(action: &'static str) -> impl FnOnce(io::Error) -> IsolateError {
    move |source| IsolateError::Io { doing: format!("cannot {action}"), source }
}

fn overlap(one: Range, other: Range) -> bool {
    one.0 <= other.1 && other.0 <= one.1
}

fn host_range() -> Option<Range> {
    let text = fs::read_to_string("/proc/sys/net/ipv4/ip_local_port_range").ok()?;
    let mut bounds = text.split_whitespace().flat_map(str::parse::<u64>);
    bounds.next().zip(bounds.next())
}
