//! Runs `nft`, and detects changes that other programs make.

use std::io;

use rustix::net::netlink::NETFILTER;

use super::netlink::Netlink;
use super::tool;

/// `NFT_MSG_GETGEN` in the nftables subsystem.
const GET_GENERATION: u16 = 0x0a10;
const NLM_F_REQUEST: u16 = 1;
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
