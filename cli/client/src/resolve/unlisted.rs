//! Finds what the masters no longer list: the end of a workload or host in the journal, and a task in the stored logs.

use std::collections::BTreeSet;

use event_log::Unknown;
use event_log::incidents::{Incident, Report, time_text};
use task_logs::api::Query;
use task_usage::names::{may_have_task, workload_of};

use super::task::is_named;
use crate::client::Leader;

/// The search for a short name reads this many lines at a time, and covers at least one task with each request.
const SEARCH_LINES: u64 = 1000;
const SEARCHES_MAX: usize = 200;

/// Returns the id under which a task may have stored lines. A short name stands for the latest task that has any.
pub(crate) async fn task_id(leader: &Leader, name: &str) -> Option<String> {
    if workload_of(name).is_some() {
        return Some(name.to_owned());
    }
    let (workload, _) = name.split('/').next()?.rsplit_once('-')?;
    let suffix = format!("/{workload}");
    let services =
        leader.call(routes::SERVICES).await.ok()?.services.into_iter().map(|service| service.id);
    let mut workloads: Vec<_> = services.filter(|id| id.ends_with(&suffix)).collect();
    workloads.extend([suffix, workload.to_owned()]);
    let mut query = Query { workloads, tail: Some(SEARCH_LINES), ..Query::default() };
    for _ in 0..SEARCHES_MAX {
        let entries = leader.call(routes::LOGS.with(&query)).await.ok()?.entries;
        let found = entries.iter().rfind(|entry| is_named(&entry.task, name));
        if found.is_some() || entries.is_empty() {
            return found.map(|entry| entry.task.clone());
        }
        query.except_tasks.extend(entries.into_iter().map(|entry| entry.task));
    }
    None
}

/// Returns the ids of the tasks with a name, among those of the listed workloads that have stored lines. The restarts of an
/// instance share a short name.
pub(crate) async fn task_ids(leader: &Leader, name: &str) -> Option<BTreeSet<String>> {
    let services =
        leader.call(routes::SERVICES).await.ok()?.services.into_iter().map(|service| service.id);
    let jobs = leader.call(routes::JOBS).await.ok()?.jobs.into_iter().map(|job| job.name);
    let workloads: Vec<_> = services.chain(jobs).filter(|own| may_have_task(own, name)).collect();
    if workloads.is_empty() {
        return None;
    }
    let mut query = Query { workloads, tail: Some(SEARCH_LINES), ..Query::default() };
    for _ in 0..SEARCHES_MAX {
        let entries = leader.call(routes::LOGS.with(&query)).await.ok()?.entries;
        if entries.is_empty() {
            break;
        }
        query.except_tasks.extend(entries.into_iter().map(|entry| entry.task));
    }
    query.except_tasks.retain(|id| is_named(id, name));
    Some(query.except_tasks).filter(|ids| !ids.is_empty())
}

/// Builds the error for a service or job that does not exist, with its deletion or else the similar names.
pub(super) async fn unknown(
    leader: &Leader,
    what: &'static str,
    name: &str,
    near: Vec<String>,
) -> Unknown {
    let (place, near) = match fate(leader, what, name).await {
        Some(fate) => (format!("in this cluster: {fate}"), Vec::new()),
        None => ("in this cluster".into(), near),
    };
    Unknown { what, name: name.into(), place, near }
}

/// Says what happened to a service, job or host that is no longer listed.
pub(crate) async fn fate(leader: &Leader, object: &str, name: &str) -> Option<String> {
    let parameters =
        [("name", name.to_owned()), ("since", "0".into()), ("evidence", "false".into())];
    let Report { incidents, actions, .. } = leader.query("incidents", &parameters).await.ok()?;
    let is_end = |it: &&Incident| {
        it.object == object
            && (object == "host" || it.name == name)
            && ["deleted", "removed", "unreachable"].contains(&&*it.kind)
    };
    let end = incidents.iter().chain(&actions).filter(is_end).max_by_key(|it| it.index)?;
    let reason = end.reason.as_ref().map_or_default(|it| format!(" ({it})"));
    let text = format!(
        "it {}{} at {} UTC{reason}; see `mesolith why {}`",
        end.summary,
        end.by(),
        time_text(end.last),
        end.name
    );
    Some(event_log::escape(&text).into_owned())
}
