//! Renders health and readiness checks. The agent runs all of them.

use protocol::v1::{self, check_info, health_check};
use serde_json::Value;

use super::BoundPort;
use crate::json::Fields;

/// The maximum delay of a check that Marathon would run itself. Marathon ignores `delaySeconds` for those.
const SCHEDULER_CHECK_DELAY_SECONDS: f64 = 5.0;

pub(super) fn health(check: &Value, ports: &[BoundPort<'_>]) -> v1::HealthCheck {
    let protocol = check["protocol"].text();
    let (interval, delay) = (check["intervalSeconds"].number(), check["delaySeconds"].number());
    let is_scheduler_check = matches!(protocol, "HTTP" | "HTTPS" | "TCP");
    let mut rendered = v1::HealthCheck {
        delay_seconds: Some(if is_scheduler_check {
            delay.min(interval).min(SCHEDULER_CHECK_DELAY_SECONDS)
        } else {
            delay
        }),
        interval_seconds: Some(interval),
        timeout_seconds: check["timeoutSeconds"].as_f64(),
        grace_period_seconds: check["gracePeriodSeconds"].as_f64(),
        // The scheduler counts the failures, so that it can start the replacement before the kill.
        consecutive_failures: Some(u32::MAX),
        ..v1::HealthCheck::default()
    };
    let port = match check["port"].port() {
        // The check runs inside the container's network.
        Some(port) => ports
            .iter()
            .find(|it| is_scheduler_check && it.host == Some(port))
            .map_or(port, |it| it.container),
        None => ports.get(check["portIndex"].number() as usize).map_or(0, |it| it.container),
    };
    let family = (check["ipProtocol"] == "IPv6").then_some(v1::network_info::Protocol::IPv6 as i32);
    match protocol.trim_start_matches("MESOS_") {
        "COMMAND" => {
            rendered.set_type(health_check::Type::Command);
            rendered.command = Some(super::command::invocation(
                &check["command"]["value"],
                &check["command"]["argv"],
            ));
        }
        "TCP" => {
            rendered.set_type(health_check::Type::Tcp);
            rendered.tcp = Some(health_check::TcpCheckInfo { port: port.into(), protocol: family });
        }
        scheme => {
            rendered.set_type(health_check::Type::Http);
            rendered.http = Some(health_check::HttpCheckInfo {
                port: port.into(),
                protocol: family,
                scheme: Some(scheme.to_ascii_lowercase()),
                path: check["path"].as_str().map(str::to_owned),
                statuses: Vec::new(),
            });
        }
    }
    rendered
}

pub(super) fn readiness(check: &Value, ports: &[BoundPort<'_>]) -> v1::CheckInfo {
    let port = ports.iter().find(|it| it.endpoint.name.as_deref() == check["portName"].as_str());
    let (port, path) =
        (port.map_or(0, |it| it.container.into()), check["path"].as_str().map(str::to_owned));
    let interval = check["intervalSeconds"].number();
    v1::CheckInfo {
        r#type: Some(check_info::Type::Http as i32),
        http: Some(check_info::Http { port, path }),
        delay_seconds: Some(interval.min(1.0)),
        interval_seconds: Some(interval),
        timeout_seconds: check["timeoutSeconds"].as_f64(),
        ..v1::CheckInfo::default()
    }
}
