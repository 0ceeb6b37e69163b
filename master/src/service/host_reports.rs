//! Gathers the reports about hosts, for the conditions and for every view that lists a host's problems.

use controllers::conditions::{AgentReport, BrokenLink, Findings, HostReports};
use scheduler_core::{State, View};

use super::log_shipping;
use super::master::Master;
use super::network::links;

/// Returns the problems that are reported about hosts.
pub(crate) fn findings(master: &Master, state: &State, view: View<'_>) -> Findings {
    let mut findings = Findings::default();
    gather(master, state, view).check(state, view, &mut findings);
    findings
}

pub(super) fn gather(master: &Master, state: &State, view: View<'_>) -> HostReports {
    let (feed, platform) = (&master.feed, &state.platform);
    let silent = feed.silent.borrow().clone();
    let ingress_hosts = feed.published.borrow().ingress_hosts.clone();
    let broken = links::broken(master).into_iter();
    let mut reports = HostReports {
        broken_links: broken
            .map(|link| BrokenLink { cause: link.describe(), from: link.from, to: link.to })
            .collect(),
        log_headers_error: log_shipping::headers(master, platform).err(),
        ..HostReports::default()
    };
    for &id in view.cluster.agents.keys() {
        let network = feed.report(id, |all| &all.network);
        let encrypted_links = network.as_ref().map_or_default(|it| it.encrypted_links.clone());
        let (network_error, warnings) =
            network.map(|status| (status.error.unwrap_or_default(), status.warnings)).unzip();
        let report = AgentReport {
            network_error,
            network_warnings: warnings.unwrap_or_default(),
            encrypted_links,
            memory_shortage: feed.report(id, |all| &all.memory_shortage),
            disk_shortage: feed.report(id, |all| &all.disk_shortage),
            clock: feed.report(id, |all| &all.clock).map(|clock| clock.fault().unwrap_or_default()),
            record: feed.report(id, |all| &all.host),
            log_shipping: feed.report(id, |all| &all.log_shipping),
            proxy: feed.report(id, |all| &all.ingress).map(|report| report.problems),
            is_ingress_host: ingress_hosts.get(&id.0.to_string()) == Some(&true),
            is_probing: links::is_probing(master, id),
            is_silent: silent.contains(&id),
        };
        reports.agents.insert(id, report);
    }
    for (name, _) in platform.nodes.nodes() {
        reports.clones.extend(master.nodes.clone_of(name).map(|cause| (name.to_string(), cause)));
    }
    reports
}
