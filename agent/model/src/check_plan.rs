//! Turns the check plan of a task into runnable checks.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use protocol::v1::CommandInfo;
use task_checks::{Address, Http, Plan, Timing};

use crate::check::{Check, CheckKind, LONGEST, Probe, TaskAddress, TaskRequest};

/// The IP address of a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TaskIp {
    Container(IpAddr),
    /// The task shares the agent's addresses.
    Agent(IpAddr),
}

/// Returns all checks of a plan.
pub fn checks_of(plan: &Plan, ip: TaskIp) -> Vec<Check> {
    let health = plan.health.iter().enumerate().map(|(index, it)| {
        let start_interval = it.start_interval_ms.map(|it| Duration::from_millis(it).min(LONGEST));
        Check {
            start_interval,
            ..check(CheckKind::PlannedHealth(index), probe(&it.probe, ip), it.timing)
        }
    });
    let readiness = plan.readiness.iter().enumerate().map(|(index, it)| {
        check(CheckKind::Readiness(index), http(&it.request, ip, it.preserves_response), it.timing)
    });
    health.chain(readiness).collect()
}

fn check(kind: CheckKind, probe: Probe, timing: Timing) -> Check {
    let [delay, interval, timeout] = [timing.delay_ms, timing.interval_ms, timing.timeout_ms]
        .map(|it| Duration::from_millis(it).min(LONGEST));
    Check { kind, probe, delay, interval, timeout, start_interval: None }
}

fn probe(probe: &task_checks::Probe, ip: TaskIp) -> Probe {
    let command = |shell, value: Option<&String>, arguments: &[String]| {
        let (value, arguments) = (value.cloned(), arguments.to_vec());
        let shell = Some(shell);
        Probe::Command(Box::new(CommandInfo { shell, value, arguments, ..CommandInfo::default() }))
    };
    match probe {
        task_checks::Probe::Shell(line) => command(true, Some(line), &[]),
        task_checks::Probe::Exec(words) => command(false, words.first(), words),
        task_checks::Probe::Image { retries } => Probe::Image { retries: *retries },
        task_checks::Probe::Http(request) => http(request, ip, false),
        task_checks::Probe::Tcp { address, port } => Probe::TaskTcp(locate(address, *port, ip)),
    }
}

fn http(request: &Http, ip: TaskIp, reads_body: bool) -> Probe {
    let scheme = if request.uses_tls { "https" } else { "http" };
    let address = locate(&request.address, request.port, ip);
    let path = format!("/{}", request.path.strip_prefix('/').unwrap_or(&request.path));
    let authority = match &request.address {
        Address::Task { hostname, host_port: Some(port) } => {
            protocol::address::join(hostname, *port)
        }
        Address::Loopback | Address::LoopbackV6 if !reads_body => {
            return Probe::http(scheme, address.socket, &path);
        }
        _ => address.socket.to_string(),
    };
    Probe::TaskHttp(TaskRequest { address, scheme, authority, path, reads_body })
}

fn locate(address: &Address, port: u16, ip: TaskIp) -> TaskAddress {
    let (ip, hostname) = match (address, ip) {
        (Address::Loopback, _) => (Ipv4Addr::LOCALHOST.into(), None),
        (Address::LoopbackV6, _) => (Ipv6Addr::LOCALHOST.into(), None),
        (Address::Task { .. }, TaskIp::Container(ip)) => (ip, None),
        (Address::Task { hostname, .. }, TaskIp::Agent(ip)) => (ip, Some(hostname.clone())),
    };
    TaskAddress { socket: SocketAddr::new(ip, port), hostname }
}
