//! Definitions and results of health checks and general checks.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use protocol::v1::network_info::Protocol;
use protocol::v1::{self, CheckInfo, CommandInfo, HealthCheck, check_info, health_check};

/// Maximum delay, interval or timeout, which keeps deadlines from overflowing.
pub const LONGEST: Duration = Duration::from_secs(365 * 86_400);

/// Which of a task's checks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum CheckKind {
    /// `TaskInfo.health_check`: enough failures kill the task.
    Health,
    /// `TaskInfo.check`: results are only reported.
    General,
    /// The health check with this index in the task's plan.
    PlannedHealth(usize),
    /// The readiness check with this index in the task's plan.
    Readiness(usize),
}

/// What an attempt yields besides its [`CheckResult`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CheckDetails {
    /// For the status update of a failure.
    pub description: String,
    /// The HTTP response, if the probe reads it.
    pub response: Option<task_checks::Response>,
}

/// The result of one attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CheckResult {
    /// A command's exit code.
    Exit(i32),
    /// The status of an HTTP response.
    Status(u16),
    /// Whether the TCP connection succeeded.
    Connected(bool),
    /// The attempt itself failed or timed out.
    Nothing,
}

impl CheckResult {
    /// Returns whether a health check passes with this result.
    pub fn is_healthy(self) -> bool {
        match self {
            Self::Exit(code) => code == 0,
            Self::Status(status) => (200..400).contains(&status),
            Self::Connected(is_connected) => is_connected,
            Self::Nothing => false,
        }
    }
}

/// A check of a task.
#[derive(Debug, Clone)]
pub struct Check {
    pub kind: CheckKind,
    pub probe: Probe,
    pub delay: Duration,
    pub interval: Duration,
    pub timeout: Duration,
    /// The first pause between the further attempts of a health check that has never passed.
    pub start_interval: Option<Duration>,
}

impl Check {
    /// Returns the checks of a task, or the reason why one is invalid.
    pub fn all_of(task: &v1::TaskInfo) -> Result<Vec<Self>, &'static str> {
        let mut checks = Vec::new();
        if let Some(health) = &task.health_check {
            checks.push(Self {
                kind: CheckKind::Health,
                probe: Probe::of_health_check(health)?,
                delay: seconds(health.delay_seconds()),
                interval: seconds(health.interval_seconds()),
                timeout: seconds(health.timeout_seconds()),
                start_interval: None,
            });
        }
        if let Some(check) = &task.check {
            checks.push(Self {
                kind: CheckKind::General,
                probe: Probe::of_check(check)?,
                delay: seconds(check.delay_seconds()),
                interval: seconds(check.interval_seconds()),
                timeout: seconds(check.timeout_seconds()),
                start_interval: None,
            });
        }
        Ok(checks)
    }
}

/// Converts seconds to a duration. Negative values and NaN become zero.
pub fn seconds(seconds: f64) -> Duration {
    if seconds >= LONGEST.as_secs_f64() {
        return LONGEST;
    }
    Duration::try_from_secs_f64(seconds).unwrap_or_default()
}

/// The target of a check.
#[derive(Debug, Clone)]
pub enum Probe {
    Command(Box<CommandInfo>),
    /// A GET.
    Http {
        /// `http` or `https`.
        scheme: &'static str,
        address: SocketAddr,
        path: String,
    },
    Tcp(SocketAddr),
    /// A GET at the task's address, which follows no redirect.
    TaskHttp(TaskRequest),
    /// A connection to the task's address.
    TaskTcp(TaskAddress),
    /// The image's `HEALTHCHECK`.
    Image {
        retries: Option<u32>,
    },
}

/// The address at which a task serves its clients.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TaskAddress {
    pub socket: SocketAddr,
    /// A name whose addresses are tried if `socket` does not accept.
    pub hostname: Option<String>,
}

/// A GET at a task's address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TaskRequest {
    pub address: TaskAddress,
    /// `http` or `https`.
    pub scheme: &'static str,
    /// The value of the `Host` header.
    pub authority: String,
    pub path: String,
    pub reads_body: bool,
}

impl Probe {
    /// Builds the probe of a health check. A missing type is inferred from the other fields.
    pub fn of_health_check(check: &HealthCheck) -> Result<Self, ValidationError> {
        let inferred = if check.command.is_some() {
            health_check::Type::Command
        } else {
            health_check::Type::Http
        };
        let kind = if check.r#type.is_some() { check.r#type() } else { inferred };
        match (kind, &check.command, &check.http, &check.tcp) {
            (health_check::Type::Command, Some(command), ..) => {
                Ok(Self::Command(Box::new(command.clone())))
            }
            (health_check::Type::Http, _, Some(http), _) => {
                let scheme = if http.scheme() == "https" { "https" } else { "http" };
                Ok(Self::http(scheme, own_address(http.protocol(), http.port)?, http.path()))
            }
            (health_check::Type::Tcp, .., Some(tcp)) => {
                own_address(tcp.protocol(), tcp.port).map(Self::Tcp)
            }
            _ => Err(NO_TYPE),
        }
    }

    pub fn of_check(check: &CheckInfo) -> Result<Self, ValidationError> {
        match (check.r#type(), &check.command, &check.http, &check.tcp) {
            (check_info::Type::Command, Some(command), ..) => {
                Ok(Self::Command(Box::new(command.command.clone())))
            }
            (check_info::Type::Http, _, Some(http), _) => {
                Ok(Self::http("http", own_address(Protocol::IPv4, http.port)?, http.path()))
            }
            (check_info::Type::Tcp, .., Some(tcp)) => {
                own_address(Protocol::IPv4, tcp.port).map(Self::Tcp)
            }
            _ => Err(NO_TYPE),
        }
    }

    pub fn http(scheme: &'static str, address: SocketAddr, path: &str) -> Self {
        let path = if path.is_empty() { "/" } else { path };
        Self::Http { scheme, address, path: path.to_owned() }
    }
}

type ValidationError = &'static str;

const NO_TYPE: ValidationError = "the check lacks a type, or the field that its type requires";

pub const NO_PORT: ValidationError = "the check's port is not between 1 and 65535";

/// Returns the loopback address, on which a server in the container is always reachable.
fn own_address(protocol: Protocol, port: u32) -> Result<SocketAddr, ValidationError> {
    let port = u16::try_from(port).ok().filter(|port| *port > 0).ok_or(NO_PORT)?;
    let ip: IpAddr = match protocol {
        Protocol::IPv4 => Ipv4Addr::LOCALHOST.into(),
        Protocol::IPv6 => Ipv6Addr::LOCALHOST.into(),
    };
    Ok((ip, port).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_number_of_seconds_is_clamped() {
        for (number, expected) in [
            (1.5, Duration::from_millis(1500)),
            (0.0, Duration::ZERO),
            (-1.0, Duration::ZERO),
            (f64::NAN, Duration::ZERO),
            (1e18, LONGEST),
        ] {
            assert_eq!(seconds(number), expected, "{number}");
        }
    }

    #[test]
    fn health_criteria_match_mesos() {
        for (found, expected) in [
            (CheckResult::Exit(0), true),
            (CheckResult::Exit(1), false),
            (CheckResult::Status(302), true),
            (CheckResult::Status(404), false),
            (CheckResult::Connected(true), true),
            (CheckResult::Connected(false), false),
            (CheckResult::Nothing, false),
        ] {
            assert_eq!(found.is_healthy(), expected, "{found:?}");
        }
    }
}
