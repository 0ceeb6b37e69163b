//! Gathers the reports about hosts, for the conditions and for every view that lists a host's problems.

use std::collections::BTreeSet;
use std::sync::{Arc, PoisonError};

use agent_channel::{Clock, Reports};
use controllers::conditions::{AgentReport, BrokenLink, Findings, HostReports};
use controllers::network::{changed, encryption};
use scheduler_core::volumes::restore::may_lack_events;
use scheduler_core::{State, View};
use statemachine::AgentId;
use statemachine::agent::Agent;

use super::backups::{conflicts, versions};
use super::checked_hosts::{Checked, Settings};
use super::log_shipping;
use super::master::Master;
use super::network::links;

/// Returns the problems that are reported about hosts.
pub(crate) fn findings(master: &Master, state: &State, view: View<'_>) -> Findings {
    let mut checked = master.checked_hosts.0.lock().unwrap_or_else(PoisonError::into_inner);
    let agents = checked.due(master, state, view);
    let mut findings = Findings::default();
    let log_headers_error = checked.settings.log_headers_error.clone();
    HostReports { log_headers_error, ..gather(master, state, &agents) }.check(
        state,
        view,
        &mut findings,
    );
    if let Some(requirements) = checked.settings.restic {
        versions::check(master, requirements, &agents, &mut findings);
    }
    conflicts::check(master, state, &agents, &mut findings);
    let recorded = state.platform.conditions.open.values().map(|it| &it.problem);
    let troubled: BTreeSet<&str> =
        findings.problems().chain(recorded).map(|it| &*it.object).collect();
    let watched = agents.iter().filter(|it| {
        troubled.contains(&*it.description.hostname) || has_latent_problem(master, it.id)
    });
    checked.watched = watched.map(|it| it.id).collect();
    findings
}

impl Checked {
    /// Returns the agents to check, and takes the present inputs as the previous ones.
    fn due<'a>(&mut self, master: &Master, state: &State, view: View<'a>) -> Vec<&'a Agent> {
        let (platform, agents) = (&state.platform, &view.cluster.agents);
        let settings = Settings {
            has_network: platform.network.settings.is_some(),
            ships_logs: platform.logs.url.is_some(),
            log_headers_error: log_shipping::headers(master, platform).err(),
            restic: versions::requirements(master, state),
            is_restored: may_lack_events(state),
        };
        let ingress_hosts = master.feed.published.borrow().ingress_hosts.clone();
        let mut due = master.feed.take_reporters();
        due.append(&mut self.watched);
        due.extend(master.feed.silent.borrow().iter());
        due.extend(changed(&self.agents, agents));
        let open = &platform.conditions.open;
        if !Arc::ptr_eq(open, &self.open) {
            // A missing report keeps a condition open.
            let named: BTreeSet<&str> = open.values().map(|it| &*it.problem.object).collect();
            due.extend(
                agents
                    .values()
                    .filter(|it| named.contains(&*it.description.hostname))
                    .map(|it| it.id),
            );
        }
        if settings != self.settings
            || !Arc::ptr_eq(&ingress_hosts, &self.ingress_hosts)
            || encryption::is_on_trial(state, view.cluster)
        {
            due.extend(agents.keys());
        }
        *self = Self {
            settings,
            ingress_hosts,
            agents: agents.clone(),
            open: open.clone(),
            watched: BTreeSet::new(),
        };
        due.iter().filter_map(|id| agents.get(id)).map(AsRef::as_ref).collect()
    }
}

/// Returns whether an agent reports something that a change elsewhere can turn into a problem.
fn has_latent_problem(master: &Master, agent: AgentId) -> bool {
    let is_latent = |all: &Reports| {
        Some(
            all.links.as_ref().is_some_and(|it| !it.broken.is_empty())
                || all.kept.as_ref().is_some_and(|it| !it.is_empty()),
        )
    };
    master.feed.read(agent, is_latent) == Some(true)
}

fn gather(master: &Master, state: &State, agents: &[&Agent]) -> HostReports {
    let (feed, platform) = (&master.feed, &state.platform);
    let silent = feed.silent.borrow().clone();
    let ingress_hosts = feed.published.borrow().ingress_hosts.clone();
    let tested =
        agents.iter().filter_map(|it| Some((it.id, feed.report(it.id, |all| &all.links)?)));
    let broken = links::broken_in(master, tested.collect()).into_iter();
    let mut reports = HostReports {
        broken_links: broken
            .map(|link| BrokenLink { cause: link.describe(), from: link.from, to: link.to })
            .collect(),
        ..HostReports::default()
    };
    for id in agents.iter().map(|it| it.id) {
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
            clock: feed
                .report(id, |all| &all.clock)
                .map(|clock| clock.fault(&Clock::read()).unwrap_or_default()),
            record: feed.report(id, |all| &all.host),
            log_shipping: feed.report(id, |all| &all.log_shipping),
            proxy: feed.report(id, |all| &all.ingress).map(|report| report.problems),
            is_ingress_host: ingress_hosts.get(&id.0.to_string()) == Some(&true),
            is_probing: links::is_probing(master, id),
            is_silent: silent.contains(&id),
        };
        reports.agents.insert(id, report);
    }
    reports.clones = master.nodes.clones();
    reports.clones.retain(|name, _| platform.nodes.node(name).is_some());
    reports
}
