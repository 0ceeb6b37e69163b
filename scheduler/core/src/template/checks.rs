//! Health and readiness checks. The agent runs all of them.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::container::Command;
use super::units::{Seconds, is_default};

/// A check that withdraws and replaces an instance while it fails.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct HealthCheck {
    pub probe: Probe,
    /// The time before the first check.
    #[serde(default)]
    pub delay: Seconds,
    pub interval: Seconds,
    pub timeout: Seconds,
    /// Failures are ignored for this long, or until the first success.
    pub grace_period: Seconds,
    /// The number of consecutive failures after which the instance is replaced, where 0 is never.
    pub max_failures: u32,
    /// Whether an HTTP status from 100 to 199 is neither a success nor a failure.
    #[serde(default, skip_serializing_if = "is_default")]
    pub ignores_informational: bool,
    /// Until the first success, the check also runs after this time, which then grows. Those failures do not count.
    #[serde(default, skip_serializing_if = "is_default")]
    pub start_interval: Option<Seconds>,
    /// Selects Docker's timing, in which failures count from this many in a row; 0 is the image's number, or 3. The
    /// first check then follows one interval, and the start interval is constant and applies only during the grace period.
    #[serde(default, skip_serializing_if = "is_default")]
    pub retries: Option<u32>,
}

impl HealthCheck {
    /// Returns a check every two seconds, which replaces an instance after three failures.
    pub fn frequent(probe: Probe) -> Self {
        Self {
            probe,
            delay: Seconds::default(),
            interval: Seconds::of(2.0),
            timeout: Seconds::of(5.0),
            grace_period: Seconds::of(300.0),
            max_failures: 3,
            ignores_informational: false,
            start_interval: None,
            retries: None,
        }
    }

    /// Returns whether it has Docker's timing.
    pub fn is_docker(&self) -> bool {
        self.retries.is_some()
    }

    /// Returns whether it is a request with a `Host` header of its own.
    pub fn names_host(&self) -> bool {
        matches!(self.probe, Probe::Http { host: Some(_), .. })
    }
}

/// What a health check tests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub enum Probe {
    /// The command exits with 0.
    Command(Command),
    /// A GET has a status from 200 to 399.
    Http {
        port: PortReference,
        path: String,
        /// The `Host` header. With it, no redirect is followed.
        #[serde(default, skip_serializing_if = "is_default")]
        host: Option<String>,
        #[serde(default, skip_serializing_if = "is_default")]
        tls: bool,
        #[serde(default, skip_serializing_if = "is_default")]
        ipv6: bool,
        #[serde(default, skip_serializing_if = "is_default")]
        from: Vantage,
    },
    /// A connection is accepted.
    Tcp {
        port: PortReference,
        #[serde(default, skip_serializing_if = "is_default")]
        ipv6: bool,
        #[serde(default, skip_serializing_if = "is_default")]
        from: Vantage,
    },
    /// The image's `HEALTHCHECK` succeeds, or the image has none. The check's interval and timeout are the image's if
    /// they are 0.
    Image {
        /// The number of consecutive failures that count as one; by default the image's.
        #[serde(default, skip_serializing_if = "is_default")]
        retries: Option<u32>,
    },
}

/// The port that a check connects to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum PortReference {
    /// The position among the ports of all containers.
    Index(usize),
    Number(u16),
}

/// The side from which a check sees the task.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum Vantage {
    /// At its loopback address, following redirects, as Mesos's checks do.
    #[default]
    Container,
    /// At the address that clients reach, without following redirects. A port number is a host port.
    Client,
}

/// An HTTP request that must succeed once before an instance receives traffic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ReadinessCheck {
    pub name: String,
    /// The name of a port.
    pub port: String,
    pub path: String,
    pub interval: Seconds,
    pub timeout: Seconds,
    /// The status codes that mean ready.
    pub statuses: Vec<u16>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub tls: bool,
    /// Whether the result includes the last response.
    #[serde(default, skip_serializing_if = "is_default")]
    pub preserves_response: bool,
}
