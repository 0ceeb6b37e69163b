//! Lets the network's packets through the host's other firewalls. A packet must pass all of them, and Docker, ufw and
//! firewalld drop forwarded packets by default. The network's own table still decides.

use std::process::Command;

use ipnet::Ipv4Net;

use super::ruleset::TABLE;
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
    if let Some(firewalld) = firewalld(&chains) {
        // Adding a source twice is only a warning.
        let added = run(&firewalld, &format!("--zone=trusted --add-source={range}"));
        warnings
            .extend(added.err().map(|error| format!("cannot trust {range} in firewalld: {error}")));
    }
    for table in filtering_tables(&chains) {
        let listed = nft::list(&format!("table {table}")).unwrap_or_default();
        if drops_by_default(&listed) && !listed.contains("msl") {
            warnings.push(format!(
                "the nftables table '{table}' drops packets by default; accept `iifname \"msl*\"` in its input and \
                 forward chains, and `oifname \"msl*\"` in its forward chain"
            ));
        }
    }
    warnings
}

/// Finds the client of firewalld, if that runs. `chains` is the output of `nft list chains`.
fn firewalld(chains: &str) -> Option<std::path::PathBuf> {
    let is_running = chains.contains("table inet firewalld")
        || std::path::Path::new("/run/firewalld.pid").exists();
    tool::find("firewall-cmd").filter(|_| is_running)
}

/// Makes firewalld stop trusting a range, which is safe only while the network's table drops it from outside.
pub(super) fn distrust(range: Ipv4Net) {
    // Removing an absent source is only a warning.
    if let Some(firewalld) = firewalld(&nft::list("chains").unwrap_or_default())
        && let Err(error) = run(&firewalld, &format!("--zone=trusted --remove-source={range}"))
    {
        tracing::warn!(%error, "cannot remove {range} from firewalld's zone trusted; run `firewall-cmd --reload`");
    }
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

fn is_filter(line: &str) -> bool {
    line.contains("hook forward") || line.contains("hook input")
}

/// Lists the IPv4 tables of other programs in the output of `nft list chains` that have an input or forward chain.
fn filtering_tables(chains: &str) -> Vec<&str> {
    let (mut table, mut found) = ("", Vec::new());
    for line in chains.lines() {
        if let Some(rest) = line.strip_prefix("table ") {
            table = rest.split(" {").next().unwrap_or_default();
        }
        let is_ipv4 = table.starts_with("ip ") || table.starts_with("inet ");
        let is_handled = table == "inet firewalld" || table.starts_with(TABLE);
        if is_filter(line) && is_ipv4 && !is_handled && !found.contains(&table) {
            found.push(table);
        }
    }
    found
}

/// Returns whether an input or forward chain in the output of `nft list table` drops the packets that no rule accepts.
fn drops_by_default(table: &str) -> bool {
    table.split("\n\tchain ").filter(|it| is_filter(it)).any(|chain| {
        let last = chain.lines().map(str::trim).rfind(|it| !matches!(*it, "" | "}"));
        let is_counter =
            |it: &&str| ["counter", "packets", "bytes"].contains(it) || it.parse::<u64>().is_ok();
        let first_word = last.and_then(|it| it.split(' ').find(|it| !is_counter(it)));
        chain.contains("policy drop") || matches!(first_word, Some("drop" | "reject"))
    })
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_chain_drops_by_its_policy_or_by_its_last_rule() {
        for (policy, rule, expected) in [
            ("drop", "", true),
            ("accept", "reject with icmp admin-prohibited", true),
            ("accept", "counter packets 3 bytes 90 drop", true),
            ("accept", "tcp dport 23 drop", false),
        ] {
            let table = format!(
                "table inet x {{\n\tchain f {{\n\t\ttype filter hook forward priority 0; policy {policy};\n\t\t{rule}\n\t}}\n}}\n"
            );
            assert_eq!(super::drops_by_default(&table), expected, "{table}");
        }
    }
}
