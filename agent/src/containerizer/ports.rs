//! Isolator `network/ports`: a container that shares the machine's network listens on no ports but those that it asked
//! for. It is looked at from time to time, and ended if that is wanted.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::fs;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;

use super::share::{Ranges, Share, ports};
use super::{Container, IsolateError, Isolator, Limitation, Limited, container_id};
use crate::config::network::NetworkFlags;
use crate::kernel::have_the_same_files;
use crate::shim::process::{Process, descendants};
use crate::shim::runtime_directory::RuntimeDirectory;
use crate::shim::spec::Spec;

/// How the kernel writes that a socket listens.
const LISTENS: &str = "0A";

/// See the module.
#[derive(Debug, Clone)]
pub(crate) struct Ports {
    runtime_dir: PathBuf,
    interval: Duration,
    is_enforced: bool,
    /// What each outermost container asked for: all that live in it may listen there, as in Mesos.
    allowed: Arc<Mutex<HashMap<String, Ranges>>>,
}

impl Ports {
    pub(crate) fn new(flags: &NetworkFlags, runtime_dir: PathBuf) -> Self {
        let (interval, is_enforced) =
            (flags.container_ports_watch_interval, flags.enforce_container_ports);
        Self { runtime_dir, interval, is_enforced, allowed: Arc::default() }
    }

    fn allow(&self, container_id: &str, share: &Share) {
        let mut allowed = self.allowed.lock().unwrap_or_else(PoisonError::into_inner);
        if container_id::parent(container_id).is_none() {
            allowed.insert(container_id.to_owned(), ports(&share.resources));
        }
    }

    /// The shims of those that clients have launched in a container.
    fn guests(&self, container_id: &str) -> impl Iterator<Item = i32> {
        let all = fs::read_dir(&self.runtime_dir).into_iter().flatten().flatten();
        let guests = all.filter(move |entry| {
            let name = entry.file_name();
            name != container_id && container_id::belongs(&name.to_string_lossy(), container_id)
        });
        let shims = guests.filter_map(|entry| RuntimeDirectory(entry.path()).claimant().ok()?);
        shims.filter(Process::is_alive).map(|shim| shim.pid)
    }

    /// Ports on which the container listens without having asked for them.
    fn look(&self, container_id: &str, shim: i32) -> BTreeSet<u16> {
        let sockets: HashSet<_> =
            self.guests(container_id).chain([shim]).flat_map(sockets).collect();
        let allowed = self.allowed.lock().unwrap_or_else(PoisonError::into_inner);
        let ranges =
            allowed.get(container_id::outermost(container_id)).map_or(&[][..], Vec::as_slice);
        let is_allowed = |port: u16| {
            ranges.iter().any(|(begin, end)| (*begin..=*end).contains(&u64::from(port)))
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

    fn share(&self, container_id: &str, share: &Share) -> Result<(), IsolateError> {
        self.update(container_id, share)
    }

    fn update(&self, container_id: &str, share: &Share) -> Result<(), IsolateError> {
        self.allow(container_id, share);
        Ok(())
    }

    fn watch(&self, container_id: &str) -> Option<BoxFuture<'static, Limitation>> {
        let directory = RuntimeDirectory(self.runtime_dir.join(container_id));
        // In a network of its own all ports are its own. A guest is looked at with its host.
        directory
            .read_spec()
            .ok()
            .filter(|spec| spec.network.is_none() && spec.ends_with.is_none())?;
        let shim = directory.claimant().ok()??.pid;
        let (this, id) = (self.clone(), container_id.to_owned());
        let watched = async move {
            let mut told = BTreeSet::new();
            loop {
                tokio::time::sleep(this.interval).await;
                let (looking, container_id) = (this.clone(), id.clone());
                let look = tokio::task::spawn_blocking(move || looking.look(&container_id, shim));
                // A look that broke is made again.
                let Ok(ports) = look.await else { continue };
                if ports.is_empty() || ports == told {
                    continue;
                }
                let limitation = overstepped(&ports);
                if this.is_enforced {
                    return limitation;
                }
                tracing::warn!(container_id = id, "{}", limitation.message);
                told = ports;
            }
        };
        Some(watched.boxed())
    }

    fn cleanup(&self, container_id: &str) -> Result<(), IsolateError> {
        self.allowed.lock().unwrap_or_else(PoisonError::into_inner).remove(container_id);
        Ok(())
    }
}

fn overstepped(ports: &BTreeSet<u16>) -> Limitation {
    let names: Vec<String> = ports.iter().map(ToString::to_string).collect();
    let message =
        format!("Container listens on ports that it did not ask for: {}", names.join(", "));
    let ranges = ports.iter().map(|port| (u64::from(*port), u64::from(*port))).collect();
    Limitation { resource: Limited::Ports(ranges), message }
}

/// The sockets that processes below this one have open, by their numbers.
fn sockets(shim: i32) -> HashSet<u64> {
    let list = |path: String| fs::read_dir(path).into_iter().flatten().flatten();
    let with_files = |pid: i32| {
        let threads = list(format!("/proc/{pid}/task"));
        let threads = threads.filter_map(|thread| thread.file_name().to_str()?.parse().ok());
        // A thread may have files of its own, and the first one may have ended.
        let mut threads: Vec<i32> = threads.collect();
        threads.dedup_by(|one, other| have_the_same_files(*one, *other));
        threads.into_iter().map(move |thread| format!("/proc/{pid}/task/{thread}/fd"))
    };
    let open = descendants(shim).into_iter().flat_map(with_files).flat_map(list);
    let names = open.filter_map(|file| fs::read_link(file.path()).ok());
    names
        .filter_map(|name| name.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')?.parse().ok())
        .collect()
}

/// Ports and sockets of those that listen, in a table of the kernel's.
fn listening(table: &str) -> Vec<(u16, u64)> {
    let read = |line: &str| {
        let fields: Vec<&str> = line.split_ascii_whitespace().collect();
        let (_, port) = fields.get(1)?.rsplit_once(':')?;
        let port = u16::from_str_radix(port, 16).ok()?;
        (*fields.get(3)? == LISTENS).then_some(())?;
        Some((port, fields.get(9)?.parse().ok()?))
    };
    table.lines().skip(1).filter_map(read).collect()
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader};
    use std::process::{Command, Stdio};

    use protocol::v1;

    use super::*;
    use crate::skip::skip;

    #[test]
    fn who_listens_is_read_from_the_kernels_tables() {
        let table = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt uid timeout inode\n\
            0: 0100007F:1F90 00000000:0000 0A 00000000:00000000 00:00000000 00000000 0 0 777 1 0 100 0\n\
            1: 0100007F:1F91 0100007F:C350 01 00000000:00000000 00:00000000 00000000 0 0 778 1 0 100 0\n\
            2: broken\n";
        assert_eq!(listening(table), [(8080, 777)]);
    }

    #[test]
    fn a_socket_that_one_thread_has_to_itself_is_found() {
        let script = "import ctypes, os, socket, sys, threading
def listen():
    assert ctypes.CDLL(None).unshare(0x400) == 0
    with socket.create_server(('127.0.0.1', 0)) as own:
        print(os.fstat(own.fileno()).st_ino, flush=True)
        sys.stdin.read()
threading.Thread(target=listen).start()";
        let mut python = Command::new("python3");
        python.args(["-c", script]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let Ok(mut child) = python.spawn() else { return skip("there is no python3") };
        let said = BufReader::new(child.stdout.take().expect("a pipe")).lines().next();
        let socket = said.expect("a line").expect("text").parse().expect("a number");
        assert!(sockets(std::process::id() as i32).contains(&socket));
        child.wait().expect("reaped");
    }

    #[test]
    fn a_socket_of_a_child_is_found() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
        let port = listener.local_addr().expect("an address").port();
        let mut child = Command::new("sleep")
            .arg("1000")
            .stdin(Stdio::from(std::os::fd::OwnedFd::from(listener)))
            .spawn()
            .expect("started");
        let ports = Ports {
            runtime_dir: PathBuf::new(),
            interval: Duration::ZERO,
            is_enforced: true,
            allowed: Arc::default(),
        };
        let myself = std::process::id() as i32;
        assert!(ports.look("c", myself).contains(&port));
        let resources = vec![v1::Resource::ranges("ports", &[(port.into(), port.into())])];
        ports.allow("c", &Share { resources, ..Share::default() });
        assert!(!ports.look("c", myself).contains(&port));
        child.kill().expect("killed");
        child.wait().expect("reaped");
    }
}
