//! Renders a health check and a readiness check as Mesos's checks, for agents that run no check plan.

use protocol::v1::{self, check_info, health_check};
use scheduler_core::template::{
    Command, HealthCheck, PortReference, Probe, ReadinessCheck, Seconds, Vantage,
};

use crate::container::invocation;
use crate::ports::BoundPort;

pub(crate) fn health(check: &HealthCheck, ports: &[BoundPort<'_>]) -> v1::HealthCheck {
    // The scheduler counts the failures, so that it can start the replacement before the kill.
    let HealthCheck {
        probe,
        delay,
        interval,
        timeout,
        grace_period,
        max_failures: _,
        ignores_informational: _,
        start_interval: _,
        retries: _,
    } = check;
    let mut rendered = v1::HealthCheck {
        delay_seconds: Some((*delay).into()),
        interval_seconds: Some((*interval).into()),
        timeout_seconds: Some((*timeout).into()),
        grace_period_seconds: Some((*grace_period).into()),
        consecutive_failures: Some(u32::MAX),
        ..v1::HealthCheck::default()
    };
    let family = |is_ipv6: bool| is_ipv6.then_some(v1::network_info::Protocol::IPv6 as i32);
    match probe {
        Probe::Command(command) => {
            rendered.set_type(health_check::Type::Command);
            rendered.command = Some(invocation(command, false));
        }
        // Only a plan can express it.
        Probe::Image { .. } => {
            rendered.set_type(health_check::Type::Command);
            rendered.command = Some(invocation(&Command::Shell("true".into()), false));
        }
        Probe::Tcp { port, ipv6, from } => {
            rendered.set_type(health_check::Type::Tcp);
            let port = number(*port, *from, ports).into();
            rendered.tcp = Some(health_check::TcpCheckInfo { port, protocol: family(*ipv6) });
        }
        Probe::Http { port, path, host: _, tls, ipv6, from } => {
            rendered.set_type(health_check::Type::Http);
            rendered.http = Some(health_check::HttpCheckInfo {
                port: number(*port, *from, ports).into(),
                protocol: family(*ipv6),
                scheme: Some(if *tls { "https" } else { "http" }.into()),
                path: Some(path.clone()),
                statuses: Vec::new(),
            });
        }
    }
    rendered
}

/// Returns the port inside the container's network, where the check runs.
pub(crate) fn number(port: PortReference, from: Vantage, ports: &[BoundPort<'_>]) -> u16 {
    match port {
        PortReference::Index(index) => ports.get(index).map_or(0, |it| it.container),
        PortReference::Number(number) => {
            let mapped = ports.iter().find(|it| from == Vantage::Client && it.host == Some(number));
            mapped.map_or(number, |it| it.container)
        }
    }
}

/// Returns the port inside the container's network that has this name.
pub(crate) fn named(name: &str, ports: &[BoundPort<'_>]) -> u16 {
    let port = ports.iter().find(|it| it.declared.name.as_deref() == Some(name));
    port.map_or(0, |it| it.container)
}

/// Returns the time before the first attempt of a readiness check.
pub(crate) fn readiness_delay(interval: Seconds) -> Seconds {
    interval.min(Seconds { ms: 1000 })
}

pub(crate) fn readiness(check: &ReadinessCheck, ports: &[BoundPort<'_>]) -> v1::CheckInfo {
    // The scheduler compares the status code.
    let ReadinessCheck {
        name: _,
        port,
        path,
        interval,
        timeout,
        statuses: _,
        tls,
        preserves_response: _,
    } = check;
    let port = named(port, ports).into();
    // A general check cannot use TLS.
    let kind = if *tls { check_info::Type::Tcp } else { check_info::Type::Http };
    v1::CheckInfo {
        r#type: Some(kind as i32),
        http: (!tls).then(|| check_info::Http { port, path: Some(path.clone()) }),
        tcp: tls.then_some(check_info::Tcp { port }),
        delay_seconds: Some(readiness_delay(*interval).into()),
        interval_seconds: Some((*interval).into()),
        timeout_seconds: Some((*timeout).into()),
        ..v1::CheckInfo::default()
    }
}
