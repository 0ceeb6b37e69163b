//! Serves `mesolith why`: the journal's incidents, with the evidence that only a running cluster has.

mod logs;
mod usage;
mod waiting;

use std::sync::Arc;
use std::time::Duration;

use futures::{FutureExt, StreamExt};
use http::Response;
use http::request::Parts;
use query::incidents::{Incident, Report};
use query::{Engine, Request};

use super::reads;
use crate::frontends::http::body::{self, ApiError, Body};
use crate::frontends::http::caller;
use crate::service::master::Master;

/// The time for reading evidence from agents, and the number of incidents for which that happens at once.
const EVIDENCE_TIMEOUT: Duration = Duration::from_secs(8);
const CONCURRENT_INCIDENTS: usize = 4;

pub(super) async fn handle(
    master: &Arc<Master>,
    parts: &Parts,
    request: Arc<Request>,
) -> Result<Response<Body>, ApiError> {
    let (now, permissions) = (master.now(), caller::permissions(master, parts));
    let read = move |engine: &Engine, request: &Request| engine.incidents(request, now);
    let mut report = master.queries.run(request.clone(), read).await.ok_or_else(reads::busy)??;
    let has_evidence = request.get("evidence") != Some("false");
    if has_evidence {
        add_evidence(master, parts, &mut report).await;
    }
    if has_evidence && report.until >= now.0 && report.host.is_none() {
        report = waiting::add(master, permissions, report).await.ok_or_else(reads::busy)?;
    }
    Ok(body::json(serde_json::to_vec(&report).unwrap_or_default()))
}

async fn add_evidence(master: &Arc<Master>, parts: &Parts, report: &mut Report) {
    usage::discover(master, parts, report).await;
    report.incidents.sort_by_key(|it| it.last);
    let mut reads = Vec::new();
    for incident in report.incidents.iter_mut().rev() {
        reads.push(complete(master, parts, incident).boxed());
    }
    let all = futures::stream::iter(reads).buffer_unordered(CONCURRENT_INCIDENTS).count().boxed();
    if tokio::time::timeout(EVIDENCE_TIMEOUT, all).await.is_err() {
        report.warnings.push("the agents did not return all evidence in time".into());
    }
    report.incidents.sort_by_key(|it| it.last);
}

async fn complete(master: &Arc<Master>, parts: &Parts, incident: &mut Incident) {
    if incident.kind == "out-of-memory" && incident.index.is_none() {
        usage::locate_kills(master, parts, incident).await;
    } else if incident.kind == "out-of-memory" {
        usage::add_memory(master, parts, incident).await;
    } else if incident.kind == "disk-full" {
        usage::add_disk(master, parts, incident).await;
    }
    match incident.kind.as_str() {
        "requests" => logs::add_requests(master, parts, incident).await,
        "exited" | "failed" | "deployment-failed" | "out-of-memory" | "unhealthy"
        | "health-check" => {
            logs::add_output(master, parts, incident).await;
        }
        _ => {}
    }
}
