//! The requests that the ingress sends to a service.

use std::borrow::Cow;
use std::str::FromStr;

use platform_state::ingress::names;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::units::is_default;

const PREFIX_BYTES_MAX: usize = 256;

/// A host name and path prefix that the ingress serves from a port. Changing routes restarts no instance.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Route {
    /// A lowercase name such as `shop.example.org`, or a wildcard such as `*.example.org`.
    pub host: String,
    /// A prefix of whole segments, such as `/api`. The longest one wins. All paths by default.
    #[serde(default, skip_serializing_if = "is_default")]
    pub path: Option<String>,
    /// The name of a port, or the number of its container port. The first TCP port by default.
    #[serde(default, skip_serializing_if = "is_default")]
    pub port: Option<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub protocol: RouteProtocol,
    /// Removes the prefix from the path that the instance receives.
    #[serde(default, skip_serializing_if = "is_default")]
    pub strip_prefix: bool,
    /// Also serves plain HTTP, instead of redirecting it to HTTPS.
    #[serde(default, skip_serializing_if = "is_default")]
    pub allow_http: bool,
    /// The share of requests that canaries receive until their promotion. By default all instances receive the same.
    #[serde(default, skip_serializing_if = "is_default")]
    pub canary_percent: Option<u8>,
}

/// The protocol between the ingress and an instance. Clients can use any version of HTTP with either.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum RouteProtocol {
    /// HTTP/1.1, including WebSocket.
    #[default]
    Http,
    /// HTTP/2 without TLS, which gRPC requires.
    H2c,
}

impl Route {
    /// Returns the path prefix without a trailing slash, which is empty for all paths.
    pub fn prefix(&self) -> &str {
        self.path.as_deref().unwrap_or_default().trim_end_matches('/')
    }

    /// Checks the syntax. Returns the name of an invalid field, and the cause.
    pub fn check(&self) -> Result<(), (&'static str, &'static str)> {
        names::check(&self.host).map_err(|cause| ("host", cause))?;
        let is_segment = |it: &str| {
            !matches!(it, "" | "." | "..")
                && it.bytes().all(|it| it.is_ascii_alphanumeric() || b"-._~:@+".contains(&it))
        };
        let mut segments = self.prefix().split('/');
        if self.path.as_ref().is_some_and(|it| it.len() > PREFIX_BYTES_MAX)
            || segments.next() != Some("")
            || !segments.all(is_segment)
        {
            let cause =
                "must be a prefix such as /api, of at most 256 letters, digits and -._~:@+/";
            return Err(("path", cause));
        }
        if self.canary_percent.is_some_and(|it| it > 100) {
            return Err(("canaryPercent", "must be from 0 to 100"));
        }
        Ok(())
    }
}

impl FromStr for Route {
    type Err = String;

    /// Reads `HOST` or `HOST/PREFIX`.
    fn from_str(text: &str) -> Result<Self, String> {
        let (host, path) = text.split_at(text.find('/').unwrap_or(text.len()));
        let path = Some(path.trim_end_matches('/').to_owned()).filter(|it| !it.is_empty());
        let route = Self { host: host.to_ascii_lowercase(), path, ..Self::default() };
        route.check().map_err(|(field, cause)| format!("the {field} {cause}"))?;
        Ok(route)
    }
}

impl super::Template {
    /// Returns it without its routes and its settings on the cluster network, which running tasks do not depend on.
    pub fn unrouted(&self) -> Cow<'_, Self> {
        let plain = self.network.cluster().map(|it| {
            super::Network::Cluster(super::ClusterNetwork {
                joins: it.joins.clone(),
                ..super::ClusterNetwork::default()
            })
        });
        if self.routes.is_empty() && plain.is_none() {
            return Cow::Borrowed(self);
        }
        let network = plain.unwrap_or_else(|| self.network.clone());
        Cow::Owned(Self { routes: Vec::new(), network, ..self.clone() })
    }

    /// Returns the position among all ports of the TCP port that a route names.
    pub fn routed_port(&self, route: &Route) -> Option<usize> {
        self.ports().position(|(_, port)| {
            let is_named = |name: &String| {
                let number = port.container.or(port.host).filter(|it| *it != 0);
                port.name.as_ref() == Some(name) || number.is_some_and(|it| it.to_string() == *name)
            };
            port.transports().any(|it| it == "tcp") && route.port.as_ref().is_none_or(is_named)
        })
    }
}
