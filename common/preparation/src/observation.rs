//! What an agent observes of running instances: how they respond to requests, whether they change their data, and whether
//! they may stop.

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
    /// Runs a program with its arguments in the container.
    MayStop {
        command: Vec<String>,
        timeout_ms: u64,
    },
}

/// What an [`Inquiry`] and its [`Observation`] are about.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Subject {
    Route(String),
    Data,
    Stop,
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
    /// The command of [`Inquiry::MayStop`] has ended. It has no status if it was killed, or could not start.
    StopChecked { status: Option<u32>, description: String },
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
            Self::Data | Self::MayStop { .. } => None,
        }
    }

    /// Returns what it is about.
    pub fn subject(&self) -> Subject {
        match self {
            Self::Route(request) => Subject::Route(request.route.clone()),
            Self::Data => Subject::Data,
            Self::MayStop { .. } => Subject::Stop,
        }
    }
}

impl Observation {
    /// Returns the route that it is about.
    pub fn route(&self) -> Option<&str> {
        match self {
            Self::Response { route, .. } | Self::NoResponse { route, .. } => Some(route),
            Self::Data { .. } | Self::StopChecked { .. } => None,
        }
    }

    /// Returns what it is about.
    pub fn subject(&self) -> Subject {
        match self {
            Self::Response { route, .. } | Self::NoResponse { route, .. } => {
                Subject::Route(route.clone())
            }
            Self::Data { .. } => Subject::Data,
            Self::StopChecked { .. } => Subject::Stop,
        }
    }
}
