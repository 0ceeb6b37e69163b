//! Finds where a request came from, also through trusted proxies.

use std::net::{IpAddr, SocketAddr};

use http::{HeaderMap, HeaderName, HeaderValue};
use ipnet::IpNet;

pub(super) const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
pub(super) const FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");

/// The client of a request.
pub(super) struct Origin {
    /// The peer, preceded by those that a trusted proxy named.
    pub(super) chain: HeaderValue,
    /// `ip` as text.
    pub(super) client: HeaderValue,
    /// `None` if a trusted proxy named something else than an address.
    pub(super) ip: Option<IpAddr>,
    pub(super) is_https: bool,
    /// Whether the peer is a trusted proxy.
    pub(super) is_trusted: bool,
}

impl Origin {
    /// Describes the peer of a connection.
    pub(super) fn direct(ip: IpAddr, text: &HeaderValue, is_https: bool) -> Self {
        Self {
            chain: text.clone(),
            client: text.clone(),
            ip: Some(ip),
            is_https,
            is_trusted: false,
        }
    }

    /// Adds what trusted proxies report. The client is the last address that is not theirs; earlier ones may be forged.
    pub(super) fn through(self, trusted: &[IpNet], headers: &HeaderMap) -> Self {
        let is_trusted = |ip: Option<IpAddr>| ip.is_some_and(|ip| contains(trusted, ip));
        if !is_trusted(self.ip) {
            return self;
        }
        let scheme = items(headers, &FORWARDED_PROTO).next();
        let is_secure =
            |it: &[u8]| it.eq_ignore_ascii_case(b"https") || it.eq_ignore_ascii_case(b"wss");
        let mut hops: Vec<&[u8]> = items(headers, &FORWARDED_FOR).collect();
        let mut ip = self.ip;
        for hop in hops.iter().rev() {
            ip = address(hop);
            if !is_trusted(ip) {
                break;
            }
        }
        hops.push(self.chain.as_bytes());
        let value = |it: &[u8]| HeaderValue::from_bytes(it).unwrap_or_else(|_| self.chain.clone());
        Self {
            chain: value(&hops.join(&b", "[..])),
            client: value(ip.map_or_else(|| "unknown".into(), |it| it.to_string()).as_bytes()),
            ip,
            is_https: scheme.map_or(self.is_https, is_secure),
            is_trusted: true,
        }
    }
}

pub(super) fn contains(networks: &[IpNet], ip: IpAddr) -> bool {
    networks.iter().any(|it| it.contains(&ip))
}

/// Iterates over the items of a header that is a list.
pub(super) fn items<'a>(
    headers: &'a HeaderMap,
    name: &HeaderName,
) -> impl Iterator<Item = &'a [u8]> + use<'a> {
    let all =
        headers.get_all(name).into_iter().flat_map(|it| it.as_bytes().split(|it| *it == b','));
    all.map(<[u8]>::trim_ascii).filter(|it| !it.is_empty())
}

/// Reads an address, which may have brackets and a port.
fn address(hop: &[u8]) -> Option<IpAddr> {
    let text = str::from_utf8(hop).ok()?;
    let with_port = || text.parse::<SocketAddr>().ok().map(|it| it.ip());
    let ip = text.trim_matches(['[', ']']).parse::<IpAddr>().ok().or_else(with_port)?;
    Some(ip.to_canonical())
}
