//! A blocking netlink socket.

use std::io;
use std::os::fd::OwnedFd;

use netlink_packet_core::{
    NLM_F_REQUEST, NetlinkDeserializable, NetlinkHeader, NetlinkMessage, NetlinkPayload,
    NetlinkSerializable,
};
use rustix::net::{AddressFamily, Protocol, SocketFlags, SocketType, socket_with};

/// Twice the largest datagram of a dump.
const DATAGRAM_BYTES: usize = 64 << 10;

/// A socket that stays in the network namespace in which it was opened.
#[derive(Debug)]
pub(super) struct Netlink(OwnedFd);

impl Netlink {
    /// Opens a socket. `None` is the routing protocol.
    pub(super) fn open(protocol: Option<Protocol>) -> io::Result<Self> {
        Ok(Self(socket_with(
            AddressFamily::NETLINK,
            SocketType::RAW,
            SocketFlags::CLOEXEC,
            protocol,
        )?))
    }

    /// Sends a request and passes on each response. `flags` must request a dump or an acknowledgement.
    pub(super) fn request<T: NetlinkSerializable + NetlinkDeserializable>(
        &self,
        flags: u16,
        request: T,
        mut receive: impl FnMut(T),
    ) -> io::Result<()> {
        let mut message =
            NetlinkMessage::new(NetlinkHeader::default(), NetlinkPayload::InnerMessage(request));
        message.header.flags = NLM_F_REQUEST | flags;
        message.finalize();
        let mut bytes = vec![0; message.buffer_len()];
        message.serialize(&mut bytes);
        rustix::io::write(&self.0, &bytes)?;
        bytes.resize(DATAGRAM_BYTES, 0);
        loop {
            let length = rustix::io::retry_on_intr(|| rustix::io::read(&self.0, &mut bytes[..]))?;
            let mut rest = &bytes[..length];
            while !rest.is_empty() {
                let response = NetlinkMessage::deserialize(rest).map_err(io::Error::other)?;
                match response.payload {
                    NetlinkPayload::InnerMessage(inner) => receive(inner),
                    NetlinkPayload::Error(error) if error.code.is_some() => {
                        return Err(error.to_io());
                    }
                    _ => return Ok(()),
                }
                rest = rest.get(response.header.length as usize..).unwrap_or_default();
            }
        }
    }

    pub(super) fn interface_index(&self, name: &str) -> io::Result<u32> {
        Ok(rustix::net::netdevice::name_to_index(&self.0, name)?)
    }
}
