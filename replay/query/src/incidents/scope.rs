//! Resolves the name of a service, job, application, namespace, host, framework or task, also a deleted one.

use std::collections::BTreeSet;
use std::sync::Arc;

use history::notes::Category;
use history::resolve::{framework_name, framework_workload};
use history::topics::{Topic, path_of};
use history::{Field, IndexKey, Unknown, near};
use statemachine::framework::Framework;
use statemachine::{AgentId, Event, Time};
use task_usage::names::{may_have_task, selects};

use super::search::{Found, Search};
use crate::why::WhyError;

/// The number of a hostname's latest agents that are considered.
const AGENTS_MAX: usize = 20;

/// What a report is about.
#[derive(Default)]
pub(super) struct Scope {
    pub(super) paths: Vec<String>,
    /// Empty unless the name is a host's.
    pub(super) agents: BTreeSet<AgentId>,
    /// Empty unless the name is a framework's.
    pub(super) frameworks: Vec<Arc<Framework>>,
}

/// Prefers workloads to hosts, and includes the frameworks of the same name. A member may leave out its namespace.
pub(super) fn resolve(search: &mut Search<'_>, name: &str) -> Result<Scope, WhyError> {
    let roots: Vec<String> = match search.tenancy {
        Some(tenancy) => tenancy.namespaces().map(|it| format!("/{it}")).collect(),
        None => vec![String::new()],
    };
    let relative = name.trim_matches('/');
    if relative.is_empty() {
        return Ok(Scope { paths: roots, ..Scope::default() });
    }
    let state = &search.newest.scheduler;
    let names = state
        .services
        .keys()
        .map(scheduler_core::model::Path::as_str)
        .chain(state.jobs.keys().map(|it| &**it));
    let current: Vec<&str> = names.filter(|it| search.may_view(it, Time(u64::MAX))).collect();
    let forms = BTreeSet::from([format!("/{relative}"), path_of(relative)]);
    let nested = roots.iter().flat_map(|root| forms.iter().map(move |it| format!("{root}{it}")));
    let mut paths = Vec::new();
    for path in forms.iter().cloned().chain(nested).collect::<BTreeSet<_>>() {
        let below = format!("{path}/");
        if current.iter().any(|it| format!("{}/", path_of(it)).starts_with(&below))
            || has_existed(search, &path)?
        {
            paths.push(path);
        }
    }
    let frameworks = frameworks_named(search, name);
    // Those paths have the frameworks' conditions.
    let of_frameworks: BTreeSet<_> =
        frameworks.iter().filter_map(|it| framework_workload(it)).collect();
    if !paths.is_empty() {
        paths.extend(of_frameworks);
        return Ok(Scope { paths, frameworks, ..Scope::default() });
    }
    let agents = agents_named(search, name)?;
    if !agents.is_empty() {
        return Ok(Scope { paths: roots, agents, ..Scope::default() });
    }
    let paths: Vec<_> = owners_of_task(name, &current).into_iter().chain(of_frameworks).collect();
    if !frameworks.is_empty() || !paths.is_empty() {
        return Ok(Scope { paths, frameworks, ..Scope::default() });
    }
    let hosts = search.newest.cluster.agents.values().map(|it| &*it.description.hostname);
    let (near, place) =
        (near(name, current.into_iter().chain(hosts)), "in the retained history".into());
    Err(Unknown { what: "service, job, application or host", name: name.into(), place, near }
        .into())
}

/// Finds frameworks by their name, id or namespace.
fn frameworks_named(search: &Search<'_>, name: &str) -> Vec<Arc<Framework>> {
    let cluster = &search.newest.cluster;
    let removed = cluster.completed_frameworks.iter().map(|removed| &removed.framework);
    let is_named = |framework: &&Arc<Framework>| {
        search.may_view_framework(framework)
            && (Field::Framework.is_asked(name, &framework.wire_id)
                || framework_workload(framework).is_some_and(|it| selects(name, &it))
                || framework_name(framework) == name)
    };
    cluster.frameworks.values().chain(removed).filter(is_named).cloned().collect()
}

/// Returns the paths of the workloads that can have a task with this id or short name.
fn owners_of_task(name: &str, workloads: &[&str]) -> Vec<String> {
    let owners = workloads.iter().filter(|workload| may_have_task(workload, name));
    owners.map(|workload| path_of(workload)).collect()
}

fn has_existed(search: &mut Search<'_>, path: &str) -> Found<bool> {
    let Some(index) = search.before(Topic::Below(path, Category::Change), u64::MAX, 1)?.pop()
    else {
        return Ok(false);
    };
    Ok(search.may_view(path, search.read(index)?.batch.at))
}

fn agents_named(search: &mut Search<'_>, name: &str) -> Found<BTreeSet<AgentId>> {
    let cluster = &search.newest.cluster;
    let present =
        cluster.agents.values().filter(|it| *it.description.hostname == *name).map(|it| it.id);
    let gone =
        cluster.gone_agents.iter().filter(|(_, it)| *it.hostname == *name).map(|(id, _)| *id);
    let mut agents: BTreeSet<_> = present.chain(gone).collect();
    if let Some(id) = cluster.find_agent(name)
        && (cluster.agents.contains_key(&id) || !search.about(IndexKey::Agent(id))?.is_empty())
    {
        agents.insert(id);
    }
    for index in search.before(Topic::Hostname(name), u64::MAX, AGENTS_MAX)? {
        agents.extend(search.entry(index)?.cluster_events().filter_map(|event| match event {
            Event::AgentRegistered(it) if *it.description.hostname == *name => Some(it.id),
            _ => None,
        }));
    }
    Ok(agents)
}
