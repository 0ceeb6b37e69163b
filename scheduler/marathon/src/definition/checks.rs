//! Translates health and readiness checks, in both directions.

use scheduler_admission::json::Fields;
use scheduler_core::template::{
    Command, HealthCheck, PortReference, Probe, ReadinessCheck, Seconds, Vantage,
};
use serde_json::{Value, json};

/// Stands for the probe of the image, which Marathon lacks.
pub(super) const IMAGE_CHECK: &str = "true # HEALTHCHECK of the image";

/// The maximum delay of a check that Marathon would run itself. Marathon ignores `delaySeconds` for those.
const CLIENT_DELAY_MAX: Seconds = Seconds { ms: 5000 };

pub(super) fn health(check: &Value) -> HealthCheck {
    let (protocol, seconds) =
        (check["protocol"].text(), |name: &str| Seconds::of(check[name].number()));
    let is_client = matches!(protocol, "HTTP" | "HTTPS" | "TCP");
    let from = if is_client { Vantage::Client } else { Vantage::Container };
    let index = PortReference::Index(check["portIndex"].number() as usize);
    let port = check["port"].port().map_or(index, PortReference::Number);
    let (ipv6, command) = (check["ipProtocol"] == "IPv6", &check["command"]);
    let probe = match protocol.trim_start_matches("MESOS_") {
        "COMMAND" => Probe::Command(
            command["value"]
                .owned()
                .map_or_else(|| Command::of_argv(command["argv"].texts()), Command::Shell),
        ),
        "TCP" => Probe::Tcp { port, ipv6, from },
        scheme => Probe::Http {
            port,
            path: check["path"].text().into(),
            host: None,
            tls: scheme == "HTTPS",
            ipv6,
            from,
        },
    };
    let (delay, interval) = (seconds("delaySeconds"), seconds("intervalSeconds"));
    let limit = check["maxConsecutiveFailures"].number() as u32;
    HealthCheck {
        probe,
        delay: if is_client { delay.min(interval).min(CLIENT_DELAY_MAX) } else { delay },
        interval,
        timeout: seconds("timeoutSeconds"),
        grace_period: seconds("gracePeriodSeconds"),
        // Marathon compares the limit with the failures before the current one, and Mesos with all of them.
        max_failures: limit.saturating_add(u32::from(is_client && limit > 0)),
        // Marathon ignores the field for HTTPS.
        ignores_informational: protocol == "HTTP" && check["ignoreHttp1xx"].flag(),
        start_interval: None,
        retries: None,
    }
}

pub(super) fn readiness(check: &Value) -> ReadinessCheck {
    ReadinessCheck {
        name: check["name"].text().into(),
        port: check["portName"].text().into(),
        path: check["path"].text().into(),
        interval: Seconds::of(check["intervalSeconds"].number()),
        timeout: Seconds::of(check["timeoutSeconds"].number()),
        statuses: check["httpStatusCodesForReady"]
            .items()
            .iter()
            .filter_map(Fields::port)
            .collect(),
        tls: check["protocol"] == "HTTPS",
        preserves_response: check["preserveLastResponse"].flag(),
    }
}

/// Rounds up, because Marathon's field is an integer.
pub(super) fn whole(seconds: Seconds) -> u64 {
    seconds.ms.div_ceil(1000)
}

/// Describes a health check as an app has it.
pub(super) fn describe_health(check: &HealthCheck) -> Value {
    let HealthCheck {
        probe,
        delay,
        interval,
        timeout,
        grace_period,
        max_failures,
        ignores_informational,
        start_interval: _,
        retries: _,
    } = check;
    let mut described = json!({
        "delaySeconds": whole(*delay),
        "intervalSeconds": whole(*interval),
        "timeoutSeconds": whole(*timeout),
        "gracePeriodSeconds": whole(*grace_period),
        "maxConsecutiveFailures": max_failures,
    });
    let (scheme, port, ipv6, from) = match probe {
        Probe::Command(command) => {
            described.set("protocol", "COMMAND");
            described.set("command", json!({"value": super::describe::words(command).join(" ")}));
            return described;
        }
        Probe::Image { .. } => {
            described.set("protocol", "COMMAND");
            described.set("command", json!({"value": IMAGE_CHECK}));
            return described;
        }
        Probe::Tcp { port, ipv6, from } => ("TCP", port, ipv6, from),
        Probe::Http { port, path, host: _, tls, ipv6, from } => {
            described.set("path", path.as_str());
            (if *tls { "HTTPS" } else { "HTTP" }, port, ipv6, from)
        }
    };
    let prefix = if *from == Vantage::Container { "MESOS_" } else { "" };
    described.set("protocol", format!("{prefix}{scheme}"));
    described.set("ipProtocol", ipv6.then_some("IPv6"));
    described.set("ignoreHttp1xx", ignores_informational.then_some(true));
    if *from == Vantage::Client && *max_failures > 1 {
        described.set("maxConsecutiveFailures", max_failures - 1);
    }
    match *port {
        PortReference::Index(index) => described.set("portIndex", index),
        PortReference::Number(number) => described.set("port", number),
    }
    described
}

pub(super) fn describe_readiness(check: &ReadinessCheck) -> Value {
    let ReadinessCheck { name, port, path, interval, timeout, statuses, tls, preserves_response } =
        check;
    json!({
        "name": name,
        "protocol": if *tls { "HTTPS" } else { "HTTP" },
        "preserveLastResponse": preserves_response,
        "portName": port,
        "path": path,
        "intervalSeconds": whole(*interval),
        "timeoutSeconds": whole(*timeout),
        "httpStatusCodesForReady": statuses,
    })
}
