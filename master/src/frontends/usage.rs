//! `/api/usage`: adds up the histories of the agents, as far as a principal may view them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use futures::StreamExt;
use http::Response;
use http::request::Parts;
use protocol::access::Action;
use protocol::redact::uri_passwords;
use protocol::v1::FrameworkInfo;
use scheduler_core::ingress;
use scheduler_core::model::Path;
use statemachine::agent::Agent;
use statemachine::{AgentId, State, Time};
use task_samples::api::{Missing, POINTS_MAX, Query, Series, Usage};
use task_samples::table::{Rows, Scope, Selection, Table};
use task_usage::names::{is_framework, selects, short_name};

use crate::auth::Permissions;
use crate::frontends::http::body::{ApiError, Body};
use crate::frontends::http::call::respond;
use crate::frontends::http::{leader, route};
use crate::frontends::tasks::agent::pair;
use crate::frontends::tasks::fan_out;
use crate::service::builtin::{self, Snapshot};
use crate::service::master::Master;
use crate::service::workload_hosts;
use crate::views::reservations::Reservations;
use crate::wire::convert::decode_own;

const DEFAULT_RANGE_MS: u64 = 3_600_000;
const DEFAULT_POINTS: u64 = 120;
/// The limit on a request's target, which must fit into the head of a request to an agent.
const TARGET_BYTES_MAX: usize = 24 << 10;

pub(crate) async fn handle(
    master: &Arc<Master>,
    parts: &Parts,
    permissions: &Permissions,
) -> Result<Response<Body>, ApiError> {
    let query = parse(parts.uri.query().unwrap_or_default()).map_err(ApiError::BadRequest)?;
    Ok(respond(&routes::USAGE, &collect(master, parts, permissions, &query).await?))
}

fn parse(text: &str) -> Result<Query, String> {
    let invalid =
        |name: &str, expected: &str| format!("invalid parameter '{name}': expected {expected}");
    let number = |name: &str| {
        let parsed = route::parameter(text, name).map(|it| it.parse::<u64>()).transpose();
        parsed.map_err(|_| invalid(name, "a whole number"))
    };
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64;
    let until = number("until")?.unwrap_or(now);
    let since = number("since")?
        .unwrap_or(until.saturating_sub(number("last")?.unwrap_or(DEFAULT_RANGE_MS)));
    let points = number("points")?.unwrap_or(DEFAULT_POINTS);
    if since > until {
        return Err(invalid("since", "a time before 'until'"));
    } else if !(1..=POINTS_MAX).contains(&points) {
        return Err(invalid("points", &format!("1 to {POINTS_MAX}")));
    }
    let by = route::parameter(text, "by").unwrap_or_else(|| "instance".into());
    let by = serde_json::from_value(by.into())
        .map_err(|_| invalid("by", "instance, workload, host or total"))?;
    let [name, host] = ["name", "host"].map(|it| route::parameter(text, it).unwrap_or_default());
    Ok(Query { name, host, since, until, points, by })
}

/// Asks the agents that can have samples. Those that do not respond are listed in the result.
pub(crate) async fn collect(
    master: &Arc<Master>,
    parts: &Parts,
    permissions: &Permissions,
    query: &Query,
) -> Result<Usage, ApiError> {
    // A master that is cut off would not learn of revocations.
    leader::leader(master)?;
    let (viewer, asked) = (permissions.clone(), query.clone());
    let hosts = hosts(master, query).await;
    let plan = move |master: &Master, snapshot: &Snapshot| {
        let (selection, agents) =
            (select(master, snapshot, &viewer, &asked), agents(snapshot, &asked.host, hosts));
        let state = State::clone(&snapshot.machines.cluster.state);
        (Reservations::of(&state, &agents, &selection), selection, agents, state)
    };
    let planned = builtin::read(master, plan).await;
    let (reservations, selection, agents, state) =
        planned.ok_or_else(|| ApiError::Unavailable("The master is shutting down".into()))?;
    if agents.is_empty() && !query.host.is_empty() {
        return Err(ApiError::Unknown(format!("No agent is named '{}'", query.host)));
    }
    let path = format!("/usage?{}", pair("selection", &serde_json::json!(selection).to_string()));
    if path.len() > TARGET_BYTES_MAX {
        return Err(ApiError::BadRequest(
            "The name is too long, or selects too many workloads".into(),
        ));
    }
    let requests = agents.into_iter().map(|agent| (agent, path.clone())).collect();
    let mut responses = fan_out::get::<Rows>(master, parts, requests);
    let (mut table, mut missing) = (Table::default(), Vec::new());
    while let Some((agent, response)) = responses.next().await {
        let hostname = agent.description.hostname.to_string();
        match response {
            Ok(rows) => table.merge(query.by, &hostname, rows),
            Err(cause) => missing.push(Missing { hostname, cause }),
        }
    }
    missing.sort_by(|one, other| one.hostname.cmp(&other.hostname));
    let (Selection { since, until, step_ms, .. }, truncated) = (selection, table.is_truncated);
    let connections = std::mem::take(&mut table.connections).into_iter().collect();
    let mut series = table.into_series();
    reservations.add_to(&mut series);
    name_frameworks(&state, &mut series);
    Ok(Usage { since, until, step_ms, series, missing, truncated, connections })
}

/// Names the framework of each series that has one. A member gets such series only of its namespaces' frameworks.
fn name_frameworks(state: &State, all: &mut [Series]) {
    let mut names = BTreeMap::new();
    for series in all.iter_mut().filter(|series| !series.framework_id.is_empty()) {
        let id = &series.framework_id;
        let name = names.entry(id.clone()).or_insert_with(|| framework_name(state, id));
        series.framework.clone_from(name);
    }
}

/// Returns the name of a registered or completed framework, or else its id.
fn framework_name(state: &State, id: &str) -> String {
    let completed = state.completed_frameworks.iter().map(|it| &it.framework);
    let found = state.frameworks.values().chain(completed).find(|it| *it.wire_id == *id);
    let name = found.map(|it| decode_own::<FrameworkInfo>(&it.description.payload).name);
    uri_passwords(name.as_deref().filter(|name| !name.is_empty()).unwrap_or(id)).into_owned()
}

/// The agents that can have samples of some workloads.
struct Hosts {
    /// Those that have run their tasks.
    used: BTreeSet<AgentId>,
    /// Whether the ingress hosts may have counted requests for them.
    is_routed: bool,
}

/// Finds the hosts of the workloads that a query names. Returns `None` if it may concern any host.
async fn hosts(master: &Master, query: &Query) -> Option<Hosts> {
    if query.name.is_empty() || !query.host.is_empty() {
        return None;
    }
    let (machines, name) = (master.committed.machines(), short_name(&query.name));
    let (state, is_selected) = (&machines.scheduler, |workload: &str| selects(&name, workload));
    let found = workload_hosts::find(master, Time(query.since), is_selected).await?;
    // These also include the workloads that have never run.
    let defined = state.services.keys().map(Path::as_str).chain(state.jobs.keys().map(|it| &**it));
    let workloads: Vec<&str> = defined
        .filter(|it| is_selected(it))
        .chain(found.workloads.iter().map(|it| &**it))
        .collect();
    let mut services = workloads.iter().filter(|it| it.starts_with('/') && !is_framework(it));
    // The routes of a removed service are unknown.
    let is_routed = services.any(|id| {
        let service = id.parse().ok().and_then(|id| state.service(&id));
        service
            .is_none_or(|it| it.versions.values().any(|own| !own.spec.template.routes.is_empty()))
    });
    // Any other name is that of an instance, or of another framework's executor.
    (!workloads.is_empty()).then_some(Hosts { used: found.agents, is_routed })
}

fn agents(snapshot: &Snapshot, host: &str, hosts: Option<Hosts>) -> Vec<Arc<Agent>> {
    let state = &snapshot.machines.cluster.state;
    if let Some(Hosts { mut used, is_routed }) = hosts {
        if is_routed {
            let constraints = ingress::constraints(&snapshot.machines.scheduler);
            let proxies = state
                .agents
                .values()
                .filter(|it| ingress::selects_by(&constraints, snapshot.view(), it));
            used.extend(proxies.map(|it| it.id));
        }
        return used.iter().filter_map(|id| state.agents.get(id)).cloned().collect();
    }
    let named = state.find_agent(host);
    let is_named = |it: &&Arc<Agent>| {
        host.is_empty() || Some(it.id) == named || *it.description.hostname == *host
    };
    state.agents.values().filter(is_named).cloned().collect()
}

/// Limits a query to the principal's namespaces and, if the ACLs allow statistics, to the definitions that they show.
fn select(
    master: &Master,
    snapshot: &Snapshot,
    permissions: &Permissions,
    query: &Query,
) -> Selection {
    let (context, mut selection) = (snapshot.context(master, permissions), Selection::new(query));
    let own = context.state.framework.and_then(|id| context.view.cluster.frameworks.get(&id));
    selection.framework = own.map_or_default(|it| it.wire_id.to_string());
    let has_statistics = permissions.check(Action::GetEndpoints, Some("/containers")).is_ok();
    if has_statistics && permissions.can_view_all() {
        return selection;
    }
    let created = |(name, _): (&str, bool)| (name.to_owned(), permissions.creation_time(name));
    let mut scope =
        Scope { namespaces: permissions.namespaces().map(created).collect(), ..Scope::default() };
    if has_statistics {
        let services = context.state.services.values().filter(|it| context.may_view_service(it));
        let jobs = context.state.jobs.values().filter(|it| context.may_view_job(it));
        let all = services.map(|it| it.id.to_string()).chain(jobs.map(|it| it.name.to_string()));
        let name =
            task_usage::names::workload_of(&query.name).unwrap_or_else(|| query.name.clone());
        let named = all.filter(|it| name.is_empty() || selects(&name, it));
        scope.workloads =
            named.filter(|it| !scope.namespaces.keys().any(|own| selects(own, it))).collect();
    }
    Selection { scope: Some(scope), ..selection }
}
