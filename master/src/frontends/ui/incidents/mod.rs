//! Serves `mesolith why`: the journal's incidents, with the evidence that only a running cluster has.

mod excerpt;
mod logs;
mod requests;
mod throttling;
mod usage;
mod waiting;

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use controllers::conditions::Survey;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use http::Response;
use http::request::Parts;
use http_body_util::Full;
use platform_state::Sealed;
use platform_state::audit::COMMAND_CONTEXT;
use platform_state::conditions::Code;
use platform_state::namespaces::{prefix_of, prefix_of_job};
use query::incidents::{Incident, Live, Report};
use query::{Engine, Request};
use scheduler_api::permissions::is_administrator;
use statemachine::Context;
use tokio::time::{Instant, timeout_at};

use super::{proxy, reads};
use crate::frontends::http::body::{self, ApiError, Body};
use crate::frontends::http::caller;
use crate::frontends::tasks::fan_out;
use crate::quorum::leadership::LeaderStatus;
use crate::service::builtin::Snapshot;
use crate::service::conditions;
use crate::service::master::Master;

/// When the two rounds that read evidence from agents end, from the request's arrival on. The CLI waits for 30 seconds.
const INCIDENTS_DEADLINE: Duration = Duration::from_secs(16);
const CAUSES_DEADLINE: Duration = Duration::from_secs(26);
/// When a follower stops waiting for the leader's report.
const LEADER_DEADLINE: Duration = Duration::from_secs(28);
/// The number of incidents whose evidence is read at once.
const CONCURRENT_INCIDENTS: usize = 4;
/// The number of a report's first items whose logs are searched for errors.
const SEARCHED_ITEMS_MAX: usize = 20;
const LATE: &str = "the agents did not return all evidence in time";
const WITHOUT_LEADER: &str =
    "this master has no contact with a leader, so recent events may be missing";

/// What both passes over the journal need of the running master.
struct Reader {
    master: Arc<Master>,
    context: Context,
    /// See [`lasting`]. It checks every host, so only a report with an open condition calls it.
    lasting: OnceLock<Option<BTreeSet<Arc<str>>>>,
}

impl Reader {
    fn with_live<T>(&self, request: &Request, read: impl FnOnce(&Live<'_>) -> T) -> T {
        let may_read = |workload: &str| may_read_commands(request, workload);
        let open = |sealed: &Sealed| {
            let plaintext = self.master.keyring.open(COMMAND_CONTEXT, sealed).ok()?;
            Some(String::from_utf8_lossy(&plaintext).into_owned())
        };
        let is_clearing = |key: &str| {
            let lasting = self.lasting.get_or_init(|| lasting(&self.master));
            lasting.as_ref().is_some_and(|keys| !keys.contains(key))
        };
        let context = self.context.clone();
        read(&Live { may_read: &may_read, open: &open, context, is_clearing: &is_clearing })
    }
}

pub(super) async fn handle(
    master: &Arc<Master>,
    parts: &Parts,
    request: Arc<Request>,
) -> Result<Response<Body>, ApiError> {
    let arrival = Instant::now();
    // A follower's journal can lack the very events that the client asks about, as after a restart or in a partition.
    let is_current = match master.leadership.now() {
        LeaderStatus::Leading(_) => true,
        _ if request.get("at").is_some_and(|at| !["", "now"].contains(&at)) => true,
        LeaderStatus::Following(leader) => {
            if let Some(response) = from_leader(master, &leader, parts, arrival).await {
                return Ok(response);
            }
            false
        }
        LeaderStatus::Recovering | LeaderStatus::Electing | LeaderStatus::Stopped(_) => false,
    };
    let (now, permissions) = (master.now(), caller::permissions(master, parts));
    let context =
        Context { now, seed: 0, principal: None, settings: master.queries.settings.clone() };
    let reader = Arc::new(Reader { master: master.clone(), context, lasting: OnceLock::new() });
    let own = reader.clone();
    let read = move |engine: &Engine, request: &Request| {
        own.with_live(request, |live| engine.list_incidents(request, live))
    };
    let (mut report, replayed) =
        master.queries.run(request.clone(), read).await.ok_or_else(reads::busy)??;
    let has_evidence = request.get("evidence") != Some("false");
    let parts = &fan_out::with_memory(parts);
    if has_evidence {
        add_evidence(master, parts, &mut report, arrival + INCIDENTS_DEADLINE).await;
    }
    if has_evidence && report.until >= now.0 && report.host.is_none() {
        report = waiting::add(master, permissions, report).await.ok_or_else(reads::busy)?;
    }
    let explain = move |engine: &Engine, request: &Request| {
        reader.with_live(request, |live| engine.explain(request, live, &(report, replayed)))
    };
    let mut report = master.queries.run(request, explain).await.ok_or_else(reads::busy)??;
    if has_evidence {
        let items = report.causes.iter_mut().take(SEARCHED_ITEMS_MAX);
        let reads = items.map(|item| logs::add_errors(master, parts, item).boxed()).collect();
        let results = read_all(reads, arrival + CAUSES_DEADLINE).await;
        let is_complete = results.is_some_and(|all| !all.contains(&false));
        report.warnings.extend((!is_complete).then(|| LATE.to_owned()));
        report.warnings.dedup();
    }
    report.warnings.extend((!is_current).then(|| WITHOUT_LEADER.to_owned()));
    Ok(body::json(serde_json::to_vec(&report).unwrap_or_default()))
}

/// Lists the keys of the open conditions whose problems may still be present. Only the leader knows them.
fn lasting(master: &Master) -> Option<BTreeSet<Arc<str>>> {
    matches!(master.leadership.now(), LeaderStatus::Leading(_)).then_some(())?;
    let snapshot = Snapshot::latest(master);
    let (state, view) = (&snapshot.machines.scheduler, snapshot.view());
    let open = &state.platform.conditions.open;
    let survey = Survey::new(state, view, Some(&conditions::collect(master, state, view)));
    Some(open.keys().filter(|key| survey.verdict(key).is_some()).cloned().collect())
}

/// Returns the leader's response, if it sends one in time.
async fn from_leader(
    master: &Master,
    leader: &str,
    parts: &Parts,
    arrival: Instant,
) -> Option<Response<Body>> {
    let (request, empty) = (proxy::forwarded(parts).ok()?, body::boxed(Full::new(Bytes::new())));
    let exchange = Box::pin(proxy::exchange(leader, None, proxy::trust(master), request, empty));
    let response = timeout_at(arrival + LEADER_DEADLINE, exchange).await.ok()?.ok()?;
    Some(proxy::relay(response, proxy::JSON, &[]))
}

/// Returns whether the client is an operator of a workload's namespace, or an authenticated administrator.
fn may_read_commands(request: &Request, workload: &str) -> bool {
    let viewer = &request.viewer;
    let namespace =
        if workload.starts_with('/') { Some(prefix_of(workload)) } else { prefix_of_job(workload) };
    namespace.is_some_and(|name| viewer.rights.is_operator_of(name))
        || !viewer.hides_definitions && is_administrator(&viewer.rights)
}

/// Returns the results of all reads, unless one has not ended in time.
async fn read_all<T: Send>(reads: Vec<BoxFuture<'_, T>>, deadline: Instant) -> Option<Vec<T>> {
    let all = futures::stream::iter(reads).buffer_unordered(CONCURRENT_INCIDENTS).collect().boxed();
    timeout_at(deadline, all).await.ok()
}

async fn add_evidence(master: &Arc<Master>, parts: &Parts, report: &mut Report, deadline: Instant) {
    if timeout_at(deadline, usage::discover(master, parts, report).boxed()).await.is_err() {
        report.warnings.push(LATE.into());
        return;
    }
    report.incidents.sort_by_key(|it| it.last);
    let mut related = vec![Vec::new(); report.incidents.len()];
    let mut outages = vec![Vec::<Incident>::new(); report.incidents.len()];
    let mut reads = Vec::new();
    let all = report.incidents.iter_mut().zip(&mut related).zip(&mut outages);
    for ((incident, throttled), earlier) in all.rev() {
        let read = async move {
            *earlier = usage::split_outages(master, parts, incident).await.unwrap_or_default();
            complete(master, parts, incident).await;
            *throttled = throttling::find(master, parts, incident).await.unwrap_or_default();
            for outage in earlier {
                complete(master, parts, outage).await;
                throttled.extend(throttling::find(master, parts, outage).await.unwrap_or_default());
            }
        };
        reads.push(read.boxed());
    }
    if read_all(reads, deadline).await.is_none() {
        report.warnings.push(LATE.into());
    }
    report.incidents.extend(outages.into_iter().flatten());
    for incident in related.into_iter().flatten() {
        let overlaps = |known: &Incident| {
            (&known.name, &known.kind) == (&incident.name, &incident.kind)
                && known.first <= incident.last
                && incident.first <= known.last
        };
        if !report.related.iter().any(overlaps) {
            report.related.push(incident);
        }
    }
}

async fn complete(master: &Arc<Master>, parts: &Parts, incident: &mut Incident) {
    // Only a namespace's framework has a stored log.
    if incident.object == "framework" && !task_usage::names::is_framework(&incident.name) {
        return;
    }
    match incident.code() {
        Some(Code::OUT_OF_MEMORY) if incident.index.is_none() => {
            usage::locate_kills(master, parts, incident).await;
        }
        Some(Code::OUT_OF_MEMORY) => drop(usage::add_memory(master, parts, incident).await),
        Some(Code::DISK_FULL) => drop(usage::add_disk(master, parts, incident).await),
        Some(Code::REQUESTS) => requests::complete(master, parts, incident).await,
        _ => {}
    }
    if incident.is_any(&logs::OF_TASKS) {
        logs::add_output(master, parts, incident).await;
    }
}
