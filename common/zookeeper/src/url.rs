//! Parses `zk://[user:password@]host[:port][,host[:port]...]/path`.

use std::fmt;
use std::net::Ipv6Addr;
use std::str::FromStr;

use crate::ensemble::{Auth, Ensemble};

/// The prefix of a ZooKeeper URL.
pub const SCHEME: &str = "zk://";
const DEFAULT_PORT: u16 = 2181;

/// The znode under which a cluster's leader is published. `Display` and `Debug` omit the credentials.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Url {
    pub(crate) ensemble: Ensemble,
    pub(crate) path: String,
}

/// An invalid ZooKeeper URL. The message never quotes the URL, which may contain a password.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid ZooKeeper URL: {0}; expected zk://[user:password@]host:port[,host:port...]/path")]
pub struct UrlError(&'static str);

impl Url {
    /// Returns the servers as `host:port`.
    pub fn servers(&self) -> impl Iterator<Item = &str> {
        self.ensemble.servers.split(',')
    }

    pub(crate) fn child(&self, name: &str) -> String {
        format!("{}/{name}", self.path)
    }
}

impl FromStr for Url {
    type Err = UrlError;

    fn from_str(text: &str) -> Result<Self, UrlError> {
        let rest = text.trim().strip_prefix(SCHEME).ok_or(UrlError("the scheme is not zk://"))?;
        let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
        let (auth, servers) = match authority.rsplit_once('@') {
            Some((login, servers)) if login.contains(':') => {
                (Some(Auth { scheme: "digest".into(), credentials: login.into() }), servers)
            }
            Some(_) => return Err(UrlError("the credentials are not user:password")),
            None => (None, authority),
        };
        let servers = servers.split(',').map(server).collect::<Result<Vec<_>, _>>()?.join(",");
        let path = path.trim_end_matches('/');
        if path.is_empty() {
            return Err(UrlError("the path is missing"));
        }
        if path.split('/').any(|name| matches!(name, "" | "." | ".."))
            || path.contains(char::is_control)
        {
            return Err(UrlError("the path is not a valid znode name"));
        }
        Ok(Self { ensemble: Ensemble { servers, auth }, path: format!("/{path}") })
    }
}

/// Normalizes one server to `host:port`.
fn server(text: &str) -> Result<String, UrlError> {
    let text = text.trim();
    let (host, port) = match text.rsplit_once(':').filter(|_| !text.ends_with(']')) {
        Some((host, port)) => (host, port.parse().ok().filter(|port| *port != 0)),
        None => (text, Some(DEFAULT_PORT)),
    };
    let port = port.ok_or(UrlError("a port is not between 1 and 65535"))?;
    let is_valid = match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
        Some(ip) => ip.parse::<Ipv6Addr>().is_ok(),
        None => {
            !host.is_empty() && host.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c))
        }
    };
    is_valid.then(|| format!("{host}:{port}")).ok_or(UrlError("a host is missing or invalid"))
}

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{SCHEME}{}{}", self.ensemble.servers, self.path)
    }
}
