//! Checks through procfs that a connection comes from a container. This stands in for the authentication token, which v0
//! executors do not send, and which no executor has without `--jwt-secret-key`.

use std::collections::HashMap;
use std::fmt::Write;
use std::fs;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep};

use crate::runtime::event_loop::SharedData;

/// An executor can connect before the agent has learned its process id.
const START_TIMEOUT: Duration = Duration::from_secs(10);
const START_POLL: Duration = Duration::from_millis(10);
/// Each check scans all processes.
static SCANS: Semaphore = Semaphore::const_new(2);

/// Checks whether the container's main process or a descendant holds the socket from `peer` to the agent's `port`.
pub(super) async fn is_owner(
    data: &SharedData,
    container_id: &str,
    peer: SocketAddr,
    port: u16,
) -> bool {
    let Some(pid) = main_process(data, container_id).await else { return false };
    let _permit = SCANS.acquire().await;
    let scan = move || {
        let sockets = sockets_at(pid, peer, port);
        let held = open_files(pid);
        // Sockets to different addresses of the agent can share a local address.
        !sockets.is_empty() && sockets.iter().all(|socket| held.contains(socket))
    };
    tokio::task::spawn_blocking(scan).await.unwrap_or(false)
}

/// Checks whether a process is the container's main process or a descendant.
pub(super) async fn has_process(data: &SharedData, container_id: &str, pid: u32) -> bool {
    let Some(main) = main_process(data, container_id).await else { return false };
    std::iter::successors(Some(pid), |pid| parent(*pid)).any(|ancestor| ancestor == main)
}

async fn main_process(data: &SharedData, container_id: &str) -> Option<u32> {
    let deadline = Instant::now() + START_TIMEOUT;
    loop {
        let pid = data.read().pid(container_id);
        if pid.is_some() || Instant::now() >= deadline {
            return pid;
        }
        sleep(START_POLL).await;
    }
}

/// Lists the sockets from `local` to `remote_port` in the network namespace of `pid`, named as in
/// `/proc/<pid>/fd`.
fn sockets_at(pid: u32, local: SocketAddr, remote_port: u16) -> Vec<PathBuf> {
    let tables = match local.ip().to_canonical() {
        IpAddr::V4(ip) => {
            vec![("tcp", hex(&ip.octets())), ("tcp6", hex(&ip.to_ipv6_mapped().octets()))]
        }
        IpAddr::V6(ip) => vec![("tcp6", hex(&ip.octets()))],
    };
    let mut sockets = Vec::new();
    for (table, ip) in tables {
        let (local, remote) = (format!("{ip}:{:04X}", local.port()), format!(":{remote_port:04X}"));
        for line in
            fs::read_to_string(format!("/proc/{pid}/net/{table}")).unwrap_or_default().lines()
        {
            let columns: Vec<_> = line.split_whitespace().collect();
            if columns.len() > 9 && columns[1] == local && columns[2].ends_with(&remote) {
                sockets.push(format!("socket:[{}]", columns[9]).into());
            }
        }
    }
    sockets
}

/// Formats an IP address as the kernel does: 32-bit words in host byte order.
fn hex(octets: &[u8]) -> String {
    octets.as_chunks().0.iter().fold(String::new(), |mut text, word| {
        let _ = write!(text, "{:08X}", u32::from_ne_bytes(*word));
        text
    })
}

/// Lists the open files of a process and its descendants.
fn open_files(root: u32) -> Vec<PathBuf> {
    let entries = |path: &str| fs::read_dir(path).into_iter().flatten().flatten();
    let mut children: HashMap<u32, Vec<u32>> = HashMap::new();
    for pid in entries("/proc").filter_map(|entry| entry.file_name().to_str()?.parse().ok()) {
        children.entry(parent(pid).unwrap_or_default()).or_default().push(pid);
    }
    let (mut files, mut pending) = (Vec::new(), vec![root]);
    while let Some(pid) = pending.pop() {
        files.extend(
            entries(&format!("/proc/{pid}/fd")).filter_map(|fd| fs::read_link(fd.path()).ok()),
        );
        pending.extend(children.remove(&pid).unwrap_or_default());
    }
    files
}

fn parent(pid: u32) -> Option<u32> {
    let stat = fs::read(format!("/proc/{pid}/stat")).ok()?;
    String::from_utf8_lossy(&stat).rsplit_once(')')?.1.split_whitespace().nth(1)?.parse().ok()
}
