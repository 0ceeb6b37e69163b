//! A UDP socket that responds from the address that a query was sent to.
//!
//! On a wildcard address the kernel would choose the source by route, and clients discard such responses.

use std::io::{self, IoSlice, IoSliceMut};
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsRawFd;

use nix::libc::{in_pktinfo, in6_pktinfo};
use nix::sys::socket::{
    ControlMessage, ControlMessageOwned, MsgFlags, SockaddrStorage, recvmsg, sendmsg, setsockopt,
    sockopt,
};
use tokio::io::Interest;
use tokio::net::UdpSocket;

#[derive(Clone, Copy, Debug)]
enum Destination {
    V4(in_pktinfo),
    V6(in6_pktinfo),
}

/// The addresses of a received datagram.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Peer {
    source: SockaddrStorage,
    destination: Option<Destination>,
}

impl Peer {
    pub(crate) fn ip(&self) -> Option<IpAddr> {
        let v4 = self.source.as_sockaddr_in().map(|it| IpAddr::V4(it.ip()));
        v4.or_else(|| Some(self.source.as_sockaddr_in6()?.ip().to_canonical()))
    }
}

pub(crate) fn bind(address: SocketAddr) -> io::Result<std::net::UdpSocket> {
    let socket = std::net::UdpSocket::bind(address)?;
    socket.set_nonblocking(true)?;
    if address.is_ipv4() {
        setsockopt(&socket, sockopt::Ipv4PacketInfo, &true)?;
    } else {
        setsockopt(&socket, sockopt::Ipv6RecvPacketInfo, &true)?;
    }
    Ok(socket)
}

pub(crate) async fn receive(socket: &UdpSocket, buffer: &mut [u8]) -> io::Result<(usize, Peer)> {
    let mut control = nix::cmsg_space!(in6_pktinfo);
    let receive = || {
        let mut parts = [IoSliceMut::new(buffer)];
        let message = recvmsg::<SockaddrStorage>(
            socket.as_raw_fd(),
            &mut parts,
            Some(&mut control),
            MsgFlags::empty(),
        )?;
        // Interface 0 leaves the outgoing interface to the routing table.
        let destination = message.cmsgs()?.find_map(|control| match control {
            ControlMessageOwned::Ipv4PacketInfo(info) => {
                Some(Destination::V4(in_pktinfo { ipi_ifindex: 0, ..info }))
            }
            ControlMessageOwned::Ipv6PacketInfo(info) => {
                Some(Destination::V6(in6_pktinfo { ipi6_ifindex: 0, ..info }))
            }
            _ => None,
        });
        let source = message.address.ok_or(io::ErrorKind::InvalidData)?;
        Ok((message.bytes, Peer { source, destination }))
    };
    socket.async_io(Interest::READABLE, receive).await
}

/// Sends a response without waiting. If the send buffer is full it is dropped, and the client retries.
pub(crate) fn send(socket: &UdpSocket, peer: &Peer, bytes: &[u8]) {
    let control = peer.destination.as_ref().map(|destination| match destination {
        Destination::V4(info) => ControlMessage::Ipv4PacketInfo(info),
        Destination::V6(info) => ControlMessage::Ipv6PacketInfo(info),
    });
    let (parts, to) = ([IoSlice::new(bytes)], Some(&peer.source));
    let sent = sendmsg(socket.as_raw_fd(), &parts, control.as_slice(), MsgFlags::empty(), to);
    if let Err(error) = sent {
        tracing::debug!(client = %peer.source, %error, "cannot send a DNS response");
    }
}
