//! The addresses under which clients and peers reach this master.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, ToSocketAddrs};

use nix::ifaddrs::getifaddrs;
use nix::net::if_::InterfaceFlags;
use protocol::address::{canonical, join, split};

use super::Flags;

impl Flags {
    /// Normalizes `--masters` and, if `--ip` is a wildcard, chooses the address to advertise.
    /// Blocks on DNS.
    pub(crate) fn resolve_addresses(&mut self) {
        self.masters = self.masters.iter().map(|address| canonical(address)).collect();
        if self.ip().is_unspecified() && self.advertise_ip.is_none() {
            self.choose_address(&interface_addresses(), lookup);
        }
        if self.hostname_lookup
            && self.hostname.is_none()
            && !self.advertise_ip.unwrap_or(self.ip()).is_loopback()
        {
            self.hostname =
                nix::unistd::gethostname().ok().and_then(|name| name.into_string().ok());
        }
    }

    /// Prefers this host's entry in `--masters`, then `--hostname`, then the first of `local`.
    fn choose_address(&mut self, local: &[IpAddr], lookup: impl Fn(&str) -> Vec<IpAddr>) {
        let (_, port) = self.advertised();
        let listens_on_ipv6 = self.ip().is_ipv6();
        let is_served = |ip: &IpAddr| listens_on_ipv6 || ip.is_ipv4();
        let is_local = |ip: &IpAddr| is_served(ip) && (ip.is_loopback() || local.contains(ip));
        let entries = self.masters.iter().filter_map(|address| split(address));
        let mut hosts = entries.filter(|entry| entry.1 == port).map(|(host, _)| host);
        let own = hosts.find(|host| lookup(host).iter().any(is_local));
        let host = own.map(str::to_owned).or_else(|| self.hostname.clone());
        let is_name = |host: &String| host != "localhost" && host.parse::<IpAddr>().is_err();
        let name = host.clone().filter(is_name);
        let mut candidates = host.as_deref().map_or_default(lookup);
        // Many distributions map the host name to a loopback address.
        candidates.retain(|ip| name.is_none() || !ip.is_loopback());
        candidates.sort_by_key(|ip| !is_local(ip));
        self.advertise_ip = candidates.iter().chain(local).copied().find(is_served);
        self.hostname = self.hostname.take().or(name);
    }

    /// Returns the advertised IP address, without brackets, and port.
    pub(crate) fn advertised(&self) -> (String, u16) {
        let ip = self.advertise_ip.unwrap_or(self.ip());
        let loopback =
            if ip.is_ipv4() { Ipv4Addr::LOCALHOST.into() } else { Ipv6Addr::LOCALHOST.into() };
        let ip = if ip.is_unspecified() { loopback } else { ip };
        (ip.to_string(), self.advertise_port.unwrap_or(self.port))
    }

    /// Returns the host name shown to clients.
    pub(crate) fn public_hostname(&self) -> String {
        self.hostname.clone().unwrap_or_else(|| self.advertised().0)
    }

    /// Returns the `host:port` that clients are redirected to.
    pub(crate) fn public_address(&self) -> String {
        match &self.hostname {
            Some(hostname) => join(hostname, self.advertised().1),
            None => self.address(),
        }
    }

    /// Returns this master's `host:port` in the quorum, as spelled in `--masters` if listed.
    pub fn address(&self) -> String {
        let mine = self.names();
        let listed = self.masters.iter().find(|address| mine.contains(address));
        listed.cloned().unwrap_or_else(|| {
            let (host, port) = self.advertised();
            let host = self.hostname.clone().unwrap_or(host);
            join(&host, port)
        })
    }

    /// Returns whether `address` can refer to this master, possibly by an alias of its host.
    pub(crate) fn is_at(&self, address: &str) -> bool {
        let (_, own_port) = self.advertised();
        let Some((host, port)) = split(address) else { return false };
        let is_unknown = self.ip().is_unspecified() || host.parse::<IpAddr>().is_err();
        self.names().iter().any(|name| name == address) || (is_unknown && port == own_port)
    }

    /// Lists the spellings by which `--masters` may name this master.
    pub(crate) fn names(&self) -> Vec<String> {
        let (host, port) = self.advertised();
        let mut hosts = vec![host];
        hosts.extend(self.hostname.clone());
        if self.ip().is_unspecified() || self.ip().is_loopback() {
            hosts.push("localhost".to_owned());
        }
        hosts.into_iter().map(|host| join(&host, port)).collect()
    }
}

fn lookup(host: &str) -> Vec<IpAddr> {
    (host, 0).to_socket_addrs().into_iter().flatten().map(|address| address.ip()).collect()
}

/// Lists this host's routable addresses, starting with the interface of the default route.
fn interface_addresses() -> Vec<IpAddr> {
    let routes = std::fs::read_to_string("/proc/net/route").unwrap_or_default();
    let mut routes = routes.lines().filter_map(|route| route.split_once('\t'));
    let default = routes.find(|(_, rest)| rest.starts_with("00000000")).map(|(name, _)| name);
    let mut interfaces: Vec<_> = getifaddrs().into_iter().flatten().collect();
    interfaces.retain(|interface| interface.flags.contains(InterfaceFlags::IFF_UP));
    interfaces.sort_by_key(|interface| Some(interface.interface_name.as_str()) != default);
    let addresses = interfaces.iter().filter_map(|interface| {
        let address = interface.address?;
        match (address.as_sockaddr_in(), address.as_sockaddr_in6()) {
            (Some(v4), _) if !v4.ip().is_link_local() => Some(IpAddr::V4(v4.ip())),
            (_, Some(v6)) if !v6.ip().is_unicast_link_local() => Some(IpAddr::V6(v6.ip())),
            _ => None,
        }
    });
    addresses.filter(|ip| !ip.is_loopback()).collect()
}

#[cfg(test)]
mod tests {
    use super::super::tests::parse;

    #[test]
    fn a_wildcard_listener_advertises_a_reachable_address() {
        let local = ["10.0.0.1", "10.1.0.1", "fd00::1"].map(|ip| ip.parse().expect("an IP"));
        let lookup = |host: &str| {
            let ip = match host {
                "second" => "10.1.0.1",
                "debian" => "127.0.1.1",
                other => other,
            };
            ip.parse().into_iter().collect()
        };
        for (flags, ip, address) in [
            ("", "10.0.0.1", "10.0.0.1:5050"),
            ("--hostname second", "10.1.0.1", "second:5050"),
            ("--hostname debian", "10.0.0.1", "debian:5050"),
            ("--masters a:5050,second:5050,b:5050", "10.1.0.1", "second:5050"),
            ("--masters 10.0.0.1:1,10.1.0.1:5050,b:5050", "10.1.0.1", "10.1.0.1:5050"),
            ("--masters 127.0.0.1:5050", "127.0.0.1", "127.0.0.1:5050"),
            ("--ip :: --masters [fd00::1]:5050", "fd00::1", "[fd00::1]:5050"),
        ] {
            let flags = format!("--allow-unauthenticated {flags}");
            let mut config = parse(&flags.split_whitespace().collect::<Vec<_>>()).expect("flags");
            config.choose_address(&local, lookup);
            assert_eq!([config.advertised().0, config.address()], [ip, address], "{flags}");
        }
    }
}
