//! What an agent observes of the instances of an update: how they respond to requests, and whether they change their data.

use serde::{Deserialize, Serialize};

/// A GET request as the ingress would forward it for the root of a route.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RouteRequest {
    /// Identifies it in the [`Observation`].
    pub route: String,
    /// The name of one of the task's probed ports.
    pub port: String,
    pub host: String,
    /// The route's prefix, without a trailing slash.
    pub prefix: String,
    pub strips_prefix: bool,
    pub is_h2c: bool,
    pub timeout_ms: u64,
}

/// What the scheduler asks about a running task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Inquiry {
    Route(RouteRequest),
    Data,
}

/// The result of an [`Inquiry`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Observation {
    /// The task has responded to the request for a route.
    Response { route: String, status: u16 },
    /// The connection has failed, or the time is up.
    NoResponse { route: String, cause: String },
    /// Whether nothing in its writable mounts has changed since its start. It is false if that is unknown.
    Data { is_unchanged: bool },
}

/// The requests of visitors that an agent's proxies have forwarded to one instance since the previous count.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Visits {
    pub service: String,
    pub instance: String,
    pub requests: u64,
    /// The responses with a 5xx status among them.
    pub errors: u64,
}

impl Inquiry {
    /// Returns the route that it is about.
    pub fn route(&self) -> Option<&str> {
        match self {
            Self::Route(request) => Some(&request.route),
            Self::Data => None,
        }
    }
}

impl Observation {
    /// Returns the route that it is about.
    pub fn route(&self) -> Option<&str> {
        match self {
            Self::Response { route, .. } | Self::NoResponse { route, .. } => Some(route),
            Self::Data { .. } => None,
        }
    }
}
