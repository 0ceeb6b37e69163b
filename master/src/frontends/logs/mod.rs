//! `/api/logs`: merges the lines that the agents store, and changes where they ship them.

mod changes;

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use futures::StreamExt;
use history::resolve::framework_workload;
use http::Response;
use http::request::Parts;
use platform_state::logs::Command;
use protocol::access::{Action, Rights};
use scheduler_api::Relation;
use statemachine::agent::Agent;
use statemachine::framework::Framework;
use statemachine::task::Task;
use statemachine::{AgentId, State, Time};
use task_logs::api::{Destination, Page, Query};
use task_logs::filter::Tail;
use task_logs::layout::namespace_of;
use task_logs::merge::Cursor;
use task_logs::read::{self, Request};
use task_logs::retention::AGE_MAX;
use task_usage::names::workload_of;

use crate::auth::Permissions;
use crate::frontends::http::body::{ApiError, Body};
use crate::frontends::http::call::{Call, serve};
use crate::frontends::http::{caller, leader};
use crate::frontends::tasks::fan_out;
use crate::frontends::tasks::relay::Relay;
use crate::quorum::replica::Machines;
use crate::service::master::Master;
use crate::service::{log_shipping, workload_hosts};

/// What the ACLs must allow for all users, since a log has the lines of many tasks.
const READING: [Action; 3] = [Action::AccessSandboxes, Action::ViewTasks, Action::ViewFrameworks];
/// The agents share this size of a page.
const PAGE_BYTES: usize = 8 << 20;
/// How much earlier than the first page a task may have started that its client has not listed, in microseconds.
const LISTING_AGE_US: u64 = 2_000_000;

pub(crate) async fn handle(call: &Call<'_>) -> Result<Response<Body>, ApiError> {
    if call.is(&routes::LOG_CHANGES) {
        return changes::handle(call, call.parse(&routes::LOG_CHANGES)?);
    }
    serve! { call;
        LOGS(query) => read(call.master, call.parts, query).await?,
        LOG_SHIPPING => call.term().map(|_| log_shipping::status(call.master))?,
        SHIP_LOGS(destination) => ship(call, destination).await?,
        STOP_LOG_SHIPPING => call.commit(Command::ConfigureLogShipping { url: None, headers_secret: None }.into()).await?,
    }
}

async fn ship(call: &Call<'_>, destination: Destination) -> Result<(), ApiError> {
    call.term()?;
    let name = destination.headers_secret.as_deref().map(platform_state::secrets::normalize);
    if let Some(name) = name {
        let (permissions, machines) =
            (caller::permissions(call.master, call.parts), call.master.committed.machines());
        // The receiver gets the secret's value.
        scheduler_api::Upload::check_secret(&permissions, name, 0).map_err(|_| {
            ApiError::BadRequest(format!(
                "cannot use the secret '{name:.200}': its name is invalid, or the ACLs deny it"
            ))
        })?;
        log_shipping::headers_in(call.master, &machines.scheduler.platform, name)
            .map_err(ApiError::BadRequest)?;
    }
    let (url, headers_secret) = (Some(destination.url.into()), name.map(Into::into));
    call.commit(Command::ConfigureLogShipping { url, headers_secret }.into()).await
}

/// Returns a page of the lines that the client may read. Any master that knows the leader serves it.
pub(crate) async fn read(
    master: &Master,
    client: &Parts,
    mut query: Query,
) -> Result<Page, ApiError> {
    // A master that is cut off would not learn of revocations.
    leader::leader(master)?;
    query.check().map_err(ApiError::BadRequest)?;
    let (permissions, _relay) = (caller::permissions(master, client), Relay::open(master, client)?);
    let namespaces = authorize(&permissions, &query)?;
    let mut page = Page { time: task_logs::now(), ..Page::default() };
    let cursor = query.cursor.take().map(|text| serde_json::from_str::<Cursor>(&text)).transpose();
    let cursor = cursor.map_err(|_| ApiError::BadRequest("the cursor is invalid".into()))?;
    let (is_first, began) = (cursor.is_none(), page.time.saturating_sub(LISTING_AGE_US));
    let mut cursor = cursor.unwrap_or(Cursor { began, ..Cursor::default() });
    let mut request = Request { query, namespaces, began: cursor.began, ..Request::default() };
    let candidates = candidates(master, &request, (!is_first).then_some(&cursor)).await;
    let machines = master.committed.machines();
    let tasks = select_tasks(&machines, &permissions, &mut request);
    (page.is_known, page.framework_id) = (!tasks.is_empty(), request.framework.clone());
    let agents = select_agents(&machines, &request.query, &tasks, candidates);
    if is_first {
        cursor.agents.extend(agents.iter().map(|agent| (agent.id.0, None)));
        page.removed_hosts = removed_hosts(&machines.cluster.state, &tasks, &request.query);
    }
    cursor.agents.retain(|number, _| agents.binary_search_by_key(number, |it| it.id.0).is_ok());
    request.bytes_max = PAGE_BYTES / agents.len().max(1);
    let body = |agent: &Agent| encode(&request, &cursor, agent);
    let paths = agents.into_iter().map(|agent| (agent, read::PATH.to_owned())).collect();
    let responses: Vec<_> =
        fan_out::send::<read::Response>(master, client, paths, Some(&body)).collect().await;
    let mut excerpts = BTreeMap::new();
    for (agent, response) in responses {
        let (number, host) = (agent.id.0, &*agent.description.hostname);
        let running = || {
            let own = tasks.iter().filter(|it| it.agent == agent.id && !it.state.is_terminal());
            // The page names only the built-in scheduler's framework.
            let own = own.filter(|it| Some(it.key.framework) == machines.scheduler.framework);
            own.map(|task| task.key.task.to_string())
        };
        match response {
            Ok(mut response) => {
                for (_, entry) in response.excerpts.iter_mut().flat_map(|it| &mut it.entries) {
                    host.clone_into(&mut entry.host);
                }
                let deleted = response.excerpts.iter().filter_map(|it| it.deleted_until).max();
                page.deleted_until.extend(deleted.map(|time| (host.to_owned(), time)));
                page.unstored_tasks.extend(response.unstored_tasks);
                excerpts.insert(number, response.excerpts);
            }
            Err(cause) if cause == fan_out::UNSUPPORTED => {
                page.unstored_tasks.extend(running());
                cursor.agents.remove(&number);
            }
            Err(cause) => {
                if cursor.agents.get(&number) == Some(&None) {
                    page.unstored_tasks.extend(running());
                }
                page.failures.insert(host.to_owned(), cause);
            }
        }
    }
    let query = &request.query;
    page.unstored_tasks.retain(|task| !query.has_requests() && query.has_task(task, true));
    cursor.advance(excerpts, &mut page);
    if let Some(tail) = Tail::of(query).filter(|_| is_first) {
        tail.apply(&mut page.entries);
    }
    page.cursor = serde_json::to_string(&cursor).unwrap_or_default();
    Ok(page)
}

/// Returns the namespaces to which the client is restricted, with their creation times.
fn authorize(
    permissions: &Permissions,
    query: &Query,
) -> Result<Option<BTreeMap<String, u64>>, ApiError> {
    let Err(denial) =
        READING.into_iter().try_for_each(|action| Rights::check_all(permissions, action))
    else {
        return Ok(None);
    };
    let own = permissions
        .namespaces()
        .map(|(name, _)| (name.to_owned(), permissions.creation_time(name) * 1000));
    let own: BTreeMap<_, _> = own.collect();
    let is_own = |name: &String| {
        namespace_of(name).is_some_and(|it| own.contains_key(it))
            || !own.is_empty() && matches!(name.as_str(), "/" | "*")
    };
    if query.workloads.iter().any(is_own) {
        Ok(Some(own))
    } else {
        Err(ApiError::Forbidden(denial))
    }
}

/// Lists the known tasks of the selected workloads. Sets the request's framework, and excludes the tasks of an earlier
/// namespace of the same name.
fn select_tasks(
    machines: &Machines,
    permissions: &Permissions,
    request: &mut Request,
) -> Vec<Arc<Task>> {
    let (state, mut selected) = (&machines.cluster.state, Vec::new());
    let own = machines.scheduler.framework.and_then(|id| state.frameworks.get(&id));
    request.framework = own.map_or_default(|own| own.wire_id.to_string());
    let is_member = request.namespaces.is_some();
    let is_hidden = |framework: &Framework, task: &Task| {
        is_member && Relation::of_task(permissions, framework, task).is_none()
    };
    let removed = state.completed_frameworks.iter().map(|removed| &removed.framework);
    for framework in state.frameworks.values().chain(removed) {
        let is_built_in = machines.scheduler.framework == Some(framework.id);
        if !is_built_in
            && framework_workload(framework).is_none_or(|it| request.since(&it).is_none())
        {
            continue;
        }
        for task in state.tasks_of(framework.id).chain(&framework.completed) {
            if is_built_in
                && workload_of(&task.key.task).is_none_or(|it| request.since(&it).is_none())
            {
                continue;
            }
            if !is_hidden(framework, task) {
                selected.push(task.clone());
            } else if is_built_in {
                request.query.except_tasks.insert(task.key.task.to_string());
            }
        }
    }
    selected
}

/// Returns the agents that can have lines of tasks that the state no longer lists, or `None` if any can.
async fn candidates(
    master: &Master,
    request: &Request,
    cursor: Option<&Cursor>,
) -> Option<BTreeSet<AgentId>> {
    if request.query.has_requests() {
        return None;
    } else if let Some(cursor) = cursor {
        return Some(cursor.agents.keys().copied().map(AgentId).collect());
    }
    let since = Time(request.query.since.unwrap_or(0) / 1000);
    let selects = |workload: &str| request.since(workload).is_some();
    Some(workload_hosts::find(master, since, selects).await?.agents)
}

/// Lists the agents that can have lines, by number.
fn select_agents(
    machines: &Machines,
    query: &Query,
    tasks: &[Arc<Task>],
    candidates: Option<BTreeSet<AgentId>>,
) -> Vec<Arc<Agent>> {
    let (all, used) = (
        &machines.cluster.state.agents,
        tasks.iter().map(|task| task.agent).collect::<BTreeSet<_>>(),
    );
    let candidates = candidates.unwrap_or_else(|| all.keys().copied().collect());
    let agents = candidates.union(&used).filter_map(|id| all.get(id)).filter(|agent| {
        let was_alive = agent.unreachable_since.is_none_or(|at| Some(at.0 * 1000) >= query.since);
        was_alive && (used.contains(&agent.id) || !agent.description.is_apache_mesos())
    });
    agents.cloned().collect()
}

/// Lists the hosts that have left with their logs since the start of a query's period. An agent that unregisters leaves no
/// record, so its tasks stand for it.
fn removed_hosts(state: &State, tasks: &[Arc<Task>], query: &Query) -> BTreeMap<String, u64> {
    let expired = task_logs::now().saturating_sub(AGE_MAX.as_micros() as u64);
    let hostnames = || state.agents.values().map(|it| &it.description.hostname).collect();
    let present: LazyCell<BTreeSet<_>, _> = LazyCell::new(hostnames);
    let gone = state.gone_agents.values().filter(|it| !present.contains(&it.hostname));
    let unregistered = tasks
        .iter()
        .filter(|it| {
            !state.agents.contains_key(&it.agent) && !state.gone_agents.contains_key(&it.agent)
        })
        .filter_map(|it| Some((format!("agent {}", state.agent_text(it.agent)), it.completed_at?)));
    let all = gone.map(|it| (it.hostname.to_string(), it.at)).chain(unregistered);
    let all = all.map(|(host, at)| (host, at.0 * 1000));
    all.filter(|(_, time)| *time >= expired.max(query.since.unwrap_or(0))).collect()
}

/// Encodes the request for one agent. The tail applies only until its first response.
fn encode(request: &Request, cursor: &Cursor, agent: &Agent) -> Bytes {
    let (mut request, positions) = (request.clone(), cursor.agents.get(&agent.id.0));
    request.query.tail.take_if(|_| positions != Some(&None));
    request.positions = positions.cloned().flatten().unwrap_or_default();
    serde_json::to_vec(&request).unwrap_or_default().into()
}
