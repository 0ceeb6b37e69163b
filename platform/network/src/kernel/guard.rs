//! A table that `nft flush ruleset` does not remove, because a running process owns it.
//!
//! It covers the moment between a flush and the agent's repair. Its NAT chain keeps the kernel translating established
//! connections, and its filters drop new ones, which the clients retry. It needs Linux 5.12.

use std::io::{self, Write};
use std::net::Ipv4Addr;
use std::process::{Child, Stdio};

use ipnet::Ipv4Net;

use super::nft;
use super::rules::{APPROVED, redirect_dns};
use crate::model::DNS_PORT;

/// The `nft` process that owns the table. Dropping it removes the table.
#[derive(Debug)]
pub struct Guard(Child);

impl Guard {
    /// Creates the table. If the kernel cannot, `nft` explains that on this process's standard error.
    pub fn start(gateway: Ipv4Addr, services: Ipv4Net) -> io::Result<Self> {
        let unapproved = format!("ct state new ct mark & {APPROVED} == 0 drop");
        let (dns, table) = (redirect_dns(gateway), "ip mesolith_guard");
        let commands = [
            format!("add table {table} {{ flags owner; }}"),
            format!("add chain {table} prerouting {{ type nat hook prerouting priority -102; }}"),
            format!("add chain {table} input {{ type filter hook input priority -1; }}"),
            format!("add chain {table} forward {{ type filter hook forward priority -1; }}"),
            format!("add chain {table} output {{ type filter hook output priority -1; }}"),
            format!("add rule {table} prerouting {dns}"),
            format!("add rule {table} forward ct state established accept"),
            format!(
                "add rule {table} input ip daddr {gateway} meta l4proto {{ tcp, udp }} th dport {DNS_PORT} accept"
            ),
            format!("add rule {table} input iifname \"mslv*\" {unapproved}"),
            format!("add rule {table} forward iifname \"msl*\" {unapproved}"),
            format!("add rule {table} forward oifname \"msl*\" {unapproved}"),
            format!("add rule {table} output ip daddr {services} ct state new drop"),
        ];
        // Without a home directory, it keeps no history.
        let child = nft::command()?
            .arg("-i")
            .env("HOME", "/nonexistent")
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .spawn()?;
        let mut guard = Self(child);
        if let Some(stdin) = &mut guard.0.stdin {
            writeln!(stdin, "{}", commands.join("; "))?;
        }
        Ok(guard)
    }

    /// Returns whether its process has exited.
    pub fn has_ended(&mut self) -> bool {
        !matches!(self.0.try_wait(), Ok(None))
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
