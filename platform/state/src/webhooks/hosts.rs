//! The hosts that webhooks may call.
//!
//! A URL's host must be listed. An address that its name resolves to must be public or listed too, so that the owner
//! of a listed name cannot point it at the cluster's own network.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use imbl::OrdSet;
use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use url::{Host, Url};

/// The maximum number of entries.
const HOSTS_MAX: usize = 256;
const HOST_BYTES_MAX: usize = 260;
const URL_BYTES_MAX: usize = 2048;
const LINK_BYTES_MAX: usize = 256;

/// Names, `*.DOMAIN`, addresses and networks. All but networks may have a port.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Hosts(OrdSet<Arc<str>>);

/// A parsed entry without its port.
enum Entry<'a> {
    Name(&'a str),
    /// Starts with the dot.
    Subdomains(&'a str),
    Network(IpNet),
}

impl Hosts {
    /// Iterates over the entries.
    pub fn iter(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|it| &**it)
    }

    /// Returns a copy with entries added and removed.
    pub fn changed(&self, allowed: &[String], revoked: &[String]) -> Result<Self, String> {
        let mut hosts = self.0.clone();
        for text in revoked {
            hosts
                .remove(text.to_ascii_lowercase().as_str())
                .ok_or_else(|| format!("'{text:.100}' is not among the allowed hosts"))?;
        }
        for text in allowed {
            let entry = text.to_ascii_lowercase();
            parse(&entry).ok_or_else(|| {
                format!(
                    "'{text:.100}' is not a host; expected a form such as hooks.example.com, \
                     *.example.com, 10.0.0.5:8080 or 10.0.0.0/8"
                )
            })?;
            hosts.insert(entry.into());
            if hosts.len() > HOSTS_MAX {
                return Err(format!("at most {HOSTS_MAX} hosts can be allowed; use a network"));
            }
        }
        Ok(Self(hosts))
    }

    /// Parses a URL, and checks that its host is listed. The error does not repeat the URL's path.
    pub fn check_url(&self, text: &str) -> Result<Url, String> {
        if text.len() > URL_BYTES_MAX {
            return Err(format!("the URL must be at most {URL_BYTES_MAX} bytes long"));
        }
        let url = Url::parse(text).map_err(|error| format!("the URL is invalid: {error}"))?;
        let is_http = matches!(url.scheme(), "http" | "https");
        let (host, port) = (url.host().zip(url.port_or_known_default()).filter(|_| is_http))
            .ok_or("the URL must start with http:// or https://")?;
        let is_listed = self.entries(port).any(|entry| match (entry, &host) {
            (Entry::Name(name), Host::Domain(own)) => name == *own,
            (Entry::Subdomains(end), Host::Domain(own)) => own.ends_with(end),
            (Entry::Network(network), Host::Ipv4(own)) => network.contains(&IpAddr::V4(*own)),
            (Entry::Network(network), Host::Ipv6(own)) => network.contains(&own.to_canonical()),
            _ => false,
        });
        if !is_listed {
            return Err(format!(
                "the host {host}:{port} is not allowed; an administrator can run \
                 `mesolith webhook allow {host}:{port}`"
            ));
        }
        Ok(url)
    }

    /// Returns whether the address of a listed host may be called.
    pub fn admits(&self, address: SocketAddr) -> bool {
        let ip = address.ip().to_canonical();
        let contains = |it: Entry<'_>| matches!(it, Entry::Network(it) if it.contains(&ip));
        is_public(ip) || self.entries(address.port()).any(contains)
    }

    fn entries(&self, port: u16) -> impl Iterator<Item = Entry<'_>> {
        let parsed = self.iter().filter_map(parse);
        parsed.filter(move |(_, own)| own.is_none_or(|it| it == port)).map(|(entry, _)| entry)
    }
}

/// Returns the scheme, host and port of a URL.
pub fn origin_of(url: &str) -> String {
    Url::parse(url).map_or_default(|it| it.origin().ascii_serialization())
}

/// Returns the entry that allows exactly the host and port of a URL.
pub fn entry_of(url: &str) -> Option<String> {
    let url = Url::parse(url).ok().filter(|it| matches!(it.scheme(), "http" | "https"))?;
    Some(format!("{}:{}", url.host()?, url.port_or_known_default()?))
}

/// Checks the URL of the web UI.
pub(super) fn check_link(text: &str) -> Result<(), String> {
    let is_valid = |url: Url| {
        matches!(url.scheme(), "http" | "https")
            && url.username().is_empty()
            && url.password().is_none()
            && url.query().is_none()
            && url.fragment().is_none()
    };
    if text.len() <= LINK_BYTES_MAX && Url::parse(text).is_ok_and(is_valid) {
        return Ok(());
    }
    Err(format!(
        "the link must be an HTTP or HTTPS URL of at most {LINK_BYTES_MAX} bytes, without a login, \
         a query or a fragment"
    ))
}

fn parse(text: &str) -> Option<(Entry<'_>, Option<u16>)> {
    if let Ok(network) = text.parse::<IpNet>() {
        return Some((Entry::Network(network), None));
    }
    let address = text.parse::<IpAddr>().ok().map(|it| (it, None));
    let with_port = || text.parse::<SocketAddr>().ok().map(|it| (it.ip(), Some(it.port())));
    if let Some((ip, port)) = address.or_else(with_port) {
        return Some((Entry::Network(ip.to_canonical().into()), port));
    }
    let (host, port) = match text.split_once(':') {
        Some((host, port)) => (host, Some(port.parse().ok()?)),
        None => (text, None),
    };
    let name = host.strip_prefix("*.").unwrap_or(host);
    let is_label = |it: &str| {
        !it.is_empty() && it.bytes().all(|it| it.is_ascii_alphanumeric() || b"-_".contains(&it))
    };
    let is_name = text.len() <= HOST_BYTES_MAX
        && name.split('.').all(is_label)
        && matches!(Host::parse(name), Ok(Host::Domain(_)));
    let entry = host.strip_prefix('*').map_or(Entry::Name(host), Entry::Subdomains);
    is_name.then_some((entry, port))
}

/// Returns whether an address is routed on the internet, and does not embed another.
fn is_public(ip: IpAddr) -> bool {
    match ip {
        IpAddr::V4(ip) => !matches!(
            ip.octets(),
            [0 | 10 | 127 | 224..=255, ..]
                | [100, 64..=127, ..]
                // Azure serves its hosts there.
                | [168, 63, 129, 16]
                | [169, 254, ..]
                | [172, 16..=31, ..]
                | [192, 0, 0, _]
                | [192, 168, ..]
                | [198, 18 | 19, ..]
        ),
        IpAddr::V6(ip) => match ip.segments() {
            // Teredo and 6to4.
            [0x2001, 0, ..] | [0x2002, ..] => false,
            [first, ..] => (0x2000..0x4000).contains(&first),
        },
    }
}
