//! The checks of one task.

use protocol::v1::CommandInfo;
use serde::{Deserialize, Serialize};

/// The maximum number of health checks of a task, and of its readiness checks.
pub const CHECKS_MAX: usize = 8;
/// The maximum number of its probed ports.
const PORTS_MAX: usize = 64;

/// All checks of a task.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Plan {
    /// The task is healthy while all of them pass.
    pub health: Vec<HealthCheck>,
    /// Each runs until it first passes.
    pub readiness: Vec<ReadinessCheck>,
    /// Each runs until it first passes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ports: Vec<PortCheck>,
    /// Mesos's `check`, whose results are only reported.
    #[serde(skip)]
    pub general: Option<Box<(Probe, Timing)>>,
}

/// A check that runs as long as its task.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct HealthCheck {
    pub probe: Probe,
    pub timing: Timing,
    /// Failures before the first success do not count for this long after the task's start.
    pub grace_period_ms: u64,
    /// Whether an HTTP status from 100 to 199 is neither a success nor a failure.
    #[serde(default)]
    pub ignores_informational: bool,
    /// The first pause between the further attempts before the first success, whose failures do not count.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start_interval_ms: Option<u64>,
    /// Selects Docker's timing, in which failures count from this many in a row.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retries: Option<u32>,
}

/// A request that must succeed once before the task receives traffic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadinessCheck {
    pub request: Http,
    pub timing: Timing,
    pub ready_statuses: Vec<u16>,
    /// Whether the result includes the response.
    #[serde(default)]
    pub preserves_response: bool,
}

/// A TCP port at which the task is expected to accept a connection.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PortCheck {
    /// Its key in the report.
    pub name: String,
    pub address: Address,
    pub port: u16,
}

/// When a check runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timing {
    pub delay_ms: u64,
    pub interval_ms: u64,
    /// 0 is unlimited.
    pub timeout_ms: u64,
}

/// What one attempt does.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Probe {
    /// Runs a shell command in the container.
    Shell(String),
    /// Runs a program in the container. The first argument names it.
    Exec(Vec<String>),
    /// Runs the command of a Mesos check. It has no encoding, so a plan in a message cannot refer to secrets.
    #[serde(skip)]
    Command(Box<CommandInfo>),
    Http(Http),
    /// Opens a connection.
    Tcp {
        address: Address,
        port: u16,
    },
    /// Runs the image's `HEALTHCHECK`, and passes at once without one. A timing of 0 stands for the image's.
    Image {
        /// Replaces the image's number of consecutive failures that count as one.
        retries: Option<u32>,
    },
}

/// A GET request. Certificates are not verified.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Http {
    pub address: Address,
    /// The port that the task listens on.
    pub port: u16,
    pub uses_tls: bool,
    pub path: String,
    /// Replaces the `Host` header. No redirect is then followed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
}

/// Where a check connects to, from within the container's network.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Address {
    /// 127.0.0.1. As in Mesos, redirects are followed.
    Loopback,
    /// Like `Loopback`, at `::1`.
    LoopbackV6,
    /// The address that clients reach: the container's own, or else the agent's. As in Marathon, no redirect is
    /// followed.
    Task {
        /// The agent's host name.
        hostname: String,
        /// The port at which clients reach the task through that name, if they do. Both form the `Host` header.
        host_port: Option<u16>,
    },
}

impl Plan {
    /// Returns whether the number of its checks of each kind is allowed.
    pub fn is_within_limits(&self) -> bool {
        self.health.len().max(self.readiness.len()) <= CHECKS_MAX && self.ports.len() <= PORTS_MAX
    }
}
