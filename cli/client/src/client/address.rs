//! Parses `host:port` addresses.

use std::fmt;
use std::str::FromStr;

/// The default port of a master.
const MASTER_PORT: u16 = 5050;

/// The address of a master or an agent.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
#[serde(transparent)]
pub struct Address(String, #[serde(skip)] Option<String>);

/// Why an address is invalid.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum AddressError {
    #[error("'{0}' has a URL scheme; expected host:port")]
    Scheme(String),
    #[error("'{0}' has no host")]
    NoHost(String),
    /// The port is not a number from 1 to 65535.
    #[error("'{0}' has an invalid port")]
    BadPort(String),
}

impl Address {
    pub fn new(host: &str, port: u16) -> Self {
        Self(protocol::address::join(host, port), None)
    }

    /// Adds a host name that the server's certificate may name instead of this address.
    pub(crate) fn with_hostname(self, hostname: &str) -> Self {
        Self(self.0, Some(hostname.to_owned()))
    }

    /// Returns the name set by [`with_hostname`](Self::with_hostname).
    pub(super) fn hostname(&self) -> Option<&str> {
        self.1.as_deref()
    }

    /// Returns whether this is an agent's address, all of which have a host name.
    pub(super) fn is_agent(&self) -> bool {
        self.1.is_some()
    }

    /// Returns the host, without IPv6 brackets.
    pub fn host(&self) -> &str {
        let host = self.0.rsplit_once(':').map_or(self.0.as_str(), |(host, _)| host);
        host.trim_start_matches('[').trim_end_matches(']')
    }

    pub fn port(&self) -> u16 {
        let port = self.0.rsplit_once(':').map(|(_, port)| port.parse());
        port.and_then(Result::ok).unwrap_or(MASTER_PORT)
    }

    /// Returns `host:port`, as used in a URL.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for Address {
    type Err = AddressError;

    fn from_str(text: &str) -> Result<Self, AddressError> {
        let text = text.trim();
        if text.contains("://") {
            return Err(AddressError::Scheme(text.into()));
        }
        // A colon inside IPv6 brackets does not start a port.
        let port_colon = text.rfind(':').filter(|colon| !text[*colon..].contains(']'));
        let (host, port) = match port_colon {
            Some(colon) => (&text[..colon], Some(&text[colon + 1..])),
            None => (text, None),
        };
        if host.is_empty() {
            return Err(AddressError::NoHost(text.into()));
        }
        let port = match port.map(u16::from_str) {
            None => MASTER_PORT,
            Some(Ok(port)) if port > 0 => port,
            Some(_) => return Err(AddressError::BadPort(text.into())),
        };
        Ok(Self::new(host, port))
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(text: &str, expected: Result<&str, &str>) {
        let parsed = text.parse::<Address>();
        let formatted = parsed.as_ref().map(Address::as_str).map_err(ToString::to_string);
        assert_eq!(formatted, expected.map_err(ToString::to_string), "{text}");
    }

    #[test]
    fn port_is_optional() {
        check("127.0.0.1:5060", Ok("127.0.0.1:5060"));
        check("master.example", Ok("master.example:5050"));
        check(" [::1]:7000 ", Ok("[::1]:7000"));
        check("[::1]", Ok("[::1]:5050"));
    }

    #[test]
    fn host_has_no_port_or_brackets() {
        for (text, host) in [("a.example:1", "a.example"), ("[::1]:7000", "::1")] {
            assert_eq!(text.parse::<Address>().expect("an address").host(), host);
        }
    }

    #[test]
    fn invalid_addresses_are_explained() {
        check("http://a:1", Err("'http://a:1' has a URL scheme; expected host:port"));
        check(":5050", Err("':5050' has no host"));
        check("", Err("'' has no host"));
        check("a:", Err("'a:' has an invalid port"));
        check("a:0", Err("'a:0' has an invalid port"));
        check("a:65536", Err("'a:65536' has an invalid port"));
    }
}
