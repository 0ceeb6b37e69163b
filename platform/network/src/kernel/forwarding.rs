//! Turns on IPv4 forwarding for containers, without turning the host into a router.
//!
//! Loopback never forwards, so its own `forwarding` parameter is free to record who turned forwarding on. Unlike a file or
//! a table, it lasts exactly as long as that setting: it survives a flush of the rules, and ends at a reboot.

use std::fs;
use std::io;

use super::links::{self, Links};
use super::{nft, sysctl, tool};

const TABLE: &str = "mesolith_transit";
/// It is 0 while forwarding is on only for containers.
const MARKER: &str = "ipv4/conf/lo/forwarding";
const GLOBAL: &str = "ipv4/ip_forward";
/// The interfaces of the cluster network, of the usual CNI plugins and of Kubernetes, besides bridges.
const CONTAINER_PREFIXES: [&str; 5] = ["msl", "veth", "cali", "lxc", "flannel"];

fn is_on(name: &str) -> bool {
    fs::read_to_string(format!("/proc/sys/net/{name}")).is_ok_and(|it| it.trim() != "0")
}

fn interfaces() -> Vec<String> {
    let listed = fs::read_to_string("/proc/thread-self/net/dev").unwrap_or_default();
    listed.lines().filter_map(|it| Some(it.split_once(':')?.0.trim().to_owned())).collect()
}

/// Returns whether an administrator or another program has turned forwarding on, for all interfaces or for some.
fn is_router() -> bool {
    if is_on(GLOBAL) {
        return is_on(MARKER);
    }
    let mut foreign = interfaces().into_iter().filter(|it| !it.starts_with("msl"));
    foreign.any(|it| is_on(&format!("ipv4/conf/{it}/forwarding")))
}

/// Turns forwarding on, or repairs its rules. `uplink` is the index of the interface with the agent's address.
pub fn enable(uplink: Option<u32>) -> io::Result<()> {
    // Two networks of one agent can start at the same time.
    static ENABLING: std::sync::Mutex<()> = std::sync::Mutex::new(());
    let _guard = ENABLING.lock();
    let has_stamp = |text: &str| nft::has_comment(TABLE, "stamp", text).unwrap_or(false);
    if is_router() {
        if has_stamp("uplinks") {
            nft::run(&format!("delete table ip {TABLE}\n"))?;
        }
        return sysctl(GLOBAL, "1");
    }
    let links = Links::of_host()?;
    let defaults = links::routes().into_iter().filter(|(to, _)| to.prefix_len() == 0);
    let mut uplinks: Vec<_> =
        defaults.filter_map(|(_, name)| links.index(&name).ok()).chain(uplink).collect();
    uplinks.sort_unstable();
    uplinks.dedup();
    let stamp = format!("uplinks {uplinks:?}");
    if !has_stamp(if uplink.is_some() { &stamp } else { "uplinks" })
        && let Err(error) = nft::run(&script(&uplinks, &stamp))
    {
        // The bridge works without nftables.
        static WARNED: std::sync::Once = std::sync::Once::new();
        WARNED.call_once(|| tracing::warn!(%error, "cannot limit forwarding to containers; this host routes for its neighbours"));
    }
    sysctl(GLOBAL, "1")?;
    sysctl(MARKER, "0")
}

fn script(uplinks: &[u32], stamp: &str) -> String {
    let mut rules = Vec::new();
    for prefix in CONTAINER_PREFIXES {
        rules.extend(["iifname", "oifname"].map(|side| format!("{side} \"{prefix}*\" accept")));
    }
    rules.push("ct status dnat accept".into());
    // Any bridge may be one of Docker, CNI or libvirt, except an uplink. That one only switches between its own ports.
    for side in ["iif", "oif"] {
        let others: Vec<_> = uplinks.iter().map(|index| format!("{side} != {index}")).collect();
        rules.push(format!("meta {side}kind \"bridge\" {} accept", others.join(" ")));
    }
    rules.extend(
        uplinks
            .iter()
            .map(|index| format!("meta iifkind \"bridge\" iif {index} oif {index} accept")),
    );
    format!(
        "add table ip {TABLE}\ndelete table ip {TABLE}\ntable ip {TABLE} {{\n\
         chain forward {{\ntype filter hook forward priority -3;\n{}\ndrop\n}}\n\
         chain stamp {{\nreturn comment \"{stamp}\"\n}}\n}}\n",
        rules.join("\n")
    )
}

/// Turns forwarding off again, unless other containers may have come to depend on it. The rules then stay.
pub(super) fn disable() -> io::Result<()> {
    let bridges =
        || tool::run(tool::command("ip", "iproute2")?.args(["link", "show", "type", "bridge"]), "");
    let is_foreign = |name: &String| CONTAINER_PREFIXES[1..].iter().any(|it| name.starts_with(it));
    if is_router()
        || interfaces().iter().any(is_foreign)
        || !bridges().is_ok_and(|it| it.trim().is_empty())
    {
        return Ok(());
    }
    sysctl(GLOBAL, "0")?;
    nft::run(&format!("add table ip {TABLE}\ndelete table ip {TABLE}\n")).map(drop)
}
