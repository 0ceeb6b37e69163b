//! Parses the parameters for networks, published ports and name resolution.

use std::net::{IpAddr, Ipv4Addr};
use std::ops::RangeInclusive;

use crate::flag::Flag;
use crate::setting::Setting;
use crate::values::{Error, Parsed, integer, is_dotted_name};

/// The kernel's maximum hostname length.
const HOSTNAME_BYTES_MAX: usize = 64;

/// Stands for the agent's host name, as in Docker Swarm. The scheduler replaces it at the launch.
pub const NODE_HOSTNAME: &str = "{{.Node.Hostname}}";
/// Stands for the number of an instance, from 1.
pub const TASK_SLOT: &str = "{{.Task.Slot}}";

/// The network of a container.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct NetworkOptions {
    /// `host`, `bridge`, `none` or a user-defined network.
    pub name: Option<String>,
    pub address: Option<IpAddr>,
    pub hostname: Option<String>,
    pub published: Vec<Published>,
    pub dns: DnsOptions,
}

/// The content of `/etc/resolv.conf` and `/etc/hosts`. An empty list keeps the default.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct DnsOptions {
    pub nameservers: Vec<IpAddr>,
    /// A single `.` requests an empty search list.
    pub search: Vec<String>,
    pub options: Vec<String>,
    /// Extra `/etc/hosts` entries. `None` is `host-gateway`, the host's address on the bridge.
    pub hosts: Vec<(String, Option<IpAddr>)>,
}

/// Parses the value of a flag, if that is about the network.
pub(crate) fn parse(flag: Flag, value: &str) -> Parsed<Option<Setting>> {
    Ok(Some(match flag {
        Flag::Network if value.starts_with("container:") => {
            let cause = "cannot join another container; use a task group";
            return Err(Error::Unsupported(cause.into()));
        }
        Flag::Network if ["", "default"].contains(&value) => Setting::Network("bridge".into()),
        Flag::Network => Setting::Network(value.into()),
        Flag::Ip => Setting::Address(address(value)?),
        Flag::Publish => Setting::Publish(Published::parse(value)?),
        Flag::Hostname if !value.is_empty() && !is_hostname(&expand(value, "node", 1)) => {
            return Err("requires at most 64 letters, digits, '-', '_' and '.'".into());
        }
        Flag::Hostname => Setting::Hostname(value.into()),
        Flag::Dns => Setting::Nameserver(address(value)?),
        Flag::DnsSearch => Setting::DnsSearch(word(value)?),
        Flag::DnsOpt | Flag::DnsOption => Setting::DnsOption(word(value)?),
        Flag::AddHost => {
            let (name, ip) = value.split_once([':', '=']).ok_or("requires NAME:ADDRESS")?;
            let ip = (ip != "host-gateway").then(|| address(ip)).transpose()?;
            Setting::ExtraHost(word(name)?, ip)
        }
        _ => return Ok(None),
    }))
}

/// Returns whether a text has a placeholder that [`expand`] replaces.
pub fn has_placeholder(text: &str) -> bool {
    [NODE_HOSTNAME, TASK_SLOT].iter().any(|placeholder| text.contains(placeholder))
}

/// Replaces [`NODE_HOSTNAME`] and [`TASK_SLOT`].
pub fn expand(text: &str, hostname: &str, slot: u32) -> String {
    text.replace(NODE_HOSTNAME, hostname).replace(TASK_SLOT, &slot.to_string())
}

/// Returns whether a container can have this hostname.
pub fn is_hostname(name: &str) -> bool {
    name.len() <= HOSTNAME_BYTES_MAX && is_dotted_name(name.strip_suffix('.').unwrap_or(name))
}

fn address(text: &str) -> Result<IpAddr, &'static str> {
    text.trim_matches(['[', ']']).parse().map_err(|_| "requires an IP address")
}

fn word(text: &str) -> Result<String, &'static str> {
    let is_word = !text.is_empty() && text.chars().all(|it| it.is_ascii_graphic());
    is_word.then(|| text.to_owned()).ok_or("requires a name without whitespace")
}

/// The value of a `publish` parameter.
#[derive(Debug, Clone, PartialEq)]
pub struct Published {
    pub address: Option<Ipv4Addr>,
    /// The host ports to choose from; all if the parameter names none.
    pub host: RangeInclusive<u32>,
    pub container: RangeInclusive<u32>,
    pub protocol: String,
}

impl Published {
    fn parse(text: &str) -> Parsed<Self> {
        const FORMAT: &str = "requires [[IPV4_ADDRESS:][HOST_PORTS]:]CONTAINER_PORTS[/PROTOCOL]";
        let (text, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
        let (text, container) = text.rsplit_once(':').unwrap_or(("", text));
        let (address, host) = text.rsplit_once(':').unwrap_or(("", text));
        if address.starts_with('[') {
            return Err(Error::only("IPv4 addresses"));
        } else if !["tcp", "udp", "sctp"].contains(&&*protocol.to_lowercase()) {
            return Err("requires the protocol tcp, udp or sctp".into());
        }
        let range = |text: &str| {
            let (first, last) = text.split_once('-').unwrap_or((text, text));
            let first = integer(first, 1..=65_535).map_err(|_| FORMAT)?;
            integer(last, first..=65_535).map(|last| first as u32..=last as u32).map_err(|_| FORMAT)
        };
        let address: Option<Ipv4Addr> =
            (!address.is_empty()).then(|| address.parse()).transpose().map_err(|_| FORMAT)?;
        let (is_any, container) = (host.is_empty(), range(container)?);
        let host = if is_any { 1..=65_535 } else { range(host)? };
        let width = |ports: &RangeInclusive<u32>| ports.end() - ports.start();
        if !is_any && width(&container) > 0 && width(&container) != width(&host) {
            return Err("requires port ranges of the same length".into());
        }
        Ok(Self {
            address: address.filter(|it| !it.is_unspecified()),
            host,
            container,
            protocol: protocol.into(),
        })
    }
}
