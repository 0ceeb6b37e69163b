//! The `docker run` parameters that determine `/etc/resolv.conf` and `/etc/hosts`.

use std::net::IpAddr;

use protocol::v1::ContainerInfo;

/// Name resolution settings of a DOCKER container. An empty list keeps the default.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct DockerDns {
    pub(crate) nameservers: Vec<IpAddr>,
    /// A single `.` requests an empty search list.
    pub(crate) search: Vec<String>,
    pub(crate) options: Vec<String>,
    /// Extra `/etc/hosts` entries. `None` is `host-gateway`, the host's address on the bridge.
    pub(crate) hosts: Vec<(String, Option<IpAddr>)>,
}

impl DockerDns {
    /// Collects the settings of a container. The error names the invalid parameter.
    pub(crate) fn of(info: Option<&ContainerInfo>) -> Result<Self, String> {
        let mut dns = Self::default();
        for given in info.iter().flat_map(|info| &info.docker).flat_map(|it| &it.parameters) {
            dns.add(&given.key, &given.value)
                .map_err(|why| format!("Docker parameter '{}' {why}", given.key))?;
        }
        Ok(dns)
    }

    /// Applies a parameter, and returns whether it concerns name resolution.
    pub(crate) fn add(&mut self, key: &str, value: &str) -> Result<bool, &'static str> {
        match key {
            "dns" => self.nameservers.push(address(value)?),
            "dns-search" => self.search.push(word(value)?),
            "dns-opt" | "dns-option" => self.options.push(word(value)?),
            "add-host" => {
                let (name, ip) = value.split_once([':', '=']).ok_or("requires NAME:ADDRESS")?;
                let ip = (ip != "host-gateway").then(|| address(ip)).transpose()?;
                self.hosts.push((word(name)?, ip));
            }
            _ => return Ok(false),
        }
        Ok(true)
    }
}

fn address(text: &str) -> Result<IpAddr, &'static str> {
    text.trim_matches(['[', ']']).parse().map_err(|_| "requires an IP address")
}

fn word(text: &str) -> Result<String, &'static str> {
    let is_word = !text.is_empty() && text.chars().all(|it| it.is_ascii_graphic());
    is_word.then(|| text.to_owned()).ok_or("requires a name without whitespace")
}
