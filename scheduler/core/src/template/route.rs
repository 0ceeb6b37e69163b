//! The requests that the ingress sends to a service.

use std::borrow::Cow;
use std::net::IpAddr;
use std::str::FromStr;

use ipnet::IpNet;
use platform_state::ingress::names;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::units::{Seconds, is_default};

const PREFIX_BYTES_MAX: usize = 256;
const REDIRECT_BYTES_MAX: usize = 1024;
const NETWORKS_MAX: usize = 256;
const HOLD_MS_MAX: u64 = 600_000;

/// A host name and path prefix that the ingress serves from a port. Changing routes restarts no instance.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent settings")]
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
    /// Keeps each client on one instance.
    #[serde(default, skip_serializing_if = "is_default")]
    pub sticky: Option<Sticky>,
    /// Responds with 308 to this URL or `HOST[/PATH]`, followed by the request's path and query.
    #[serde(default, skip_serializing_if = "is_default")]
    pub redirect: Option<String>,
    /// The `max-age` of `Strict-Transport-Security`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub hsts: Option<Seconds>,
    /// Compresses text with gzip.
    #[serde(default, skip_serializing_if = "is_default")]
    pub compress: bool,
    /// The only addresses and networks that may use it. All by default.
    #[serde(default, skip_serializing_if = "is_default")]
    pub allow_from: Vec<String>,
    /// The addresses and networks that may not use it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub deny_from: Vec<String>,
    /// The name of a stored secret with lines of `USER:PASSWORD`, one of which clients must send.
    #[serde(default, skip_serializing_if = "is_default")]
    pub password: Option<String>,
    /// The time for an instance's response headers, instead of the ingress's.
    #[serde(default, skip_serializing_if = "is_default")]
    pub timeout: Option<Seconds>,
    /// Redirects to exactly `redirect`, without the request's path and query.
    #[serde(default, skip_serializing_if = "is_default")]
    pub redirect_exact: bool,
    /// How long requests wait once no instance accepts them. 50 seconds by default, and 0 fails them at once.
    #[serde(default, skip_serializing_if = "is_default")]
    pub hold: Option<Seconds>,
    /// The HTML of the ingress's own responses with the status 502, 503 or 504.
    #[serde(default, skip_serializing_if = "is_default")]
    pub error_page: Option<String>,
}

/// What keeps a client on one instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum Sticky {
    /// A cookie that the ingress sets.
    Cookie,
    /// The client's IP address.
    Address,
}

impl FromStr for Sticky {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "cookie" => Ok(Self::Cookie),
            "address" => Ok(Self::Address),
            _ => Err("expected cookie or address"),
        }
    }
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
    /// The default of `hold`. It covers the default withdrawal time and grace period, and ends before the 60 seconds
    /// after which most load balancers give up.
    pub const HOLD_MS: u64 = 50_000;
    /// The maximum size of `error_page`.
    pub const ERROR_PAGE_BYTES_MAX: usize = 32 << 10;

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
        for (field, all) in [("allowFrom", &self.allow_from), ("denyFrom", &self.deny_from)] {
            if all.len() > NETWORKS_MAX || Self::networks(all).len() < all.len() {
                return Err((
                    field,
                    "must be at most 256 addresses, or networks such as 10.0.0.0/8",
                ));
            }
        }
        if self.timeout.is_some_and(|it| it.ms == 0) {
            return Err(("timeout", "must be positive"));
        }
        if self.hold.is_some_and(|hold| hold.ms > HOLD_MS_MAX) {
            return Err(("hold", "must be at most 10 minutes"));
        }
        let sizes = 1..=Self::ERROR_PAGE_BYTES_MAX;
        if self.error_page.as_ref().is_some_and(|page| !sizes.contains(&page.len())) {
            return Err(("errorPage", "must have from 1 byte to 32 KiB"));
        }
        if self.redirect_exact && self.redirect.is_none() {
            return Err(("redirectExact", "requires a redirect"));
        }
        self.check_redirect().map_err(|cause| ("redirect", cause))
    }

    fn check_redirect(&self) -> Result<(), &'static str> {
        let Some(url) = &self.redirect else { return Ok(()) };
        let (scheme, place) = url.split_once("://").unwrap_or(("https", url));
        let (authority, path) = place.split_at(place.find('/').unwrap_or(place.len()));
        let host = match authority.split_once(':') {
            Some((host, port)) if url.contains("://") && port.parse::<u16>().is_ok() => host,
            _ => authority,
        };
        if url.len() > REDIRECT_BYTES_MAX
            || !matches!(scheme, "http" | "https")
            || host.starts_with('*')
            || names::check(host).is_err()
            || !path.bytes().all(|it| it.is_ascii_graphic())
            || !self.redirect_exact && path.contains(['?', '#'])
        {
            return Err(
                "must be HOST[/PATH] or an http or https URL, with a lowercase host, and no query unless the redirect is exact",
            );
        }
        let kept = if self.strip_prefix || self.redirect_exact { self.prefix() } else { "" };
        if authority == self.host && path.trim_end_matches('/') == kept {
            return Err("must not lead to the route itself");
        }
        let proxies = self.sticky.is_some() || self.compress || self.timeout.is_some();
        if proxies {
            Err("cannot be combined with sticky, compress or timeout")
        } else if self.hold.is_some() || self.error_page.is_some() {
            Err("cannot be combined with a hold time or an error page")
        } else {
            Ok(())
        }
    }

    /// Returns the authority and the path to which it redirects a path that it matches.
    pub(crate) fn redirected(&self, path: &str) -> Option<(&str, String)> {
        let url = self.redirect.as_deref()?.split(['?', '#']).next()?;
        let place = url.split_once("://").map_or(url, |(_, place)| place);
        let (authority, base) = place.split_at(place.find('/').unwrap_or(place.len()));
        let rest = match (self.redirect_exact, self.strip_prefix) {
            (true, _) => "",
            (false, true) => path.strip_prefix(self.prefix())?,
            (false, false) => path,
        };
        Some((authority, format!("{}{rest}", base.trim_end_matches('/'))))
    }

    /// Returns whether it has a password or an address list.
    pub fn is_guarded(&self) -> bool {
        self.password.is_some() || !self.allow_from.is_empty() || !self.deny_from.is_empty()
    }

    /// Reads the valid items of an address list.
    pub fn networks(all: &[String]) -> Vec<IpNet> {
        let single = |it: &str| it.parse::<IpAddr>().ok().map(IpNet::from);
        all.iter().filter_map(|it| it.parse::<IpNet>().ok().or_else(|| single(it))).collect()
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
