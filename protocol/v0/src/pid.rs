//! Process addresses of the form `id@host:port`.

use std::fmt;
use std::net::Ipv6Addr;
use std::str::FromStr;
use std::sync::Arc;

/// Maximum length of a pid.
const PID_BYTES_MAX: usize = 512;

/// A validated address. Its text is safe to use in request lines, headers and logs.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Pid {
    id: Arc<str>,
    host: Arc<str>,
    port: u16,
}

/// The text is not a pid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid pid: expected id@host:port")]
pub struct PidError;

impl Pid {
    /// Builds a pid from a process id and `host:port`.
    pub fn new(id: &str, address: impl fmt::Display) -> Result<Self, PidError> {
        format!("{id}@{address}").parse()
    }

    /// Returns the process id, such as `master` or `executor(1)`.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Returns the host name or IP address, without brackets.
    pub fn host(&self) -> &str {
        self.host.trim_matches(['[', ']'])
    }

    /// Returns the port, which is never zero.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Returns `host:port`.
    pub fn address(&self) -> String {
        format!("{}:{}", self.host, self.port)
    }
}

impl FromStr for Pid {
    type Err = PidError;

    fn from_str(text: &str) -> Result<Self, PidError> {
        let (id, address) = text.split_once('@').ok_or(PidError)?;
        let (host, port) = address.rsplit_once(':').ok_or(PidError)?;
        let port = port.parse().ok().filter(|port| *port != 0).ok_or(PidError)?;
        let is_host = match host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
            Some(ip) => ip.parse::<Ipv6Addr>().is_ok(),
            None => is_name(host, b"-._"),
        };
        if text.len() > PID_BYTES_MAX || !is_host || !is_name(id, b"-._()~:+=,") {
            return Err(PidError);
        }
        Ok(Self { id: id.into(), host: host.into(), port })
    }
}

fn is_name(text: &str, punctuation: &[u8]) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || punctuation.contains(&byte);
    !text.is_empty() && !text.starts_with('.') && text.bytes().all(is_allowed)
}

impl fmt::Display for Pid {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}@{}:{}", self.id, self.host, self.port)
    }
}
