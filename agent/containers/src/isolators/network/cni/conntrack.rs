//! Flushes UDP conntrack entries when a port mapping changes. Otherwise a client that reuses its socket would never
//! reach the port's next task.

use std::io;
use std::net::IpAddr;
use std::os::fd::OwnedFd;

use netlink_packet_core::{NLM_F_ACK, NLM_F_DUMP, NLM_F_REQUEST, NetlinkMessage, NetlinkPayload};
use netlink_packet_netfilter::conntrack::{
    ConntrackAttribute, ConntrackMessage, IPTuple, ProtoTuple, Protocol, Tuple,
};
use netlink_packet_netfilter::{
    NetfilterHeader, NetfilterMessage, NetfilterMessageInner, NetfilterProtoFamily,
};
use rustix::net::{AddressFamily, SocketFlags, SocketType, netlink, socket_with};

use super::host_ports::Ports;

/// The kernel puts at most half as much into one datagram of a list.
const DATAGRAM_BYTES: usize = 64 << 10;

/// Has the kernel forget what leads from these ports of the machine to these addresses. Connections of TCP end by themselves.
pub(super) fn forget(ports: &Ports, addresses: &[IpAddr]) -> io::Result<()> {
    if ports.iter().all(|(_, protocol)| protocol == "tcp") {
        return Ok(());
    }
    let (kind, flags) = (SocketType::RAW, SocketFlags::CLOEXEC);
    let socket = socket_with(AddressFamily::NETLINK, kind, flags, Some(netlink::NETFILTER))?;
    let mut found = Vec::new();
    let all = (NetfilterProtoFamily::Unspec, ConntrackMessage::Get(Vec::new()));
    ask(&socket, NLM_F_DUMP, all, |message| {
        if let NetfilterMessageInner::Conntrack(ConntrackMessage::New(mut flow)) = message.inner
            && leads(&flow, ports, addresses)
        {
            flow.retain(|part| matches!(part, ConntrackAttribute::CtaTupleOrig(_)));
            found.push((message.header.family, ConntrackMessage::Delete(flow)));
        }
    })?;
    found.into_iter().try_for_each(|flow| match ask(&socket, NLM_F_ACK, flow, drop) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        deleted => deleted,
    })
}

fn leads(flow: &[ConntrackAttribute], ports: &Ports, addresses: &[IpAddr]) -> bool {
    let is_to_port = |tuple: &Tuple| {
        let Tuple::Proto(fields) = tuple else { return false };
        ports.iter().any(|(number, name)| {
            let protocol = if name == "udp" { Protocol::Udp } else { Protocol::Sctp };
            name != "tcp"
                && fields.contains(&ProtoTuple::Protocol(protocol))
                && fields.contains(&ProtoTuple::DestinationPort(*number as u16))
        })
    };
    let is_from_address = |tuple: &Tuple| {
        let Tuple::Ip(fields) = tuple else { return false };
        addresses.iter().any(|address| fields.contains(&IPTuple::SourceAddress(*address)))
    };
    let fitting = flow.iter().filter(|part| match part {
        ConntrackAttribute::CtaTupleOrig(tuples) => tuples.iter().any(is_to_port),
        ConntrackAttribute::CtaTupleReply(tuples) => tuples.iter().any(is_from_address),
        _ => false,
    });
    fitting.count() == 2
}

/// Says something to the kernel, and hears all of its answer.
fn ask(
    socket: &OwnedFd,
    flags: u16,
    (family, said): (NetfilterProtoFamily, ConntrackMessage),
    mut hear: impl FnMut(NetfilterMessage),
) -> io::Result<()> {
    let said = NetfilterMessage::new(NetfilterHeader::new(family, 0, 0), said);
    let mut message = NetlinkMessage::from(said);
    message.header.flags = NLM_F_REQUEST | flags;
    message.finalize();
    let mut bytes = vec![0; message.buffer_len()];
    message.serialize(&mut bytes);
    rustix::io::write(socket, &bytes)?;
    bytes.resize(DATAGRAM_BYTES, 0);
    loop {
        let length = rustix::io::retry_on_intr(|| rustix::io::read(socket, &mut bytes[..]))?;
        let mut rest = &bytes[..length];
        while !rest.is_empty() {
            let heard = NetlinkMessage::deserialize(rest).map_err(io::Error::other)?;
            match heard.payload {
                NetlinkPayload::InnerMessage(inner) => hear(inner),
                NetlinkPayload::Error(error) if error.code.is_some() => return Err(error.to_io()),
                _ => return Ok(()),
            }
            rest = rest.get(heard.header.length as usize..).unwrap_or_default();
        }
    }
}
