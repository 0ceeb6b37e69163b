//! Finds the problems that only the leader knows, because their reports are not in the journal.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use host_record::Record;
use platform_state::conditions::{Code, Problem};
use platform_state::images::{NO_NAMESPACE, namespace_of};
use scheduler_core::ingress::routes;
use scheduler_core::model::Path;
use scheduler_core::{State, View};
use statemachine::AgentId;

use super::findings::Findings;
use crate::network::encryption;

/// The time in which a new leader receives the agents' inventories of images.
const INVENTORY_MS: u64 = 30_000;

/// What the leader has received about the hosts.
#[derive(Clone, Debug, Default)]
pub struct HostReports {
    pub agents: BTreeMap<AgentId, AgentReport>,
    pub broken_links: Vec<BrokenLink>,
    /// Describes the other machine with a node's key, by the node's name.
    pub clones: BTreeMap<String, String>,
    /// Why no agent can receive the headers for shipping logs.
    pub log_headers_error: Option<String>,
}

/// An agent's causes of problems. `None` stands for a missing report, and an empty cause for no problem.
#[derive(Clone, Debug, Default)]
pub struct AgentReport {
    pub network_error: Option<String>,
    pub network_warnings: Vec<String>,
    /// The hosts whose links have passed the trial of encryption.
    pub encrypted_links: Vec<Ipv4Addr>,
    pub memory_shortage: Option<String>,
    pub disk_shortage: Option<String>,
    pub clock: Option<String>,
    pub record: Option<Record>,
    pub log_shipping: Option<String>,
    pub proxy: Option<Vec<String>>,
    pub is_ingress_host: bool,
    /// Whether it has yet to test all of its links.
    pub is_probing: bool,
    /// Whether it fails to respond to the leader's probes.
    pub is_silent: bool,
}

/// A link between two hosts that fails its test.
#[derive(Clone, Debug)]
pub struct BrokenLink {
    pub from: String,
    pub to: String,
    pub cause: String,
}

/// What the leader has observed of services, images, backups and other clusters.
#[derive(Clone, Debug, Default)]
pub struct ClusterReports {
    /// The causes, by the ids of the services whose latest requests have failed.
    pub failing_requests: BTreeMap<String, String>,
    /// The numbers of failed requests since they began to fail, by the ids of services. A count outlasts the first successes.
    pub request_errors: BTreeMap<String, u64>,
    pub invalid_logins: Vec<(String, String)>,
    /// The masters of another cluster under the same ZooKeeper path.
    pub conflicting_masters: Option<Vec<String>>,
    /// The repository and the tag of each image with a layer that no connected agent has.
    pub incomplete_images: Vec<(String, String)>,
    /// See [`crate::backups::Assignments::stalled`].
    pub stalled_backups: BTreeSet<String>,
}

impl HostReports {
    /// Returns what keeps a cluster of several hosts from switching to `WireGuard`.
    fn encryption_obstacle(&self, state: &State, view: View<'_>) -> Option<String> {
        if state.platform.network.hosts.len() < 2 || !encryption::is_on_trial(state, view.cluster) {
            return None;
        }
        let linked = |agent| self.agents.get(&agent).map_or(&[][..], |it| &it.encrypted_links);
        let (from, to) = encryption::untested_link(state, linked)?;
        let name = |agent| view.cluster.agents.get(&agent).map(|it| &it.description.hostname);
        if from != to {
            return Some(format!(
                "{} has no WireGuard handshake with {}; open UDP port 51873 on both hosts",
                name(from)?,
                name(to)?
            ));
        }
        let record = self.agents.get(&from).and_then(|it| it.record.as_ref());
        let unknown = "no WireGuard interface is reported; start or upgrade the agent";
        Some(format!(
            "on {}, {}",
            name(from)?,
            record.and_then(Record::encryption_obstacle).unwrap_or(unknown)
        ))
    }

    /// Adds the problems of the hosts.
    pub fn check(self, state: &State, view: View<'_>, findings: &mut Findings) {
        let platform = &state.platform;
        if let Some(obstacle) = self.encryption_obstacle(state, view) {
            let cause = format!("the traffic between hosts is not encrypted yet: {obstacle}");
            findings.add(Code::NETWORK_UNENCRYPTED.of("cluster", &cause));
        }
        for (id, report) in self.agents {
            // The condition of an unreachable agent replaces those of its reports.
            let agent =
                view.cluster.agents.get(&id).filter(|agent| agent.unreachable_since.is_none());
            let Some(agent) = agent else { continue };
            let host = &*agent.description.hostname;
            let network = causes(report.network_error);
            if report.is_ingress_host {
                findings.report(Code::PROXY_FAILING, host, report.proxy);
                for error in network.iter().flatten() {
                    let cause = format!("cannot reach services on the cluster network: {error}");
                    findings.add(Code::PROXY_FAILING.of(host, &cause));
                }
            }
            if platform.network.settings.is_some() {
                findings.report(Code::NETWORK_FAILING, host, network);
                findings.report(Code::NETWORK_FAILING, host, Some(report.network_warnings));
                if report.is_probing {
                    findings.unknown(Code::LINK_FAILING, host);
                }
            }
            findings.report(Code::MEMORY_LOW, host, causes(report.memory_shortage));
            findings.report(Code::DISK_LOW, host, causes(report.disk_shortage));
            // An agent that sends its record without a clock never sends one.
            let clock = report.clock.or_else(|| report.record.as_ref().map(|_| String::new()));
            findings.report(Code::CLOCK_WRONG, host, causes(clock));
            check_record(host, report.record.as_ref(), findings);
            if platform.logs.url.is_some() {
                let cause = self.log_headers_error.clone().or(report.log_shipping);
                findings.report(Code::LOG_SHIPPING_FAILING, host, causes(cause));
            }
            if report.is_silent && agent.connection.is_connected() {
                findings.add(Code::AGENT_DISCONNECTED.of(host, "the agent does not respond"));
            }
        }
        for BrokenLink { from, to, cause } in self.broken_links {
            findings
                .add(Problem { peers: vec![to.into()], ..Code::LINK_FAILING.of(&from, &cause) });
        }
        for (name, cause) in &self.clones {
            findings.add(Code::NODE_CLONED.of(name, cause));
        }
    }
}

fn check_record(host: &str, record: Option<&Record>, findings: &mut Findings) {
    let shortfalls = record.map(|it| it.shortfalls.iter().map(ToString::to_string).collect());
    findings.report(Code::HOST_SHRUNK, host, shortfalls);
    findings.report(Code::DATA_PATH_FAILING, host, record.map(Record::data_path_faults));
    for cause in record.map_or_default(Record::disk_shortages) {
        findings.add(Code::DISK_LOW.of(host, &cause));
    }
}

fn causes(report: Option<String>) -> Option<Vec<String>> {
    report.map(|cause| Vec::from_iter((!cause.is_empty()).then_some(cause)))
}

impl ClusterReports {
    /// Adds the problems that belong to no host.
    pub fn check(self, state: &State, view: View<'_>, findings: &mut Findings) {
        for (id, cause) in &self.failing_requests {
            let service = id.parse::<Path>().ok().and_then(|id| state.services.get(&id));
            if let Some(route) = service.and_then(|service| routes(service).first().copied()) {
                let host = Some(route.host.as_str().into());
                findings.add(Problem { host, ..Code::REQUESTS_FAILING.of(id, cause) });
            }
        }
        for (id, cause) in &self.invalid_logins {
            findings.add(Code::LOGINS_INVALID.of(id, cause));
        }
        if let Some(masters) = self.conflicting_masters {
            let cause =
                format!("other masters are registered in ZooKeeper: {}", masters.join(", "));
            findings.add(Code::MASTERS_CONFLICTING.of("cluster", &cause));
        }
        if view.now.since_ms(view.cluster.cluster.elected_at) >= INVENTORY_MS {
            let cause =
                "a layer is on no connected agent; start the agents, or push the image again";
            for (name, tag) in &self.incomplete_images {
                let owner = Some(namespace_of(name)).filter(|namespace| *namespace != NO_NAMESPACE);
                let problem = Code::IMAGE_UNAVAILABLE.of(&format!("{name}:{tag}"), cause);
                findings.add(problem.owned_by(owner.unwrap_or_default()));
            }
        }
        for (id, errors) in &self.request_errors {
            findings.request_errors.insert(Code::REQUESTS_FAILING.key(id), *errors);
        }
        findings.stalled_backups = self.stalled_backups;
    }
}
