//! Derives the nftables rules of a host. A connection costs a few lookups in hash tables, however many services exist.
//!
//! The policy is enforced on the client's host, which knows a container's workload before the container starts.
//! The target's host checks the [tag](super::tag), because the client's table may be outdated.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::Ipv4Addr;

use ipnet::Ipv4Net;

use super::ruleset::{REJECTION, Ruleset, Term};
use super::tag::{SYN, TTLS, Tag};
use super::veth::DOCKER_RESOLVER;
use crate::directory::Directory;
use crate::model::{DNS_PORT, Host, HostPort, Settings, VXLAN_PORT, Workload, gateway};
use crate::policy;

/// The bit of the conntrack mark that tells the [guard](super::guard) that these rules have accepted a connection.
pub(super) const APPROVED: &str = "0x00100000";
/// What a confined container reaches on the hosts: the ingress, and with an identity the masters.
const TO_HOSTS: &str = "tcp dport { 80, 443 } goto approve
    ip saddr @identified ip daddr . tcp dport @api goto approve
    goto refuse";
/// The addresses at which clouds serve a host's metadata and credentials. The second is Azure's.
const CLOUD_SERVICES: &str = "{ 169.254.0.0/16, 168.63.129.16 }";

/// The sets, maps and base chains. They come before those of iptables, so that their verdict on a rejection counts.
pub(super) const DECLARATIONS: &str = "
    map services { type ipv4_addr : verdict; }
    map endpoints { typeof ip daddr . numgen random mod 1 : ip daddr; }
    map ports { type inet_proto . inet_service : verdict; }
    map loopback_ports { type inet_proto . inet_service : verdict; }
    map public_ports { type inet_proto . inet_service : verdict; }
    map zones { type ipv4_addr : mark; }
    map intact { type ipv4_addr : verdict; }
    map ttls { type ipv4_addr : verdict; }
    map dscps { type ipv4_addr : verdict; }
    map ids { typeof ip daddr : ip id; }
    map recipients { type ipv4_addr : verdict; }
    set disputed { type ipv4_addr; }
    set served { type ipv4_addr; }
    set allowed { type ipv4_addr . mark; }
    set sources { type ifname . ipv4_addr; }
    set hairpins { type ipv4_addr . ipv4_addr; }
    set confined { type ipv4_addr; }
    set internal { type ipv4_addr; }
    set identified { type ipv4_addr; }
    set api { type ipv4_addr . inet_service; }
    set hosts { type ipv4_addr; }
    set peers { type ipv4_addr; }
    set avoided { type ipv4_addr; }
    set framework_users { type uid; }
    set unowned { type ipv4_addr; }
    chain verify { type filter hook prerouting priority -301; }
    chain untracked { type filter hook output priority -301; }
    chain prerouting { type nat hook prerouting priority -101; }
    chain output { type nat hook output priority -101; }
    chain postrouting { type nat hook postrouting priority 99; }
    chain input { type filter hook input priority -2; }
    chain forward { type filter hook forward priority -2; }
    chain from_host { type filter hook output priority -2; }
    chain tag { type filter hook postrouting priority 101; }
    chain stamp { }
";

/// What a host's kernel is to do.
#[derive(Clone, Copy, Debug)]
pub struct Desired<'a> {
    /// The other hosts, and all workloads.
    pub directory: &'a Directory,
    /// The settings in the directory.
    pub settings: Settings,
    /// This host.
    pub own: &'a Host,
    /// The workload of each container on this host.
    pub containers: &'a BTreeMap<Ipv4Addr, &'a Workload>,
    /// The published ports that this host has reserved.
    pub ports: &'a BTreeSet<HostPort>,
    /// The subnets behind broken tunnels.
    pub avoided: &'a BTreeSet<Ipv4Net>,
    /// The ids that the directory's framework users have on this host.
    pub framework_users: &'a BTreeSet<u32>,
}

impl Desired<'_> {
    /// Iterates over the hosts at the other ends of the tunnel.
    pub(super) fn peers(&self) -> impl Iterator<Item = &Host> {
        let others = self.directory.hosts.values().filter(|it| it.address != self.own.address);
        others.filter(|it| it.subnet != self.own.subnet)
    }

    pub(super) fn ruleset(&self) -> Ruleset {
        let mut ruleset = Ruleset::default();
        let chains = self.filters().into_iter().chain(self.translations()).chain(verdicts());
        ruleset.chains.extend(chains.map(|(name, rules)| (name.to_owned(), rules)));
        ruleset.add("intact", Term::Address(Ipv4Addr::UNSPECIFIED), Some(Term::Reject));
        let hosts = self.directory.hosts.values().map(|it| it.address);
        for address in hosts.chain(self.directory.masters.iter().copied()) {
            ruleset.add("hosts", Term::Address(address), None);
        }
        for master in &self.directory.api {
            ruleset.add("api", Term::Numbered(*master.ip(), master.port().into()), None);
        }
        for peer in self.peers() {
            ruleset.add("peers", Term::Address(peer.address), None);
        }
        for (address, workload) in self.containers {
            ruleset.add("sources", Term::Source(*address), None);
            ruleset.add("hairpins", Term::Pair(*address, *address), None);
            if workload.namespace.is_some() {
                ruleset.add("confined", Term::Address(*address), None);
            }
            if workload.has_identity && !workload.without_identity.contains(address) {
                ruleset.add("identified", Term::Address(*address), None);
            }
            if workload.is_internal {
                ruleset.add("internal", Term::Address(*address), None);
            }
        }
        let disputed = self.add_tags(&mut ruleset);
        for workload in self.directory.workloads.values() {
            let is_reachable =
                |it: &Ipv4Addr| !self.avoided.iter().any(|subnet| subnet.contains(it));
            let (mut endpoints, mut avoided): (Vec<_>, Vec<_>) =
                workload.endpoints().filter(|it| !disputed.contains(it)).partition(is_reachable);
            // The test may be wrong, so it never takes a service's last endpoint.
            if endpoints.is_empty() {
                std::mem::swap(&mut endpoints, &mut avoided);
            }
            for address in avoided {
                ruleset.add("avoided", Term::Address(address), None);
            }
            add_service(&mut ruleset, workload, &endpoints);
            self.add_ports(&mut ruleset, workload, &endpoints);
        }
        self.add_policy(&mut ruleset);
        self.add_framework_users(&mut ruleset);
        ruleset
    }

    /// Limits the tasks of an administrator's frameworks on the host network to the workloads outside all namespaces.
    fn add_framework_users(&self, ruleset: &mut Ruleset) {
        if self.framework_users.is_empty() {
            return;
        }
        for user in self.framework_users {
            ruleset.add("framework_users", Term::Number(*user), None);
        }
        for workload in self.directory.workloads.values().filter(|it| it.namespace.is_none()) {
            for address in workload.instances.iter().map(|it| it.address).chain(workload.address) {
                ruleset.add("unowned", Term::Address(address), None);
            }
        }
    }

    /// Tags the packets to the instances of other hosts, and expects the tags of this host's containers.
    ///
    /// Returns the addresses that several workloads have, as in a table that lags behind a reboot. They get no connections.
    fn add_tags(&self, ruleset: &mut Ruleset) -> BTreeSet<Ipv4Addr> {
        let (mut owners, mut disputed) = (self.containers.clone(), BTreeSet::new());
        for workload in self.directory.workloads.values() {
            for instance in &workload.instances {
                let owner = owners.entry(instance.address).or_insert(workload);
                if (&owner.path, owner.address) != (&workload.path, workload.address) {
                    ruleset.add("disputed", Term::Address(instance.address), None);
                    disputed.insert(instance.address);
                }
            }
        }
        for (address, owner) in owners {
            let tag @ Tag { ttl, dscp, id } = Tag::of(owner);
            if self.containers.contains_key(&address) {
                ruleset.dispatch(("recipients", address), Term::Expect(tag), || tag.check());
            } else {
                ruleset
                    .dispatch(("ttls", address), Term::SetTtl(ttl), || format!("ip ttl set {ttl}"));
                ruleset.dispatch(("dscps", address), Term::SetDscp(dscp), || {
                    format!("ip dscp set {dscp}")
                });
                ruleset.add("ids", Term::Address(address), Some(Term::Number(id.into())));
            }
        }
        disputed
    }

    fn translations(&self) -> [(&'static str, String); 4] {
        let (range, subnet, gateway) =
            (self.settings.range, self.own.subnet, gateway(self.own.subnet));
        // A host program may have a published port on another host, so a confined container is served from here.
        let prerouting = format!(
            r#"{}
            iifname "mslv*" ip daddr vmap @services
            ip saddr @confined iifname "mslv*" ip daddr @hosts meta l4proto . th dport vmap @public_ports
            ip daddr != 127.0.0.0/8 fib daddr type local meta l4proto . th dport vmap @ports"#,
            redirect_dns(gateway)
        );
        let output = "ip daddr vmap @services
            fib daddr type local meta l4proto . th dport vmap @ports
            ip daddr 127.0.0.1 meta l4proto . th dport vmap @loopback_ports";
        // An instance on this host sees the address of an outside client. Others must respond through this host.
        let postrouting = format!(
            r#"ip saddr . ip daddr @hairpins snat to {gateway}
            oifname "mslv*" ip saddr 127.0.0.0/8 snat to {gateway}
            oifname "msl-*" ip saddr != {range} snat to {gateway}
            ip saddr {subnet} ip daddr != {range} masquerade"#
        );
        let tag = format!(
            r#"oifname != "msl-*" accept
            ip daddr vmap @ttls
            ip daddr vmap @dscps
            {SYN} ip id set ip daddr map @ids"#
        );
        [
            ("prerouting", prerouting),
            ("output", output.to_owned()),
            ("postrouting", postrouting),
            ("tag", tag),
        ]
    }

    fn filters(&self) -> [(&'static str, String); 6] {
        let Settings { range, services, .. } = self.settings;
        // Every packet passes this chain, so the first rules accept the common ones. `route_localnet` would expose the
        // host's loopback services.
        let verify = format!(
            r#"ip daddr != {range} ip saddr != {range} iifname != "msl*" accept
            ip daddr {range} ip saddr {range} iifname "msl-*" accept
            ip daddr {range} iifname . ip saddr @sources accept
            iifname "mslv*" iifname . ip saddr != @sources drop
            iifname "mslv*" ip daddr {DOCKER_RESOLVER} meta l4proto {{ tcp, udp }} th dport 53 accept
            iifname "msl*" ip daddr 127.0.0.0/8 drop
            iifname "msl-*" ip saddr != {range} drop
            iifname != "msl*" iifname != "lo" ip daddr {range} drop
            iifname != "msl*" iifname != "lo" ip saddr {range} drop"#
        );
        let input = format!(
            r#"udp dport {VXLAN_PORT} ip saddr != @peers drop
            iifname != "mslv*" accept
            ct state established,related accept
            ip daddr {range} meta l4proto {{ tcp, udp }} th dport {DNS_PORT} goto approve
            ip saddr @internal goto refuse
            ip saddr != @confined goto approve
            meta l4proto icmp goto approve
            {TO_HOSTS}"#
        );
        // A response needs no check: its client may be too new for the server's table.
        let (first, last) = (TTLS.start() - 1, TTLS.end() - 1);
        let forward = format!(
            r#"iifname "msl-*" ip ttl {first}-{last} ct direction original ip daddr vmap @recipients
            ip daddr @disputed iifname != "msl-*" ct direction original goto refuse
            ct state established,related accept
            iifname "msl*" ct state invalid drop
            iifname "mslv*" goto from_container
            iifname "msl-*" oifname "mslv*" goto approve
            iifname "msl-*" drop
            oifname "msl*" ct status dnat goto approve
            oifname "msl*" drop"#
        );
        // A destination among the services' addresses means that the service has no endpoint, or that its rules arrived
        // after the packet had passed the NAT hook. In that case, the client's retransmission is translated.
        let from_container = format!(
            "ip daddr @served drop
            ip daddr {services} goto refuse
            ip saddr @internal ct original ip daddr != {range} goto refuse
            ip saddr @internal ct status dnat ct original ip daddr != {services} goto refuse
            ip daddr {range} ct status dnat ct original ip daddr != {services} goto approve
            ip daddr {range} meta mark set ip daddr map @zones ip saddr . meta mark @allowed meta mark set 0 goto approve
            ip daddr {range} goto refuse
            udp dport {VXLAN_PORT} ip daddr @hosts drop
            ip saddr != @confined goto approve
            ip daddr {CLOUD_SERVICES} goto refuse
            ct status dnat goto refuse
            ip daddr != @hosts goto approve
            {TO_HOSTS}"
        );
        [
            ("verify", verify),
            ("untracked", super::reset::RULE.to_owned()),
            ("input", input),
            ("forward", forward),
            ("from_container", from_container),
            // The ingress tries another instance at once if its connection is refused.
            (
                "from_host",
                format!(
                    "ip daddr @served ct state new drop
                    ip daddr {services} ct state new goto refuse
                    ip daddr @disputed ct direction original goto refuse
                    ip daddr @avoided ct state new goto refuse
                    ip daddr {range} ct state new meta skuid @framework_users ct original ip daddr {range} \
                    ct original ip daddr != @unowned goto refuse"
                ),
            ),
        ]
    }

    fn add_ports(&self, ruleset: &mut Ruleset, workload: &Workload, endpoints: &[Ipv4Addr]) {
        for published in &workload.published {
            let (port, verdict) = (published.port, Term::Forward(published.port));
            let mut targets = BTreeMap::<u16, Vec<Ipv4Addr>>::new();
            for &address in endpoints {
                if let Some(target) = workload.target(address, *published) {
                    targets.entry(target).or_default().push(address);
                }
            }
            // Without a rule, the socket that reserves the port refuses connections.
            if targets.is_empty() || ruleset.chains.contains_key(&verdict.chain()) {
                continue;
            }
            ruleset.chains.insert(verdict.chain(), forward(port, &targets));
            let map = if published.is_loopback { "loopback_ports" } else { "ports" };
            if self.ports.contains(&port) {
                ruleset.add(map, Term::Port(port), Some(verdict));
            }
            if !published.is_loopback {
                ruleset.add("public_ports", Term::Port(port), Some(verdict));
            }
        }
    }

    /// Groups the workloads into zones that the policy treats alike, and lists the zones that each container may reach.
    fn add_policy(&self, ruleset: &mut Ruleset) {
        let zone_of = policy::zones(self.containers.values().copied());
        let mut zones = BTreeMap::<_, Vec<&Workload>>::new();
        for it in self.directory.workloads.values().filter(|it| !it.instances.is_empty()) {
            zones.entry(zone_of(it)).or_default().push(it);
        }
        let mut numbers = BTreeSet::new();
        for (key, members) in zones {
            // A hash keeps the numbers of other zones when one is added.
            let mut hasher = DefaultHasher::new();
            key.hash(&mut hasher);
            let mut zone = hasher.finish() as u32;
            while !numbers.insert(zone) {
                zone = zone.wrapping_add(1);
            }
            for instance in members.iter().flat_map(|it| &it.instances) {
                ruleset.add("zones", Term::Address(instance.address), Some(Term::Number(zone)));
            }
            for (address, client) in self.containers {
                if policy::check(client, members[0]).is_ok() {
                    ruleset.add("allowed", Term::Numbered(*address, zone), None);
                }
            }
        }
    }
}

/// Returns the rules that balance a published port over its endpoints, which are grouped by their own ports.
fn forward(port: HostPort, targets: &BTreeMap<u16, Vec<Ipv4Addr>>) -> String {
    let (mut rules, mut remaining) = (Vec::new(), targets.values().map(Vec::len).sum::<usize>());
    for (target, addresses) in targets {
        let (protocol, count) = (port.protocol(), addresses.len());
        let share = if count < remaining {
            format!("numgen random mod {remaining} < {count} ")
        } else {
            String::new()
        };
        let entries: Vec<_> = addresses
            .iter()
            .enumerate()
            .map(|(index, address)| format!("{index} : {address}"))
            .collect();
        let entries = entries.join(", ");
        rules.push(format!("meta l4proto {protocol} {share}dnat to numgen random mod {count} map {{ {entries} }} : {target}"));
        remaining -= count;
    }
    rules.join("\n")
}

/// Returns the chains that accept and refuse a connection.
///
/// The kernel empties the maps of a deleted table while packets still pass its chains. A failed lookup must then not
/// refuse a connection, so the way to the rejection leads through a map too.
fn verdicts() -> [(&'static str, String); 3] {
    [
        ("approve", format!("ct mark set ct mark | {APPROVED}\naccept")),
        ("refuse", "ip daddr & 0.0.0.0 vmap @intact\ndrop".to_owned()),
        (REJECTION, "meta l4proto tcp reject with tcp reset\nreject".to_owned()),
    ]
}

/// Returns the rule that leads to the name server. It leaves port 53 to the host's programs.
pub(super) fn redirect_dns(gateway: Ipv4Addr) -> String {
    let queries = "meta l4proto { tcp, udp } th dport 53";
    format!(
        r#"iifname "mslv*" ip daddr {{ {gateway}, {DOCKER_RESOLVER} }} {queries} dnat to {gateway}:{DNS_PORT}"#
    )
}

/// Balances a service's address. All services with the same number of endpoints share one chain.
fn add_service(ruleset: &mut Ruleset, workload: &Workload, endpoints: &[Ipv4Addr]) {
    let Some(address) = workload.address else { return };
    let mut count = 0;
    for &endpoint in endpoints {
        ruleset.add("endpoints", Term::Numbered(address, count), Some(Term::Address(endpoint)));
        count += 1;
    }
    if count > 0 {
        let rule = || format!("dnat to ip daddr . numgen random mod {count} map @endpoints");
        ruleset.dispatch(("services", address), Term::Pick(count), rule);
        ruleset.add("served", Term::Address(address), None);
    }
}
