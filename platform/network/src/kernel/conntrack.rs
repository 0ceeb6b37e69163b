//! Flushes UDP and SCTP conntrack entries when a port mapping changes. Otherwise a client that reuses its socket would
//! never reach the port's next task. TCP entries end with their connections.

use std::io;
use std::net::IpAddr;

use netlink_packet_core::{NLM_F_ACK, NLM_F_DUMP};
use netlink_packet_netfilter::conntrack::{
    ConntrackAttribute, ConntrackMessage, IPTuple, ProtoInfo, ProtoInfoTCP, ProtoTuple, Protocol,
    Status, Tuple,
};
use netlink_packet_netfilter::{
    NetfilterHeader, NetfilterMessage, NetfilterMessageInner, NetfilterProtoFamily,
};
use rustix::net::netlink::NETFILTER;

use super::netlink::Netlink;

/// `TCP_CONNTRACK_ESTABLISHED`.
const ESTABLISHED: u8 = 3;
/// `TCP_CONNTRACK_FIN_WAIT` and `TCP_CONNTRACK_CLOSE_WAIT`, in which one side has finished sending, and
/// `TCP_CONNTRACK_LAST_ACK`, which also follows if that side retransmits its FIN.
const HALF_CLOSED: [u8; 3] = [4, 5, 6];
/// `IP_CT_TCP_FLAG_CLOSE_INIT`, which marks that side.
const CLOSE_INIT: u8 = 4;

/// One direction of a tracked flow.
#[derive(Debug, Default)]
pub(super) struct Direction {
    pub(super) is_datagram: bool,
    /// Whether a packet has passed in this direction. Set only for the reply.
    pub(super) is_seen: bool,
    /// Whether it is a TCP connection that the server has not closed. Set only for the original.
    pub(super) is_established: bool,
    pub(super) source: Option<IpAddr>,
    pub(super) source_port: u16,
    pub(super) destination: Option<IpAddr>,
    pub(super) port: u64,
}

/// Deletes the flows that are forwarded from these port ranges to a container with these addresses.
pub fn flush_forwarded(ports: &[(u64, u64)], addresses: &[IpAddr]) {
    flush(ports, |_, reply| reply.source.is_some_and(|it| addresses.contains(&it)));
}

/// Deletes the flows that reached these port ranges of the host before they were forwarded.
pub fn flush_host_ports(ports: &[(u64, u64)]) {
    let is_local = |address| std::net::UdpSocket::bind((address, 0)).is_ok();
    flush(ports, |original, reply| {
        original.destination == reply.source && original.destination.is_some_and(is_local)
    });
}

fn flush(ports: &[(u64, u64)], is_stale: impl Fn(&Direction, &Direction) -> bool) {
    let is_selected = |original: &Direction, reply: &Direction| {
        original.is_datagram
            && ports.iter().any(|(begin, end)| (*begin..=*end).contains(&original.port))
            && is_stale(original, reply)
    };
    if !ports.is_empty()
        && let Err(error) = delete(&is_selected)
    {
        tracing::warn!(%error, ?ports, "cannot flush conntrack entries; UDP traffic may still go to the port's previous owner");
    }
}

/// Returns the original directions of the deleted flows.
pub(super) fn delete(
    is_selected: &dyn Fn(&Direction, &Direction) -> bool,
) -> io::Result<Vec<Direction>> {
    let socket = Netlink::open(Some(NETFILTER))?;
    let request = |family, inner: ConntrackMessage| {
        NetfilterMessage::new(NetfilterHeader::new(family, 0, 0), inner)
    };
    let (mut found, mut selected) = (Vec::new(), Vec::new());
    let all = request(NetfilterProtoFamily::Unspec, ConntrackMessage::Get(Vec::new()));
    socket.request(NLM_F_DUMP, all, |message| {
        let NetfilterMessageInner::Conntrack(ConntrackMessage::New(mut flow)) = message.inner
        else {
            return;
        };
        let (mut original, mut reply) = (Direction::default(), Direction::default());
        for part in &flow {
            match part {
                ConntrackAttribute::CtaTupleOrig(tuples) => original = direction(tuples),
                ConntrackAttribute::CtaTupleReply(tuples) => reply = direction(tuples),
                _ => {}
            }
        }
        reply.is_seen = flow.iter().any(|it| matches!(it, ConntrackAttribute::CtaStatus(status) if status.contains(Status::SeenReply)));
        original.is_established = flow.iter().any(is_established);
        if is_selected(&original, &reply) {
            selected.push(original);
            flow.retain(|part| matches!(part, ConntrackAttribute::CtaTupleOrig(_)));
            found.push(request(message.header.family, ConntrackMessage::Delete(flow)));
        }
    })?;
    found.into_iter().try_for_each(|flow| match socket.request(NLM_F_ACK, flow, drop) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        deleted => deleted,
    })?;
    Ok(selected)
}

fn is_established(part: &ConntrackAttribute) -> bool {
    let ConntrackAttribute::CtaProtoInfo(all) = part else { return false };
    all.iter().any(|info| {
        let ProtoInfo::TCP(tcp) = info else { return false };
        let has_state = |state| tcp.contains(&ProtoInfoTCP::State(state));
        let is_from_client = |part: &ProtoInfoTCP| matches!(part, ProtoInfoTCP::OriginalFlags(own) if own.flags & CLOSE_INIT != 0);
        has_state(ESTABLISHED) || HALF_CLOSED.into_iter().any(has_state) && tcp.iter().any(is_from_client)
    })
}

fn direction(tuples: &[Tuple]) -> Direction {
    let mut it = Direction::default();
    for tuple in tuples {
        match tuple {
            Tuple::Ip(fields) => fields.iter().for_each(|field| match field {
                IPTuple::SourceAddress(address) => it.source = Some(*address),
                IPTuple::DestinationAddress(address) => it.destination = Some(*address),
                _ => {}
            }),
            Tuple::Proto(fields) => fields.iter().for_each(|field| match field {
                ProtoTuple::Protocol(Protocol::Udp | Protocol::Sctp) => it.is_datagram = true,
                ProtoTuple::SourcePort(port) => it.source_port = *port,
                ProtoTuple::DestinationPort(port) => it.port = u64::from(*port),
                _ => {}
            }),
            _ => {}
        }
    }
    it
}
