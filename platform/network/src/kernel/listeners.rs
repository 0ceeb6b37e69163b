//! Lists the TCP listeners of the calling thread's network namespace (`sock_diag(7)`).

use std::io;
use std::net::SocketAddr;

use netlink_packet_core::NLM_F_DUMP;
use netlink_packet_sock_diag::inet::{ExtensionFlags, InetRequest, SocketId, StateFlags};
use netlink_packet_sock_diag::{AF_INET, AF_INET6, IPPROTO_TCP, SockDiagMessage};
use rustix::net::netlink::SOCK_DIAG;

use super::netlink::Netlink;

/// Returns their addresses. Unlike a read of `/proc/net/tcp`, it does not walk the kernel's table of connections, whose
/// size follows the host's memory. Fails if the kernel lacks the module `tcp_diag`.
pub fn list() -> io::Result<Vec<SocketAddr>> {
    let (socket, mut found) = (Netlink::open(Some(SOCK_DIAG))?, Vec::new());
    for (family, socket_id) in [(AF_INET, SocketId::new_v4()), (AF_INET6, SocketId::new_v6())] {
        let request = SockDiagMessage::InetRequest(InetRequest {
            family,
            protocol: IPPROTO_TCP,
            extensions: ExtensionFlags::empty(),
            states: StateFlags::LISTEN,
            socket_id,
        });
        socket.request(NLM_F_DUMP, request, |message| {
            if let SockDiagMessage::InetResponse(response) = message {
                let id = &response.header.socket_id;
                found.push(SocketAddr::new(id.source_address.to_canonical(), id.source_port));
            }
        })?;
    }
    Ok(found)
}
