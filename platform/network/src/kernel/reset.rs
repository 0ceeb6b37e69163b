//! Resets TCP connections whose server has vanished, even if their clients only wait.
//!
//! A reset needs the connection's sequence number. A client answers any SYN with an ACK that has it (RFC 5961, section 4).
//! With its conntrack entry deleted, that ACK reaches another instance or a rejecting rule, which sends the reset.

use std::io;
use std::net::SocketAddrV4;
use std::time::Duration;

use rustix::net::{
    AddressFamily, SendFlags, SocketFlags, SocketType, ipproto, sendto, socket_with,
};

/// Keeps the SYN from creating a conntrack entry. No real SYN has an empty window.
pub(super) const RULE: &str = "tcp flags == syn tcp window 0 notrack";
/// The pause before each SYN. Nothing retransmits any of the three packets, and clients limit the rate of such ACKs.
const DELAYS_SECONDS: [u64; 5] = [0, 1, 2, 4, 8];
const TCP: u8 = 6;
const HEADER_BYTES: u8 = 20;
const SYN: u8 = 2;

/// Takes pairs of a client and the address that it has connected to.
pub(super) fn provoke(connections: Vec<(SocketAddrV4, SocketAddrV4)>) -> io::Result<()> {
    if connections.is_empty() {
        return Ok(());
    }
    let socket = socket_with(
        AddressFamily::INET,
        SocketType::RAW,
        SocketFlags::CLOEXEC,
        Some(ipproto::RAW),
    )?;
    let send = move || {
        for seconds in DELAYS_SECONDS {
            std::thread::sleep(Duration::from_secs(seconds));
            for (client, server) in &connections {
                let to = SocketAddrV4::new(*client.ip(), 0);
                // The client may be gone too.
                let _ = sendto(&socket, &syn(*server, *client), SendFlags::empty(), &to);
            }
        }
    };
    std::thread::Builder::new().name("reset".into()).spawn(send).map(drop)
}

/// Builds the IP packet. The kernel fills in its length, id and header checksum.
fn syn(from: SocketAddrV4, to: SocketAddrV4) -> Vec<u8> {
    let addresses = [from.ip().octets(), to.ip().octets()].concat();
    let mut segment = [from.port().to_be_bytes(), to.port().to_be_bytes()].concat();
    segment.resize(HEADER_BYTES.into(), 0);
    (segment[12], segment[13]) = ((HEADER_BYTES / 4) << 4, SYN);
    let covered = [&addresses[..], &[0, TCP, 0, HEADER_BYTES], &segment].concat();
    let sum: u32 = covered.chunks(2).map(|it| u32::from(u16::from_be_bytes([it[0], it[1]]))).sum();
    let sum = (sum & 0xffff) + (sum >> 16);
    segment[16..18].copy_from_slice(&(!((sum + (sum >> 16)) as u16)).to_be_bytes());
    [&[0x45, 0, 0, 0, 0, 0, 0, 0, 64, TCP, 0, 0], &addresses[..], &segment].concat()
}
