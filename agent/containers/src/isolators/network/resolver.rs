//! Composes the `/etc/resolv.conf` of a container.

use std::fs;
use std::net::{IpAddr, Ipv4Addr};

use agent_config::dns::Dns;

pub(super) const HOST_FILE: &str = "/etc/resolv.conf";
/// Files in which local caching resolvers list their upstream servers.
const UPSTREAM_FILES: [&str; 2] =
    ["/run/systemd/resolve/resolv.conf", "/run/NetworkManager/no-stub-resolv.conf"];

pub(super) fn of_host() -> Dns {
    read(HOST_FILE)
}

/// Returns the host's settings with only the name servers that another network namespace can reach.
pub(super) fn for_namespace(has_ipv6: bool) -> Dns {
    let is_reachable = |server: &String| {
        server
            .parse::<IpAddr>()
            .is_ok_and(|it| !it.is_loopback() && !it.is_unspecified() && (has_ipv6 || it.is_ipv4()))
    };
    let servers =
        |file| read(file).nameservers.into_iter().filter(is_reachable).collect::<Vec<_>>();
    let mut lists = [HOST_FILE].into_iter().chain(UPSTREAM_FILES).map(servers);
    Dns { nameservers: lists.find(|list| !list.is_empty()).unwrap_or_default(), ..of_host() }
}

/// Returns the host's first name server on an IPv4 loopback address.
pub(super) fn on_loopback() -> Option<Ipv4Addr> {
    of_host().nameservers.iter().filter_map(|it| it.parse().ok()).find(Ipv4Addr::is_loopback)
}

/// Returns whether these are the settings of the cluster network, whose name server forwards all other names.
pub(super) fn is_on_cluster_network(dns: &Dns) -> bool {
    dns.search.first().is_some_and(|it| it == network::names::SEARCH_DOMAIN)
}

/// Fills the empty fields of `dns` from `defaults`.
pub(super) fn or(dns: Dns, defaults: Dns) -> Dns {
    let list = |own: Vec<String>, default| if own.is_empty() { default } else { own };
    // The resolver treats `domain` and `search` as one setting.
    let (domain, search) = if dns.domain.is_empty() && dns.search.is_empty() {
        (defaults.domain, defaults.search)
    } else {
        (dns.domain, dns.search)
    };
    let options = list(dns.options, defaults.options);
    Dns { nameservers: list(dns.nameservers, defaults.nameservers), domain, search, options }
}

fn read(file: &str) -> Dns {
    parse(&String::from_utf8_lossy(&fs::read(file).unwrap_or_default()))
}

pub(super) fn parse(text: &str) -> Dns {
    let mut dns = Dns::default();
    for line in text.lines().filter_map(|line| line.split(['#', ';']).next()) {
        let mut words = line.split_whitespace().map(str::to_owned);
        match words.next().as_deref() {
            Some("nameserver") => dns.nameservers.extend(words.next()),
            Some("domain") => {
                (dns.domain, dns.search) = (words.next().unwrap_or_default(), Vec::new());
            }
            Some("search") => dns.search = words.collect(),
            Some("options") => dns.options.extend(words),
            _ => {}
        }
    }
    dns
}

pub(super) fn format(dns: &Dns) -> String {
    let servers = dns.nameservers.iter().map(|server| ("nameserver", server.clone()));
    let rest = [
        ("domain", dns.domain.clone()),
        ("search", dns.search.join(" ")),
        ("options", dns.options.join(" ")),
    ];
    let lines = servers.chain(rest).filter(|(_, value)| !["", "."].contains(&value.as_str()));
    lines.map(|(key, value)| [key, " ", &value, "\n"].concat()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_fields_come_from_the_defaults() {
        let defaults =
            parse("# comment\nnameserver 10.0.0.1 ; first\nnameserver 10.0.0.2\nsearch a b\n");
        let check =
            |own, expected: &str| assert_eq!(format(&or(parse(own), defaults.clone())), expected);
        let servers = "nameserver 10.0.0.1\nnameserver 10.0.0.2\n";
        check("", &format!("{servers}search a b\n"));
        check("search .", servers);
        check("domain c\nsearch d", &format!("{servers}domain c\nsearch d\n"));
        check("nameserver ::2\noptions ndots:2", "nameserver ::2\nsearch a b\noptions ndots:2\n");
    }
}
