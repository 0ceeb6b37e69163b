//! The configuration of a proxy: entries under arbitrary keys, which change independently.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use crate::password::Password;

/// The names of the timeouts in [`Settings`].
pub const TIMEOUTS: [&str; 6] = ["head", "body", "idle", "send", "connect", "response"];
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
    /// The load balancers whose connections start with a header of the PROXY protocol.
    #[serde(default)]
    pub proxy_protocol: Vec<IpNet>,
    /// The path that the proxy responds to itself, for every host.
    #[serde(default)]
    pub health_path: Option<String>,
    /// The seconds of those [`TIMEOUTS`] that are not the default.
    #[serde(default)]
    pub timeouts: BTreeMap<String, u32>,
}

/// The routes of one service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Service {
    pub id: String,
    pub routes: Vec<Route>,
}

impl Service {
    /// Describes a service so that a proxy that ignores guards serves no host that has one.
    pub fn new(id: String, mut routes: Vec<Route>) -> Self {
        let guarded = routes.iter().filter(|it| it.guard.is_set());
        let hosts: BTreeSet<String> = guarded.map(|it| it.host.clone()).collect();
        for route in routes.iter_mut().filter(|it| hosts.contains(&it.host)) {
            route.guarded_endpoints.append(&mut route.endpoints);
        }
        Self { id, routes }
    }
}

/// The instances that serve a host and path prefix.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent settings")]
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
    /// The endpoints that only a proxy which enforces guards may use.
    #[serde(skip_serializing_if = "is_default")]
    pub guarded_endpoints: Vec<Endpoint>,
    #[serde(skip_serializing_if = "is_default")]
    pub guard: Guard,
    #[serde(skip_serializing_if = "is_default")]
    pub sticky: Option<Sticky>,
    /// A URL, or `HOST[/PATH]` on the ingress, without a trailing slash. The request's path and query are appended.
    #[serde(skip_serializing_if = "is_default")]
    pub redirect: Option<String>,
    /// The `max-age` of `Strict-Transport-Security`.
    #[serde(skip_serializing_if = "is_default")]
    pub hsts_seconds: Option<u64>,
    #[serde(skip_serializing_if = "is_default")]
    pub compresses: bool,
    /// Replaces the timeout for the response's headers.
    #[serde(skip_serializing_if = "is_default")]
    pub timeout_ms: Option<u64>,
    /// Whether `redirect` is the whole target, which may then end with a slash.
    #[serde(skip_serializing_if = "is_default")]
    pub is_redirect_exact: bool,
    /// How long requests wait once no instance accepts them.
    #[serde(skip_serializing_if = "is_default")]
    pub hold_ms: u64,
    /// The HTML of the proxy's own responses when no instance responds.
    #[serde(skip_serializing_if = "is_default")]
    pub error_page: Option<String>,
}

impl Route {
    /// Iterates over all endpoints.
    pub fn all_endpoints(&self) -> impl Iterator<Item = &Endpoint> {
        self.endpoints.iter().chain(&self.guarded_endpoints)
    }
}

/// The clients that may use a route.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Guard {
    /// Empty for all addresses.
    pub allowed: Vec<IpNet>,
    /// Takes precedence.
    pub denied: Vec<IpNet>,
    pub password: Option<Password>,
}

impl Guard {
    /// Returns whether it can reject a client.
    pub fn is_set(&self) -> bool {
        !self.allowed.is_empty() || !self.denied.is_empty() || self.password.is_some()
    }
}

/// What keeps a client on one instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Sticky {
    Cookie,
    Address,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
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
