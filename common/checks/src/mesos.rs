//! Converts Mesos's `health_check` and `check` to a plan.

use protocol::v1::network_info::Protocol;
use protocol::v1::{self, check_info, health_check};

use crate::plan::{Address, HealthCheck, Http, Plan, Probe, Timing};

const NO_TYPE: &str = "the check lacks a type, or the field that its type requires";
const NO_PORT: &str = "the check's port is not between 1 and 65535";

impl Plan {
    /// Converts the checks of a task, or returns the reason why one is invalid.
    pub fn of_mesos(task: &v1::TaskInfo) -> Result<Self, &'static str> {
        Ok(Self {
            health: task.health_check.iter().map(health).collect::<Result<_, _>>()?,
            readiness: Vec::new(),
            ports: Vec::new(),
            general: task.check.as_ref().map(general).transpose()?.map(Box::new),
        })
    }
}

/// Converts a health check. A missing type is inferred from the other fields.
fn health(check: &v1::HealthCheck) -> Result<HealthCheck, &'static str> {
    use health_check::Type;
    let loopback = |protocol| match protocol {
        Protocol::IPv4 => Address::Loopback,
        Protocol::IPv6 => Address::LoopbackV6,
    };
    let kind = check.r#type.map(|_| check.r#type());
    let probe = match (kind, &check.command, &check.http, &check.tcp) {
        (Some(Type::Command) | None, Some(command), ..) => Probe::Command(command.clone().into()),
        (Some(Type::Http) | None, _, Some(http), _) => Probe::Http(Http {
            host: None,
            address: loopback(http.protocol()),
            port: port(http.port)?,
            uses_tls: http.scheme() == "https",
            path: http.path().to_owned(),
        }),
        (Some(Type::Tcp), .., Some(tcp)) => {
            Probe::Tcp { address: loopback(tcp.protocol()), port: port(tcp.port)? }
        }
        _ => return Err(NO_TYPE),
    };
    Ok(HealthCheck {
        probe,
        timing: timing([check.delay_seconds(), check.interval_seconds(), check.timeout_seconds()]),
        grace_period_ms: milliseconds(check.grace_period_seconds()),
        ignores_informational: false,
        start_interval_ms: None,
        retries: None,
    })
}

fn general(check: &v1::CheckInfo) -> Result<(Probe, Timing), &'static str> {
    use check_info::Type;
    let address = Address::Loopback;
    let probe = match (check.r#type(), &check.command, &check.http, &check.tcp) {
        (Type::Command, Some(own), ..) => Probe::Command(own.command.clone().into()),
        (Type::Http, _, Some(http), _) => {
            let (port, path) = (port(http.port)?, http.path().to_owned());
            Probe::Http(Http { address, port, uses_tls: false, path, host: None })
        }
        (Type::Tcp, .., Some(tcp)) => Probe::Tcp { address, port: port(tcp.port)? },
        _ => return Err(NO_TYPE),
    };
    Ok((probe, timing([check.delay_seconds(), check.interval_seconds(), check.timeout_seconds()])))
}

fn port(number: u32) -> Result<u16, &'static str> {
    u16::try_from(number).ok().filter(|port| *port > 0).ok_or(NO_PORT)
}

fn timing(seconds: [f64; 3]) -> Timing {
    let [delay_ms, interval_ms, timeout_ms] = seconds.map(milliseconds);
    Timing { delay_ms, interval_ms, timeout_ms }
}

/// Converts seconds. Negative values and NaN become 0, but no positive one does: a timeout of 0 is unlimited.
fn milliseconds(seconds: f64) -> u64 {
    ((seconds * 1000.0).round() as u64).max((seconds > 0.0).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn http(port: u32) -> v1::HealthCheck {
        let (scheme, protocol) = (Some("https".to_owned()), Some(Protocol::IPv6.into()));
        let http = health_check::HttpCheckInfo { port, scheme, protocol, ..Default::default() };
        v1::HealthCheck { http: Some(http), ..Default::default() }
    }

    #[test]
    fn a_health_check_keeps_its_target_and_the_defaults_of_mesos() {
        let check = health(&http(443)).expect("a check");
        let request = Http {
            address: Address::LoopbackV6,
            port: 443,
            uses_tls: true,
            path: String::new(),
            host: None,
        };
        let timing = Timing { delay_ms: 15_000, interval_ms: 10_000, timeout_ms: 20_000 };
        assert_eq!((check.probe, check.timing), (Probe::Http(request), timing));
        assert_eq!(check.grace_period_ms, 10_000);
    }

    #[test]
    fn incomplete_checks_are_rejected() {
        assert_eq!(general(&v1::CheckInfo::default()), Err(NO_TYPE));
        assert_eq!(health(&v1::HealthCheck::default()), Err(NO_TYPE));
        assert_eq!([0, 70_000].map(|port| health(&http(port)).err()), [Some(NO_PORT); 2]);
    }

    #[test]
    fn any_number_of_seconds_is_converted() {
        let converted = [1.1, 1e-6, 0.0, -1.0, f64::NAN, 1e18].map(milliseconds);
        assert_eq!(converted, [1100, 1, 0, 0, 0, u64::MAX]);
    }
}
