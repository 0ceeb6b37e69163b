//! Opens TCP connections from inside a container's network namespace.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;

use agent_model::check::TaskIp;
use task_checks::Address;
use tokio::net::{TcpSocket, TcpStream, lookup_host};

use crate::container::namespaces::in_network;

/// Connects from the network namespace at `network`, or from the host network.
pub async fn connect(network: Option<PathBuf>, address: SocketAddr) -> io::Result<TcpStream> {
    let Some(network) = network else { return TcpStream::connect(address).await };
    // A socket remains in the namespace in which it was created.
    let create_socket =
        move || if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() };
    let create_in_namespace = move || in_network(&network, create_socket);
    let socket =
        tokio::task::spawn_blocking(create_in_namespace).await.map_err(io::Error::other)??;
    socket.connect(address).await
}

/// Where a check connects to.
#[derive(Clone)]
pub(super) struct Target {
    pub(super) network: Option<PathBuf>,
    pub(super) socket: SocketAddr,
    hostname: Option<String>,
}

impl Target {
    pub(super) fn new(network: Option<PathBuf>, ip: TaskIp, address: &Address, port: u16) -> Self {
        let (ip, hostname) = match (address, ip) {
            (Address::Loopback, _) => (Ipv4Addr::LOCALHOST.into(), None),
            (Address::LoopbackV6, _) => (Ipv6Addr::LOCALHOST.into(), None),
            (Address::Task { .. }, TaskIp::Container(ip)) => (ip, None),
            (Address::Task { hostname, .. }, TaskIp::Agent(ip)) => (ip, Some(hostname.clone())),
        };
        Self { network, socket: SocketAddr::new(ip, port), hostname }
    }

    /// Connects to the IP address, or else to an address of the host name: a task may listen on `$HOST` alone.
    pub(super) async fn connect(self) -> io::Result<TcpStream> {
        let Self { network, socket, hostname } = self;
        let first = connect(network.clone(), socket).await;
        let (Err(_), Some(hostname)) = (&first, hostname) else { return first };
        let others = lookup_host((hostname, socket.port())).await.into_iter().flatten();
        for other in others.filter(|other| *other != socket).collect::<Vec<_>>() {
            if let Ok(stream) = connect(network.clone(), other).await {
                return Ok(stream);
            }
        }
        first
    }
}
