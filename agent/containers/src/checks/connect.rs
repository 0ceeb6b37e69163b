//! Opens TCP connections from inside a container's network namespace.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;

use tokio::net::{TcpSocket, TcpStream};

use crate::container::namespaces::in_network;

/// Connects in the network namespace that a file stands for, or else in the machine's.
pub(super) async fn connect(
    network: Option<PathBuf>,
    address: SocketAddr,
) -> io::Result<TcpStream> {
    let Some(network) = network else { return TcpStream::connect(address).await };
    // A socket stays where it was made.
    let make = move || if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() };
    let go = move || in_network(&network, make);
    let socket = tokio::task::spawn_blocking(go).await.map_err(io::Error::other)??;
    socket.connect(address).await
}
