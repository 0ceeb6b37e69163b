//! Reserves published ports with sockets, so that neither the network nor a host program takes over the other's port.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use rustix::net::sockopt::set_socket_reuseaddr;
use rustix::net::{AddressFamily, SocketFlags, SocketType, bind, socket_with};

use super::DIRECTORY;
use crate::directory::Directory;
use crate::feed::View;
use crate::model::HostPort;

/// A port that was in use must have been free for this long, so that its program can restart.
const FREE_DELAY: Duration = Duration::from_secs(10);
/// The same for a port that an earlier agent process found in use. After a reboot, its program may start later.
const BOOT_DELAY: Duration = Duration::from_secs(60);
/// Lists the ports that are in use.
const FILE: &str = "blocked-ports.json";

/// A port, and whether it is reserved only on 127.0.0.1.
type Binding = (HostPort, bool);

#[derive(Debug)]
enum Reservation {
    Held { _socket: OwnedFd },
    Blocked { cause: String, until: Instant },
}

/// The published ports of one host, each with its service.
#[derive(Debug)]
pub(super) struct Ports {
    all: BTreeMap<Binding, (String, Reservation)>,
    path: PathBuf,
    /// The contents of the file.
    recorded: Vec<HostPort>,
}

impl Ports {
    pub(super) fn new(directory: &Path) -> Self {
        let path = directory.join(FILE);
        Self { all: BTreeMap::new(), recorded: read_blocked(&path), path }
    }

    /// Writes the file if it is outdated. A failure is repeated at the next change.
    fn record(&mut self) {
        let blocked = self.blocked();
        if blocked != self.recorded
            && serde_json::to_vec(&blocked).is_ok_and(|it| fs::write(&self.path, it).is_ok())
        {
            self.recorded = blocked;
        }
    }

    /// Reserves the ports that are new, and releases those that are no longer published.
    pub(super) fn update(&mut self, directory: &Directory, publishes: bool) {
        let mut wanted = BTreeMap::new();
        for workload in directory.workloads.values() {
            for it in workload.published.iter().filter(|it| publishes || it.is_loopback) {
                wanted.entry(it.port).or_insert((it.is_loopback, &workload.path));
            }
        }
        self.all.retain(|(port, is_loopback), _| {
            wanted.get(port).is_some_and(|it| it.0 == *is_loopback)
        });
        for (port, (is_loopback, service)) in wanted {
            let first = || {
                if self.recorded.contains(&port) {
                    Reservation::Blocked {
                        cause: "it was in use before".into(),
                        until: Instant::now() + BOOT_DELAY,
                    }
                } else {
                    reserve((port, is_loopback))
                }
            };
            let (owner, _) =
                self.all.entry((port, is_loopback)).or_insert_with(|| (String::new(), first()));
            owner.clone_from(service);
        }
        self.record();
    }

    /// Tries the blocked ports again, and returns whether one is now reserved.
    pub(super) fn retry(&mut self) -> bool {
        let mut has_changed = false;
        for (binding, (_, reservation)) in &mut self.all {
            let Reservation::Blocked { until, .. } = *reservation else { continue };
            let attempt = reserve(*binding);
            let is_free = matches!(attempt, Reservation::Held { .. });
            if !is_free || Instant::now() >= until {
                (*reservation, has_changed) = (attempt, has_changed || is_free);
            }
        }
        has_changed
    }

    pub(super) fn held(&self) -> BTreeSet<HostPort> {
        let held = self.all.iter().filter(|(_, (_, it))| matches!(it, Reservation::Held { .. }));
        held.map(|((port, _), _)| *port).collect()
    }

    pub(super) fn blocked(&self) -> Vec<HostPort> {
        let blocked =
            self.all.iter().filter(|(_, (_, it))| matches!(it, Reservation::Blocked { .. }));
        blocked.map(|((port, _), _)| *port).collect()
    }

    pub(super) fn warnings(&self) -> impl Iterator<Item = String> {
        self.all.iter().filter_map(|((port, _), (service, reservation))| match reservation {
            Reservation::Blocked { cause, .. } => Some(format!(
                "cannot publish port {port} of {service}: {cause}; stop the program that uses it, or publish another port"
            )),
            Reservation::Held { .. } => None,
        })
    }
}

fn read_blocked(path: &Path) -> Vec<HostPort> {
    fs::read(path).ok().and_then(|it| serde_json::from_slice(&it).ok()).unwrap_or_default()
}

/// Returns whether a TCP port of this host belongs to a service: one publishes it, and no other program was found there.
/// The answer does not depend on whether the port is reserved yet, so it also holds while the agent starts.
pub fn is_published(work_dir: &Path, view: &View, number: u16) -> bool {
    let (mut directory, port) = (Directory::default(), HostPort { number, is_udp: false });
    directory.update(&view.table);
    let mut published = directory.workloads.values().flat_map(|it| &it.published);
    directory
        .hosts
        .get(&view.agent)
        .is_some_and(|own| published.any(|it| it.port == port && (own.publishes || it.is_loopback)))
        && !read_blocked(&work_dir.join(DIRECTORY).join(FILE)).contains(&port)
}

fn reserve(binding: Binding) -> Reservation {
    match open(binding) {
        Ok(socket) => Reservation::Held { _socket: socket },
        Err(error) => {
            Reservation::Blocked { cause: error.to_string(), until: Instant::now() + FREE_DELAY }
        }
    }
}

/// Binds a socket without listening, so that connections are refused while the service has no endpoint.
fn open((port, is_loopback): Binding) -> io::Result<OwnedFd> {
    let kind = if port.is_udp { SocketType::DGRAM } else { SocketType::STREAM };
    let socket = socket_with(AddressFamily::INET, kind, SocketFlags::CLOEXEC, None)?;
    let address = if is_loopback { Ipv4Addr::LOCALHOST } else { Ipv4Addr::UNSPECIFIED };
    // The option ignores closed connections. While it is set, other programs could bind the port too.
    set_socket_reuseaddr(&socket, !port.is_udp)?;
    bind(&socket, &SocketAddrV4::new(address, port.number))?;
    set_socket_reuseaddr(&socket, false)?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;
    use crate::model::{HOSTS, Host, Published, WORKLOADS, Workload};

    #[test]
    fn a_port_keeps_its_first_owner_across_a_restart() {
        for is_service_first in [true, false] {
            let work = tempfile::tempdir().expect("a directory");
            fs::create_dir(work.path().join(DIRECTORY)).expect("created");
            let other = TcpListener::bind("127.0.0.1:0").expect("a port");
            let port =
                HostPort { number: other.local_addr().expect("an address").port(), is_udp: false };
            let other = (!is_service_first).then_some(other);
            let (mut view, mut directory) =
                (View { agent: "1".into(), ..View::default() }, Directory::default());
            let (address, subnet) = (Ipv4Addr::LOCALHOST, "10.1.0.0/24".parse().expect("a subnet"));
            let host =
                Host { name: "h".into(), address, subnet, public_key: None, publishes: true };
            let published = vec![Published { port, target: 80, is_loopback: true }];
            view.table.set(&format!("{HOSTS}1"), &host);
            view.table
                .set(&format!("{WORKLOADS}/web"), &Workload { published, ..Workload::default() });
            directory.update(&view.table);
            Ports::new(&work.path().join(DIRECTORY)).update(&directory, true);
            drop(other);
            // No socket is open now.
            assert_eq!(is_published(work.path(), &view, port.number), is_service_first);
            let mut restarted = Ports::new(&work.path().join(DIRECTORY));
            restarted.update(&directory, true);
            assert_eq!(restarted.blocked().is_empty(), is_service_first);
        }
    }
}
