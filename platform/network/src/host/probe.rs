//! Tests the tunnels and connections of one container.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpStream, UdpSocket};
use std::path::Path;
use std::time::Duration;

use crate::kernel::in_network;
use crate::model::{DNS_PORT, Finding};

const ECHO_TIMEOUT: Duration = Duration::from_millis(500);
const ECHO_ATTEMPTS: usize = 3;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// The sizes of the IPv4 and UDP headers, and of a DNS header.
const HEADER_BYTES: usize = 28;
const DNS_HEADER_BYTES: usize = 12;

/// Tests the way from the container in `namespace` to `to`. `gateway` is that of the destination's host, if it is another.
pub(super) fn run(
    namespace: &Path,
    (to, port): (Ipv4Addr, Option<u16>),
    gateway: Option<Ipv4Addr>,
    mtu: u32,
) -> Finding {
    if let Some(found) = gateway.map(|it| tunnel(it, mtu)).filter(|it| *it != Finding::Reachable) {
        return found;
    }
    let Some(port) = port else { return Finding::Reachable };
    match in_network(namespace, || {
        TcpStream::connect_timeout(&SocketAddr::from((to, port)), CONNECT_TIMEOUT)
    }) {
        Ok(_) => Finding::Reachable,
        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => Finding::Refused,
        Err(error) => Finding::Failed(error.to_string()),
    }
}

/// Tests the tunnel to another host's gateway with a small packet, and with one of `mtu` bytes.
pub(super) fn tunnel(gateway: Ipv4Addr, mtu: u32) -> Finding {
    if !echoes(gateway, DNS_HEADER_BYTES) {
        Finding::TunnelDown
    } else if !echoes(gateway, (mtu as usize).saturating_sub(HEADER_BYTES)) {
        Finding::TunnelLosesLargePackets(mtu)
    } else {
        Finding::Reachable
    }
}

/// Sends a query without a question to another host's name server, which responds with an error.
fn echoes(gateway: Ipv4Addr, bytes: usize) -> bool {
    let attempt = || {
        let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?;
        socket.set_read_timeout(Some(ECHO_TIMEOUT))?;
        socket.connect((gateway, DNS_PORT))?;
        socket.send(&vec![0; bytes])?;
        socket.recv(&mut [0; DNS_HEADER_BYTES])
    };
    // A rejection has crossed the tunnel too.
    (0..ECHO_ATTEMPTS).any(|_| {
        attempt().map_or_else(|it| it.kind() == io::ErrorKind::ConnectionRefused, |_| true)
    })
}
