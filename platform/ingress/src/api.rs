//! The bodies of the masters' routes under `/api/ingress`. Times are in RFC 3339.

use std::collections::BTreeMap;

use ipnet::IpNet;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The response to `GET /api/ingress`, limited to what the principal may view.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(rename = "IngressOverview")]
pub struct Overview {
    /// All its fields are set.
    pub settings: Settings,
    /// The directory of the ACME server, once its terms are accepted.
    pub acme_directory: Option<String>,
    /// The PEM certificate of the CA that signs for hosts without another certificate.
    pub authority: Option<String>,
    pub hosts: Vec<Host>,
    pub services: Vec<Service>,
    pub proxies: Vec<Proxy>,
}

/// The body of `PUT /api/ingress/settings`. A missing field keeps its value.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
#[schemars(rename = "IngressSettings")]
pub struct Settings {
    pub http_port: Option<u16>,
    pub https_port: Option<u16>,
    /// Each is `FIELD:OPERATOR:VALUE`.
    pub constraints: Option<Vec<String>>,
    #[schemars(with = "Option<Vec<String>>")]
    pub trusted_proxies: Option<Vec<IpNet>>,
    /// The load balancers that send the PROXY protocol.
    #[schemars(with = "Option<Vec<String>>")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub proxy_protocol: Option<Vec<IpNet>>,
    /// The path that every proxy responds to with 200. Empty for none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub health_path: Option<String>,
    /// The seconds of `head`, `body`, `idle`, `send`, `connect` or `response`. Others keep their value, and 0 is the default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timeouts: Option<BTreeMap<String, u32>>,
}

/// A host name and its certificate.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(rename = "IngressHost")]
pub struct Host {
    pub name: String,
    /// Empty for the root group. `None` for a name that only has an uploaded certificate.
    pub namespace: Option<String>,
    /// `cluster`, `acme` or `uploaded`.
    pub issuer: Option<String>,
    pub expires_at: Option<String>,
    /// Whether an ACME order is in progress.
    pub ordering: bool,
    /// Why the latest order failed or is delayed. Without `retryAt`, what else an operator must know.
    pub failure: Option<String>,
    pub retry_at: Option<String>,
}

/// A service with routes.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(rename = "IngressService")]
pub struct Service {
    pub id: String,
    pub routes: Vec<Route>,
    /// The traffic of the last minute, on all agents.
    pub traffic: Traffic,
    /// How many requests have failed, if they are failing and no later ones have succeeded.
    pub failing: Option<String>,
}

/// A URL that the ingress serves.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(rename = "IngressRoute")]
pub struct Route {
    pub url: String,
    pub host: String,
    /// The number of instances that receive its requests.
    pub endpoints: usize,
}

/// Requests, errors and latency.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
pub struct Traffic {
    pub requests: u64,
    /// The responses with a 5xx status, including those of the proxies.
    pub errors: u64,
    /// The median time until a response's headers.
    pub p50_ms: Option<f64>,
    pub p99_ms: Option<f64>,
}

/// An ingress host.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
pub struct Proxy {
    pub hostname: String,
    /// The ports that are open.
    pub ports: Vec<u16>,
    pub connections: usize,
    pub problems: Vec<String>,
}

/// The body of `PUT /api/ingress/acme`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct Acme {
    /// It must be `true`.
    pub accept_terms: bool,
    /// Let's Encrypt by default.
    pub directory: Option<String>,
    pub email: Option<String>,
    /// The PEM certificates that verify a private server.
    pub roots: Option<String>,
    /// The key id of an external account binding.
    pub external_id: Option<String>,
    /// Its MAC key, in base64url.
    pub external_key: Option<String>,
    /// The server's name of the kind of certificate to order.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub profile: Option<String>,
}

/// The body of `PUT /api/ingress/hosts/HOST`.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Assignment {
    pub namespace: String,
}

/// The body of `PUT /api/ingress/certificates/HOST`, in PEM.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Upload {
    pub chain: String,
    pub key: String,
}
