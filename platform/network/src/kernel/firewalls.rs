//! Lets the network's packets through the host's other firewalls. A packet must pass all of them, and Docker, ufw and
//! firewalld drop forwarded packets by default. The network's own table still decides.

use std::process::Command;

use ipnet::Ipv4Net;

use super::{nft, tool};
use crate::model::DNS_PORT;

/// Returns the iptables rules, each after its chain.
fn rules() -> [String; 4] {
    [
        "FORWARD -i msl+".to_owned(),
        "FORWARD -o msl+".to_owned(),
        format!("INPUT -i msl+ -p udp -m udp --dport {DNS_PORT}"),
        format!("INPUT -i msl+ -p tcp -m tcp --dport {DNS_PORT}"),
    ]
    .map(|it| format!("{it} -j ACCEPT"))
}

fn run(program: &std::path::Path, arguments: &str) -> std::io::Result<String> {
    tool::run(Command::new(program).args(arguments.split(' ')), "")
}

/// Adds what is missing, and returns a warning for each firewall that still drops the packets.
pub(super) fn open(range: Ipv4Net) -> Vec<String> {
    let mut warnings = Vec::new();
    if let Some(iptables) = tool::find("iptables")
        && let Ok(listed) = run(&iptables, "-w 2 -S")
        && (listed.contains("DROP") || listed.contains("REJECT"))
    {
        for rule in rules().iter().filter(|it| !listed.contains(&format!("-A {it}"))) {
            let added = run(&iptables, &format!("-w 2 -I {rule}"));
            warnings
                .extend(added.err().map(|error| format!("cannot add an iptables rule: {error}")));
        }
    }
    let chains = nft::list("chains").unwrap_or_default();
    let is_firewalld_running = chains.contains("table inet firewalld")
        || std::path::Path::new("/run/firewalld.pid").exists();
    if let Some(firewalld) = tool::find("firewall-cmd").filter(|_| is_firewalld_running) {
        // Adding a source twice is only a warning.
        let added = run(&firewalld, &format!("--zone=trusted --add-source={range}"));
        warnings
            .extend(added.err().map(|error| format!("cannot trust {range} in firewalld: {error}")));
    }
    for table in dropping_tables(&chains) {
        if !nft::list(&format!("table {table}")).is_ok_and(|it| it.contains("msl")) {
            warnings.push(format!(
                "the nftables table '{table}' drops packets by default; accept `iifname \"msl*\"` in its input and \
                 forward chains, and `oifname \"msl*\"` in its forward chain"
            ));
        }
    }
    warnings
}

/// Returns whether legacy iptables is in use, whose changes the generation of nftables does not count.
pub(super) fn can_change_unnoticed() -> bool {
    std::fs::read("/proc/thread-self/net/ip_tables_names").is_ok_and(|names| !names.is_empty())
}

/// Removes the iptables rules.
pub(super) fn close() {
    if let Some(iptables) = tool::find("iptables") {
        for rule in rules() {
            // They exist only beside another firewall.
            let _ = run(&iptables, &format!("-w 2 -D {rule}"));
        }
    }
}

/// Lists the IPv4 tables in the output of `nft list chains` whose input or forward policy is to drop.
fn dropping_tables(chains: &str) -> Vec<&str> {
    let (mut table, mut found) = ("", Vec::new());
    for line in chains.lines() {
        if let Some(rest) = line.strip_prefix("table ") {
            table = rest.split(" {").next().unwrap_or_default();
        }
        let is_concerned = line.contains("hook forward") || line.contains("hook input");
        let is_ipv4 = table.starts_with("ip ") || table.starts_with("inet ");
        if is_concerned && is_ipv4 && line.contains("policy drop") && !found.contains(&table) {
            found.push(table);
        }
    }
    found
}
