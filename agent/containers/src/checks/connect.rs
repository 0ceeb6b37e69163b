//! Opens TCP connections from inside a container's network namespace.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;

use agent_model::check::TaskAddress;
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

/// Connects to a task's IP address, or else to an address of its host name: a task may listen on `$HOST` alone.
pub(super) async fn connect_to_task(
    network: Option<PathBuf>,
    TaskAddress { socket, hostname }: &TaskAddress,
) -> io::Result<TcpStream> {
    let first = connect(network.clone(), *socket).await;
    let (Err(_), Some(hostname)) = (&first, hostname) else { return first };
    let others = lookup_host((hostname.as_str(), socket.port())).await;
    let others: Vec<_> = others.into_iter().flatten().filter(|it| it != socket).collect();
    for other in others {
        if let Ok(stream) = connect(network.clone(), other).await {
            return Ok(stream);
        }
    }
    first
}
