//! Renders all checks of a container as a plan, if Mesos's checks cannot express them.

use scheduler_core::template::{
    Command, Container, Entrance, HealthCheck, Network, Probe, ReadinessCheck, Vantage,
};
use task_checks::{Address, Http, Plan, Timing};

use crate::checks::{named, number, readiness_delay};
use crate::container::Shared;

/// Returns the plan of a container on the agent `hostname`, or `None` if `TaskInfo.health_check` suffices.
pub(crate) fn plan(shared: &Shared<'_>, of: &Container, hostname: &str) -> Option<Plan> {
    let is_planned = |check: &HealthCheck| match check.probe {
        Probe::Http { from, .. } | Probe::Tcp { from, .. } => {
            from == Vantage::Client || check.ignores_informational || check.names_host()
        }
        Probe::Command(_) => false,
        Probe::Image { .. } => true,
    };
    let (checks, target) = (&of.health_checks, Target { shared, hostname });
    let probed = shared.template.probed_ports();
    let is_needed = checks.len() > 1
        || !probed.is_empty()
        || checks.iter().any(|it| is_planned(it) || it.start_interval.is_some() || it.is_docker())
        || !of.readiness_checks.is_empty();
    is_needed.then(|| Plan {
        health: checks.iter().map(|it| target.health(it)).collect(),
        readiness: of.readiness_checks.iter().map(|it| target.readiness(it)).collect(),
        ports: probed.into_iter().map(|entrance| target.port(entrance)).collect(),
        general: None,
    })
}

/// The instance that is checked.
struct Target<'a> {
    shared: &'a Shared<'a>,
    hostname: &'a str,
}

impl Target<'_> {
    fn health(&self, check: &HealthCheck) -> task_checks::HealthCheck {
        // The scheduler counts the failures.
        let HealthCheck {
            probe,
            delay,
            interval,
            timeout,
            grace_period,
            max_failures: _,
            ignores_informational,
            start_interval,
            retries,
        } = check;
        let locate = |port, ipv6: bool, from| {
            let port = number(port, from, &self.shared.ports);
            let address = match from {
                _ if ipv6 => Address::LoopbackV6,
                Vantage::Container => Address::Loopback,
                Vantage::Client => self.task_address(port),
            };
            (address, port)
        };
        let probe = match probe {
            Probe::Command(Command::Shell(text)) => task_checks::Probe::Shell(text.clone()),
            // Admission rejects a separate name for the program, and an entrypoint.
            Probe::Command(Command::Exec { program, arguments, argv0: _ }) => {
                task_checks::Probe::Exec([program].into_iter().chain(arguments).cloned().collect())
            }
            Probe::Command(Command::Entrypoint(words)) => task_checks::Probe::Exec(words.clone()),
            Probe::Image { retries } => task_checks::Probe::Image { retries: *retries },
            Probe::Http { port, path, host, tls, ipv6, from } => {
                let (address, port) = locate(*port, *ipv6, *from);
                task_checks::Probe::Http(Http {
                    address,
                    port,
                    uses_tls: *tls,
                    path: path.clone(),
                    host: host.clone(),
                })
            }
            Probe::Tcp { port, ipv6, from } => {
                let (address, port) = locate(*port, *ipv6, *from);
                task_checks::Probe::Tcp { address, port }
            }
        };
        task_checks::HealthCheck {
            probe,
            timing: Timing { delay_ms: delay.ms, interval_ms: interval.ms, timeout_ms: timeout.ms },
            grace_period_ms: grace_period.ms,
            ignores_informational: *ignores_informational,
            start_interval_ms: start_interval.map(|it| it.ms),
            retries: *retries,
        }
    }

    fn port(&self, entrance: Entrance) -> task_checks::PortCheck {
        let port = number(entrance.reference, Vantage::Container, &self.shared.ports);
        task_checks::PortCheck { name: entrance.port, address: self.task_address(port), port }
    }

    fn readiness(&self, check: &ReadinessCheck) -> task_checks::ReadinessCheck {
        let ReadinessCheck {
            name: _,
            port,
            path,
            interval,
            timeout,
            statuses,
            tls,
            preserves_response,
        } = check;
        let (port, delay) = (named(port, &self.shared.ports), readiness_delay(*interval));
        let address = self.task_address(port);
        task_checks::ReadinessCheck {
            request: Http { address, port, uses_tls: *tls, path: path.clone(), host: None },
            timing: Timing { delay_ms: delay.ms, interval_ms: interval.ms, timeout_ms: timeout.ms },
            ready_statuses: statuses.clone(),
            preserves_response: *preserves_response,
        }
    }

    /// Returns the address at which clients reach a port that the task listens on.
    fn task_address(&self, port: u16) -> Address {
        let host_port = match self.shared.template.network {
            Network::Host => Some(port),
            Network::Bridge { .. } => {
                self.shared.ports.iter().find(|it| it.container == port).and_then(|it| it.host)
            }
            Network::Named(_) | Network::Cluster(_) => None,
        };
        Address::Task { hostname: self.hostname.to_owned(), host_port }
    }
}
