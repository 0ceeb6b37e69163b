//! Validates host port mappings and tracks their owners.
//!
//! Ports belong to a top-level container. An executor gains and loses ports with its tasks, and its mappings must
//! follow, because the older of two mappings would receive all traffic.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io::ErrorKind;
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::time::Duration;

use agent_model::allocation::Ranges;
use agent_model::container_id::outermost;
use protocol::v1;
use tokio::sync::watch;
use tokio::time::timeout;

/// Maximum wait for a port that another container has mapped.
const LIMIT: Duration = Duration::from_secs(60);

/// A port number and protocol.
pub(super) type Port = (u32, String);
pub(super) type Ports = BTreeSet<Port>;

pub(super) fn port_of(mapping: &v1::network_info::PortMapping) -> Port {
    (mapping.host_port, mapping.protocol.as_deref().unwrap_or("tcp").to_lowercase())
}

/// Fails if a host program has bound the port, because a mapping would take over its traffic.
pub(super) fn check_unused(
    (number, protocol): &Port,
    address: Option<Ipv4Addr>,
) -> Result<(), String> {
    let address = (address.unwrap_or(Ipv4Addr::UNSPECIFIED), u16::try_from(*number).unwrap_or(0));
    let bound = match protocol.as_str() {
        "tcp" => TcpListener::bind(address).map(drop),
        "udp" => UdpSocket::bind(address).map(drop),
        _ => Ok(()),
    };
    match bound.map_err(|error| error.kind()) {
        Err(ErrorKind::AddrInUse) => Err(format!("port {number} is in use on the agent's host")),
        Err(ErrorKind::AddrNotAvailable) => {
            Err(format!("{} is not an address of the agent's host", address.0))
        }
        _ => Ok(()),
    }
}

fn is_among(ranges: &Ranges, (number, _): &Port) -> bool {
    ranges.iter().any(|(begin, end)| (*begin..=*end).contains(&u64::from(*number)))
}

#[derive(Debug, Default)]
pub(super) struct HostPorts(watch::Sender<PortTable>);

#[derive(Debug, Default)]
struct PortTable {
    /// The port resources of each top-level container, once known.
    allowed: HashMap<String, Ranges>,
    /// The container to which each port is, or may be, mapped.
    mapped: BTreeMap<Port, String>,
    /// Containers whose mappings track their resources.
    tracked: HashMap<String, TrackedMappings>,
    /// Terminated containers that still have mappings.
    terminated: BTreeSet<String>,
}

#[derive(Debug)]
struct TrackedMappings {
    requested: Ports,
    /// The requested ports that are mapped. `None` while plugins are changing them.
    active: Option<Ports>,
}

impl PortTable {
    /// Returns the ports that should be mapped to a container, if they differ from the current ones.
    fn due(&self, id: &str) -> Option<Ports> {
        let (tracked, allowed) = (self.tracked.get(id)?, self.allowed.get(outermost(id))?);
        let is_due = |port: &&Port| is_among(allowed, port) && self.other(id, port).is_none();
        let due = tracked.requested.iter().filter(is_due).cloned().collect();
        (tracked.active.as_ref() != Some(&due)).then_some(due)
    }

    fn other(&self, id: &str, port: &Port) -> Option<&String> {
        self.mapped.get(port).filter(|holder| *holder != id)
    }

    fn record(&mut self, id: &str, ports: impl IntoIterator<Item = Port>) {
        for port in ports {
            self.mapped.entry(port).or_insert_with(|| id.to_owned());
        }
    }

    fn take(&mut self, id: &str, port: Port) -> Result<(), String> {
        let (number, protocol) = &port;
        if !self.allowed.get(outermost(id)).is_some_and(|allowed| is_among(allowed, &port)) {
            return Err(format!("port {number} is not among the container's resources"));
        }
        if !["tcp", "udp", "sctp"].contains(&protocol.as_str()) {
            return Err(format!("cannot map port {number}: unsupported protocol '{protocol}'"));
        }
        match self.mapped.get(&port) {
            Some(holder) if holder == id => Err(format!("port {number} is mapped twice")),
            Some(other) => Err(format!("port {number} is still mapped to container {other}")),
            None => {
                self.record(id, [port]);
                Ok(())
            }
        }
    }
}

impl HostPorts {
    fn change<T>(&self, mut outcome: T, change: impl FnOnce(&mut PortTable) -> T) -> T {
        self.0.send_modify(|table| outcome = change(table));
        outcome
    }

    /// Applies a change without waking waiters.
    fn change_silently(&self, change: impl FnOnce(&mut PortTable)) {
        self.0.send_if_modified(|table| {
            change(table);
            false
        });
    }

    /// Sets a top-level container's port resources. Nested containers use their parent's.
    pub(super) fn allow(&self, id: &str, ranges: Ranges) {
        if id == outermost(id) {
            self.0.send_if_modified(|table| {
                table.allowed.insert(id.to_owned(), ranges.clone()) != Some(ranges)
            });
        }
    }

    /// Sets the port resources as of the start of the launch, unless an update has arrived.
    pub(super) fn allow_initially(&self, id: &str, ranges: Ranges) {
        if id == outermost(id) {
            self.change_silently(|table| _ = table.allowed.entry(id.to_owned()).or_insert(ranges));
        }
    }

    /// Reserves a port for a mapping. Rejects ports that may belong to another container or to the host.
    pub(super) fn take(&self, id: &str, port: Port) -> Result<(), String> {
        self.change(Ok(()), |table| table.take(id, port))
    }

    /// Records ports that a previous agent process mapped.
    pub(super) fn record(&self, id: &str, ports: Ports) {
        self.0.send_modify(|table| table.record(id, ports));
    }

    /// Starts tracking a container: its `requested` ports are to be mapped while they are among its resources.
    pub(super) fn track(&self, id: &str, requested: Ports, active: Option<Ports>) {
        let tracked = TrackedMappings { requested, active };
        self.0.send_modify(|table| _ = table.tracked.insert(id.to_owned(), tracked));
    }

    /// Waits until a container's mappings need an update. Returns false if it is no longer tracked.
    pub(super) async fn is_due(&self, id: &str) -> bool {
        let is_tracked = |table: &PortTable| table.tracked.contains_key(id);
        let mut table = self.0.subscribe();
        let table = table.wait_for(|table| !is_tracked(table) || table.due(id).is_some()).await;
        table.is_ok_and(|table| is_tracked(&table))
    }

    /// Starts an update, and returns the ports to map, if they differ from the current ones.
    pub(super) fn begin(&self, id: &str) -> Option<Ports> {
        self.change(None, |table| {
            let due = table.due(id)?;
            table.tracked.get_mut(id)?.active = None;
            table.record(id, due.clone());
            Some(due)
        })
    }

    /// Records that plugins have removed all mappings except `due`.
    pub(super) fn unmap_others(&self, id: &str, due: &Ports) {
        self.0.send_modify(|PortTable { mapped, tracked, .. }| {
            let gone = tracked.get(id).map_or_default(|it| &it.requested - due);
            mapped.retain(|port, holder| holder != id || !gone.contains(port));
        });
    }

    /// Completes an update with the ports that are now mapped.
    pub(super) fn finish(&self, id: &str, active: Ports) {
        self.0.send_modify(|table| {
            if let Some(tracked) = table.tracked.get_mut(id) {
                tracked.active = Some(active);
            }
        });
    }

    /// Waits, with a timeout, until no port in `own` is mapped to an unrelated or terminated container, and no port in
    /// `to_map` to any other container. `id` owns the networks; if it has joined them already, its mappings must be
    /// current.
    pub(super) fn free(
        &self,
        id: String,
        own: Ranges,
        to_map: Ports,
    ) -> impl Future<Output = ()> + use<> {
        let mut table = self.0.subscribe();
        let is_free = move |table: &PortTable| {
            let is_mapped = if table.tracked.contains_key(&id) {
                table.due(&id).is_some()
            } else {
                to_map.iter().any(|port| table.other(&id, port).is_some())
            };
            let is_stale = |(port, holder): (&Port, &String)| {
                is_among(&own, port)
                    && (outermost(holder) != outermost(&id) || table.terminated.contains(holder))
            };
            !is_mapped && !table.mapped.iter().any(is_stale)
        };
        async move { drop(timeout(LIMIT, table.wait_for(is_free)).await) }
    }

    /// Records that a container has terminated.
    pub(super) fn release(&self, id: &str) {
        self.change_silently(|table| {
            if table.mapped.values().any(|holder| holder == id) {
                table.terminated.insert(id.to_owned());
            }
        });
    }

    /// Removes a container's port resources.
    pub(super) fn forget(&self, id: &str) {
        self.change_silently(|table| _ = table.allowed.remove(id));
    }

    /// Stops tracking a container that is being detached.
    pub(super) fn untrack(&self, id: &str) {
        self.0.send_if_modified(|table| table.tracked.remove(id).is_some());
    }

    /// Records that plugins have removed all of a container's mappings.
    pub(super) fn unmap(&self, id: &str) {
        self.0.send_if_modified(|table| {
            let before = table.mapped.len();
            table.terminated.remove(id);
            table.mapped.retain(|_, holder| holder != id);
            table.mapped.len() < before
        });
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    fn tcp(numbers: &[u32]) -> Ports {
        numbers.iter().map(|number| (*number, "tcp".to_owned())).collect()
    }

    /// Checks a mapping for container `b.c`. `b` has ports 1 and 2, and TCP port 1 is mapped to `a`.
    fn check(number: u32, protocol: &str, expected: Result<(), &str>) {
        let ports = HostPorts::default();
        ports.record("a", tcp(&[1]));
        ports.allow("b", vec![(1, 2)]);
        ports.allow("b.c", vec![(3, 3)]);
        let take = || ports.take("b.c", (number, protocol.to_owned()));
        assert_eq!(take(), expected.map_err(str::to_owned));
        if expected.is_ok() {
            assert_eq!(take(), Err(format!("port {number} is mapped twice")));
        }
    }

    #[test]
    fn a_port_is_mapped_to_one_container_that_owns_it() {
        check(2, "tcp", Ok(()));
        check(1, "udp", Ok(()));
        check(1, "tcp", Err("port 1 is still mapped to container a"));
        check(3, "tcp", Err("port 3 is not among the container's resources"));
        check(2, "ip", Err("cannot map port 2: unsupported protocol 'ip'"));
    }

    /// Returns the state after a restart that finds ports 1 and 2 mapped to `a`.
    fn recovered() -> HostPorts {
        let ports = HostPorts::default();
        ports.record("a", tcp(&[1, 2]));
        ports.track("a", tcp(&[1, 2]), Some(tcp(&[1, 2])));
        ports
    }

    #[test]
    fn unchanged_resources_need_no_remapping() {
        let ports = recovered();
        assert_eq!(ports.begin("a"), None, "its resources are not known yet");
        ports.allow("a", vec![(1, 9)]);
        assert_eq!(ports.begin("a"), None);
    }

    #[tokio::test]
    async fn a_port_is_free_only_after_it_is_unmapped() {
        let ports = recovered();
        let is_free =
            || ports.free("b".to_owned(), vec![(2, 2)], tcp(&[])).now_or_never().is_some();
        ports.allow("a", vec![(1, 1)]);
        assert_eq!(ports.begin("a"), Some(tcp(&[1])));
        assert!(!is_free());
        ports.unmap_others("a", &tcp(&[1]));
        assert!(is_free());
    }

    #[tokio::test]
    async fn a_task_waits_only_for_terminated_siblings() {
        let ports = HostPorts::default();
        let is_free = || ports.free("a.c".to_owned(), vec![(1, 1)], tcp(&[])).now_or_never();
        ports.record("a.b", tcp(&[1]));
        assert!(is_free().is_some());
        ports.release("a.b");
        assert!(is_free().is_none());
    }

    #[test]
    fn launch_resources_do_not_override_an_update() {
        let ports = HostPorts::default();
        ports.allow("a", vec![(2, 2)]);
        ports.allow_initially("a", vec![(1, 1)]);
        let reserved = [1, 2].map(|number| ports.take("a", (number, "tcp".to_owned())).is_ok());
        assert_eq!(reserved, [false, true]);
    }

    #[test]
    fn a_failed_update_forces_a_full_remapping() {
        let ports = recovered();
        ports.allow("a", vec![]);
        assert_eq!(ports.begin("a"), Some(tcp(&[])));
        ports.allow("a", vec![(1, 2)]);
        assert_eq!(ports.begin("a"), Some(tcp(&[1, 2])));
    }

    #[test]
    fn a_regained_port_is_mapped_once_it_is_free() {
        let ports = HostPorts::default();
        ports.record("b", tcp(&[1]));
        ports.track("a", tcp(&[1]), Some(tcp(&[])));
        ports.allow("a", vec![(1, 1)]);
        assert_eq!(ports.is_due("a").now_or_never(), None);
        ports.unmap("b");
        assert_eq!(ports.is_due("a").now_or_never(), Some(true));
        ports.untrack("a");
        assert_eq!(ports.is_due("a").now_or_never(), Some(false));
    }
}
