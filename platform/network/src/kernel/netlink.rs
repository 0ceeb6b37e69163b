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
pub struct Netlink(OwnedFd);

impl Netlink {
    /// Opens a socket. `None` is the routing protocol.
    pub fn open(protocol: Option<Protocol>) -> io::Result<Self> {
        Ok(Self(socket_with(
            AddressFamily::NETLINK,
            SocketType::RAW,
            SocketFlags::CLOEXEC,
            protocol,
        )?))
    }

    /// Sends a request and passes on each response. `flags` must request a dump or an acknowledgement.
    pub fn request<T: NetlinkSerializable + NetlinkDeserializable>(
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
                    // A dump reports its failure at its end.
                    NetlinkPayload::Done(done) if done.code < 0 => {
                        return Err(io::Error::from_raw_os_error(done.code.saturating_neg()));
                    }
                    _ => return Ok(()),
                }
                rest = rest.get(response.header.length as usize..).unwrap_or_default();
            }
        }
    }

    /// Sends an encoded request, and returns the start of its one response.
    pub(super) fn exchange<const N: usize>(&self, request: &[u8]) -> io::Result<[u8; N]> {
        rustix::io::write(&self.0, request)?;
        let mut response = [0; N];
        rustix::io::retry_on_intr(|| rustix::io::read(&self.0, &mut response[..]))?;
        Ok(response)
    }

    /// Returns the MTU of an interface. It decodes no other attribute, so it works with every kernel and driver.
    pub(super) fn interface_mtu(&self, index: u32) -> io::Result<u32> {
        use nix::libc::{IFLA_MTU, RTM_GETLINK, RTM_NEWLINK};
        // A netlink header and an interface header.
        let mut request = [0; 32];
        request[..4].copy_from_slice(&32_u32.to_ne_bytes());
        request[4..6].copy_from_slice(&RTM_GETLINK.to_ne_bytes());
        request[6..8].copy_from_slice(&NLM_F_REQUEST.to_ne_bytes());
        request[20..24].copy_from_slice(&index.to_ne_bytes());
        let response: [u8; 1024] = self.exchange(&request)?;
        let is_link = response[4..6] == RTM_NEWLINK.to_ne_bytes();
        let mut rest = if is_link { &response[request.len()..] } else { &[][..] };
        while let Some((header, after)) = rest.split_first_chunk::<4>()
            && let length @ 4.. = usize::from(u16::from_ne_bytes([header[0], header[1]]))
        {
            if let Some(value) =
                after.first_chunk().filter(|_| header[2..] == IFLA_MTU.to_ne_bytes())
            {
                return Ok(u32::from_ne_bytes(*value));
            }
            rest = rest.get(length.next_multiple_of(4)..).unwrap_or_default();
        }
        Err(io::ErrorKind::NotFound.into())
    }

    /// Returns the index of an interface.
    pub fn interface_index(&self, name: &str) -> io::Result<u32> {
        Ok(rustix::net::netdevice::name_to_index(&self.0, name)?)
    }
}
