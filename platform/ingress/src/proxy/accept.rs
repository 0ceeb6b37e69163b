//! Accepts connections within the limits, and deals them out to the workers.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;

use socket2::{Domain, Socket, Type};

use super::gate::Gate;
use super::upstream::KEEPALIVE;
use super::worker::{Mailbox, Message};

const BACKLOG: i32 = 4096;
/// The pause after a failed `accept`, and while all connections are in use.
const PAUSE: Duration = Duration::from_millis(20);

/// Opens a listening socket. `::` stands for all IPv4 and IPv6 addresses. Fails if any program listens on the port.
pub fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = match Socket::new(Domain::for_address(address), Type::STREAM, None) {
        Err(_) if address.is_ipv6() && address.ip().is_unspecified() => {
            return listen((Ipv4Addr::UNSPECIFIED, address.port()).into());
        }
        socket => socket?,
    };
    if address.is_ipv6() {
        socket.set_only_v6(false)?;
    }
    socket.set_reuse_address(true)?;
    // Accepted sockets inherit these two.
    socket.set_tcp_nodelay(true)?;
    socket.set_tcp_keepalive(&KEEPALIVE)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    Ok(socket.into())
}

pub(super) async fn accept(
    listener: tokio::net::TcpListener,
    is_tls: bool,
    gate: Arc<Gate>,
    workers: Arc<[Mailbox]>,
) {
    for worker in workers.iter().cycle() {
        while gate.is_full() {
            tokio::time::sleep(PAUSE).await;
        }
        let Ok((socket, peer)) = listener.accept().await else {
            tokio::time::sleep(PAUSE).await;
            continue;
        };
        if let Some(permit) = gate.admit(peer.ip().to_canonical())
            && let Ok(socket) = socket.into_std()
        {
            // A worker that has exited drops the connection.
            let _ = worker.send(Message::Serve { socket, is_tls, permit });
        }
    }
}
