//! Runs `nft`, and detects changes that other programs make.

use std::io;
use std::os::fd::AsRawFd;

use nix::sys::socket::{NetlinkAddr, bind};
use rustix::net::netlink::NETFILTER;
use rustix::net::{AddressFamily, SocketFlags, SocketType, socket_with};

use super::netlink::Netlink;
use super::tool;

/// `NFT_MSG_GETGEN` in the nftables subsystem.
const GET_GENERATION: u16 = 0x0a10;
/// `NFT_MSG_GETRULE`, and its attributes `NFTA_RULE_TABLE` and `NFTA_RULE_CHAIN`.
const GET_RULE: u16 = 0x0a07;
const RULE_ATTRIBUTES: [u16; 2] = [1, 2];
const NFNLGRP_NFTABLES: u32 = 7;
const NFPROTO_IPV4: u8 = 2;
const NLM_F_REQUEST: u16 = 1;
const NLM_F_DUMP: u16 = 0x300;
const NLMSG_ERROR: u16 = 2;

pub(super) fn command() -> io::Result<std::process::Command> {
    tool::command("nft", "nftables")
}

/// Runs a script as one transaction, and returns its output.
pub(super) fn run(script: &str) -> io::Result<String> {
    tool::run(command()?.args(["-f", "-"]), script)
}

/// Runs one command that lists objects.
pub(super) fn list(what: &str) -> io::Result<String> {
    tool::run(command()?.arg("list").args(what.split(' ')), "")
}

/// Opens a socket that receives a datagram for each change in this network namespace. Requires a tokio runtime.
pub(crate) fn subscribe() -> io::Result<tokio::net::UdpSocket> {
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    let socket = socket_with(AddressFamily::NETLINK, SocketType::RAW, flags, Some(NETFILTER))?;
    bind(socket.as_raw_fd(), &NetlinkAddr::new(0, 1 << (NFNLGRP_NFTABLES - 1)))?;
    // Receiving is the same for every family of datagram sockets.
    tokio::net::UdpSocket::from_std(socket.into())
}

/// Returns a counter of all transactions in this network namespace. It costs two system calls, and no process.
pub(super) fn generation() -> Option<u16> {
    // A netlink header, and an empty netfilter header.
    let mut request = [0; 20];
    request[..4].copy_from_slice(&20_u32.to_ne_bytes());
    request[4..6].copy_from_slice(&GET_GENERATION.to_ne_bytes());
    request[6..8].copy_from_slice(&NLM_F_REQUEST.to_ne_bytes());
    let response: [u8; 20] = Netlink::open(Some(NETFILTER)).ok()?.exchange(&request).ok()?;
    let is_error = response[4..6] == NLMSG_ERROR.to_ne_bytes();
    (!is_error).then(|| u16::from_be_bytes([response[18], response[19]]))
}

/// Returns whether the only rule of a chain in an IPv4 table has this comment. `nft list chain` would first read every
/// element of every set.
pub(super) fn has_comment(table: &str, chain: &str, comment: &str) -> io::Result<bool> {
    // A netlink header, a netfilter header and the attributes.
    let mut request = vec![0; 20];
    request[4..6].copy_from_slice(&GET_RULE.to_ne_bytes());
    request[6..8].copy_from_slice(&(NLM_F_REQUEST | NLM_F_DUMP).to_ne_bytes());
    request[16] = NFPROTO_IPV4;
    for (kind, name) in RULE_ATTRIBUTES.into_iter().zip([table, chain]) {
        // The length includes the header and a terminating zero.
        let (start, length) = (request.len(), name.len() + 5);
        request.extend((length as u16).to_ne_bytes());
        request.extend(kind.to_ne_bytes());
        request.extend(name.bytes());
        request.resize(start + length.next_multiple_of(4), 0);
    }
    let length = request.len() as u32;
    request[..4].copy_from_slice(&length.to_ne_bytes());
    let response: [u8; 1024] = Netlink::open(Some(NETFILTER))?.exchange(&request)?;
    Ok(response.windows(comment.len()).any(|it| it == comment.as_bytes()))
}
