//! Definitions and results of health checks and general checks.

use std::net::IpAddr;
use std::time::Duration;

use task_checks::{Plan, Probe, Timing};

/// Maximum delay, interval or timeout, which keeps deadlines from overflowing.
pub const LONGEST: Duration = Duration::from_hours(8760);
/// The pauses between the probes of a port grow to this interval.
const PORT_TIMING: Timing = Timing { delay_ms: 0, interval_ms: 10_000, timeout_ms: 1000 };

/// Which of a task's checks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum CheckKind {
    /// `TaskInfo.check`: results are only reported.
    General,
    /// The health check with this index in the task's plan.
    Health(usize),
    /// The readiness check with this index in the task's plan.
    Readiness(usize),
    /// The port with this index in the task's plan.
    Port(usize),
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
    pub ip: TaskIp,
    /// Whether the result includes the HTTP response.
    pub reads_body: bool,
    pub delay: Duration,
    pub interval: Duration,
    pub timeout: Duration,
    /// The first pause between the further attempts of a health check that has never passed.
    pub start_interval: Option<Duration>,
    /// Selects Docker's timing, in which failures count from this many in a row.
    pub retries: Option<u32>,
    /// The grace period of a health check that has no result yet.
    pub start_period: Option<Duration>,
}

/// The IP address of a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TaskIp {
    Container(IpAddr),
    /// The task shares the agent's addresses.
    Agent(IpAddr),
}

impl Check {
    /// Returns all checks of a plan.
    pub fn all_of(plan: &Plan, ip: TaskIp) -> Vec<Self> {
        let time = |ms| Duration::from_millis(ms).min(LONGEST);
        let check = |kind, probe, Timing { delay_ms, interval_ms, timeout_ms }| {
            let [delay, interval, timeout] = [delay_ms, interval_ms, timeout_ms].map(time);
            let (reads_body, start_interval, retries, start_period) = (false, None, None, None);
            Self {
                kind,
                probe,
                ip,
                reads_body,
                delay,
                interval,
                timeout,
                start_interval,
                retries,
                start_period,
            }
        };
        let health = plan.health.iter().enumerate().map(|(index, own)| Self {
            start_interval: own.start_interval_ms.map(time),
            retries: own.retries,
            start_period: Some(time(own.grace_period_ms)),
            ..check(CheckKind::Health(index), own.probe.clone(), own.timing)
        });
        let readiness = plan.readiness.iter().enumerate().map(|(index, own)| Self {
            reads_body: own.preserves_response,
            ..check(CheckKind::Readiness(index), Probe::Http(own.request.clone()), own.timing)
        });
        let ports = plan.ports.iter().enumerate().map(|(index, own)| Self {
            start_interval: Some(Duration::ZERO),
            ..check(
                CheckKind::Port(index),
                Probe::Tcp { address: own.address.clone(), port: own.port },
                PORT_TIMING,
            )
        });
        let general = plan.general.as_deref().cloned();
        let general = general.map(|(probe, timing)| check(CheckKind::General, probe, timing));
        health.chain(readiness).chain(ports).chain(general).collect()
    }
}

/// Converts seconds to a duration. Negative values and NaN become zero.
pub fn seconds(seconds: f64) -> Duration {
    if seconds >= LONGEST.as_secs_f64() {
        return LONGEST;
    }
    Duration::try_from_secs_f64(seconds).unwrap_or_default()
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
