//! The configuration of a proxy: entries under arbitrary keys, which change independently.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

/// The start of the keys of all entries in the agents' feed.
pub const KEY_PREFIX: &str = "ingress/";
/// The key in the feed that maps the number of each agent to whether it runs a proxy.
pub const AGENTS_KEY: &str = "ingress-agents";

/// All entries. An unchanged entry keeps its allocation, so comparing two configurations is cheap.
pub type Config = BTreeMap<String, Arc<Entry>>;

/// One part of a [`Config`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Entry {
    /// Without this entry, no proxy runs.
    Settings(Settings),
    Version(Version),
    Service(Service),
    Certificate(Certificate),
    /// The response to an ACME HTTP-01 challenge.
    Challenge {
        token: String,
        response: String,
    },
}

/// Identifies a configuration. Only versions of the same term can be compared.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Version {
    pub term: u64,
    pub serial: u64,
}

/// The settings of all routes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    pub http_port: u16,
    pub https_port: u16,
    /// The clients whose `X-Forwarded-*` headers are passed on.
    pub trusted_proxies: Vec<IpNet>,
}

/// The routes of one service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Service {
    pub id: String,
    pub routes: Vec<Route>,
}

/// The instances that serve a host and path prefix.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Route {
    /// Lowercase. Its first label may be `*`.
    pub host: String,
    /// Without a trailing slash, and empty for all paths.
    pub prefix: String,
    /// Whether the instances use HTTP/2 without TLS.
    pub is_h2c: bool,
    pub strips_prefix: bool,
    pub allows_http: bool,
    /// The share of requests for the endpoints that are canaries.
    pub canary_percent: Option<u8>,
    pub endpoints: Vec<Endpoint>,
}

/// A port of an instance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Endpoint {
    pub instance: String,
    pub address: SocketAddr,
    #[serde(default)]
    pub is_canary: bool,
}

/// The certificate of a host, in PEM.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Certificate {
    pub host: String,
    pub chain: String,
    pub key: String,
}

impl fmt::Debug for Certificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Certificate").field("host", &self.host).finish_non_exhaustive()
    }
}

/// Returns the settings of a configuration.
pub fn settings(config: &Config) -> Option<&Settings> {
    config.values().find_map(|it| if let Entry::Settings(it) = &**it { Some(it) } else { None })
}

/// Returns the version of a configuration.
pub fn version(config: &Config) -> Option<Version> {
    config.values().find_map(|it| if let Entry::Version(it) = &**it { Some(*it) } else { None })
}

/// Lists the keys whose entries differ in `new`, with `None` for a removed one.
pub fn changes(old: &Config, new: &Config) -> Vec<(String, Option<Arc<Entry>>)> {
    let removed = old.keys().filter(|it| !new.contains_key(*it)).map(|it| (it.clone(), None));
    let changed =
        new.iter().filter(|(key, it)| old.get(*key).is_none_or(|old| !Arc::ptr_eq(old, it)));
    removed.chain(changed.map(|(key, it)| (key.clone(), Some(it.clone())))).collect()
}
