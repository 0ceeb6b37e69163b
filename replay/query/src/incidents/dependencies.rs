//! Finds what a workload depends on, from its definition and from the names that it has looked up.

use std::collections::BTreeMap;

use event_log::incidents::Report;
use history::topics::path_of;
use scheduler_core::model::Path;
use statemachine::Time;

use super::pipelines;
use super::search::Search;

/// The number of one workload's dependencies, and of their other clients.
const DEPENDENCIES_MAX: usize = 20;

/// The services that each workload has looked up. It has only workloads that the client may view.
pub(super) struct Graph(BTreeMap<String, Vec<String>>);

impl Graph {
    pub(super) fn new(search: &Search<'_>, report: &Report) -> Self {
        let mut servers = BTreeMap::<String, Vec<String>>::new();
        for (client, server) in
            report.connections.iter().filter(|(it, _)| search.may_view(it, Time(u64::MAX)))
        {
            servers.entry(client.clone()).or_default().push(server.clone());
        }
        Self(servers)
    }

    /// Lists the services and jobs that a workload needs, directly or not, nearest first.
    pub(super) fn needs(&self, search: &Search<'_>, name: &str) -> Vec<String> {
        let (mut found, mut next) = (vec![name.to_owned()], 0);
        while let Some(own) = found.get(next).cloned() {
            let observed = self.0.get(&own).into_iter().flatten().cloned();
            for other in declared(search, &own)
                .into_iter()
                .map(|it| step_or_service(search, it))
                .chain(observed)
            {
                let is_new = found.len() <= DEPENDENCIES_MAX && !found.contains(&other);
                if is_new && search.may_view(&other, Time(u64::MAX)) {
                    found.push(other);
                }
            }
            next += 1;
        }
        found.split_off(1)
    }

    /// Lists the workloads that have looked up one of these services, such as the job that migrates a database.
    pub(super) fn clients(&self, servers: &[String]) -> Vec<String> {
        let all = self.0.iter().filter(|(_, used)| used.iter().any(|it| servers.contains(it)));
        all.map(|(client, _)| client.clone()).take(DEPENDENCIES_MAX).collect()
    }
}

/// Returns the name of the job with a service's path, if there is one. A Compose service waits for its steps by that path.
fn step_or_service(search: &Search<'_>, name: String) -> String {
    let job = path_of(&name).trim_start_matches('/').replace('/', ".");
    if search.newest.scheduler.jobs.contains_key(&*job) { job } else { name }
}

fn declared(search: &Search<'_>, name: &str) -> Vec<String> {
    let state = &search.newest.scheduler;
    if let Some(job) = state.jobs.get(name) {
        return pipelines::ancestors(state, job).iter().map(|own| own.name.to_string()).collect();
    }
    let id = name.parse::<Path>().ok().filter(|_| name.starts_with('/'));
    let Some(service) = id.and_then(|id| state.services.get(&id)) else { return Vec::new() };
    let spec = &service.current.spec;
    let siblings = spec.lifecycle.waits_for.iter().map(|own| own.service.as_str());
    let siblings = siblings.filter_map(|own| service.id.parent()?.join(own).ok());
    let mut found: Vec<String> = siblings.map(|id| id.to_string()).collect();
    for path in &spec.dependencies {
        let prefix = format!("{path}/");
        let after = state.services.range(path.clone()..).map(|(id, _)| id.as_str());
        let after = after.take_while(|id| id.starts_with(path.as_str()));
        let members = after.filter(|id| id.starts_with(&prefix)).take(DEPENDENCIES_MAX);
        found.extend(members.map(str::to_owned));
        found.extend((!state.groups.contains_key(path)).then(|| path.to_string()));
    }
    found
}
