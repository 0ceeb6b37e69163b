//! Adds the last lines of failed tasks, and the errors that services have logged during an incident.

use http::request::Parts;
use query::incidents::Incident;
use task_logs::api::{Entry, Query};

use super::excerpt::{self, ERROR_WORDS};
use crate::frontends::logs::read;
use crate::service::master::Master;

/// The number of a task's last lines that are searched for errors, and how much older than the last one they may be.
const SEARCHED_LINES_MAX: u64 = 200;
const SEARCHED_US_MAX: u64 = 60_000_000;
/// Errors are searched from this long before the start of an incident, until that long after it.
const ERRORS_BEFORE_MS: u64 = 5000;
const ERRORS_AFTER_MS: u64 = 60_000;
/// Allows for the difference between the clocks of the masters and an agent.
pub(super) const MARGIN_MS: u64 = 2000;

pub(super) async fn add_output(master: &Master, parts: &Parts, incident: &mut Incident) {
    let Some(task) = incident.task_id.clone() else { return };
    let query = Query {
        workloads: vec![incident.name.clone()],
        tasks: Some([task].into()),
        // These tasks can have run on since.
        until: ["health-check", "deployment-failed"]
            .contains(&incident.kind.as_str())
            .then(|| (incident.last + MARGIN_MS) * 1000),
        tail: Some(SEARCHED_LINES_MAX),
        ..Query::default()
    };
    // A client can have access to the journal, and none to sandboxes.
    let Ok(page) = read(master, parts, query).await else { return };
    let failure = incident
        .host
        .as_ref()
        .and_then(|it| page.failures.get(it))
        .filter(|_| page.entries.is_empty());
    let since = page.entries.last().map_or(0, |last| last.time.saturating_sub(SEARCHED_US_MAX));
    let recent = page.entries.iter().filter(|entry| entry.time >= since);
    let lines: Vec<&str> = recent.flat_map(Entry::lines).collect();
    let unavailable = failure.map(|it| format!("(unavailable: {it})"));
    incident.add("log", excerpt::ending(&lines).into_iter().chain(unavailable));
}

/// Returns the errors that each of some services has logged as an incident began.
pub(super) async fn errors(
    master: &Master,
    parts: &Parts,
    services: &[String],
    incident: &Incident,
) -> Vec<Vec<String>> {
    let start = incident.first.max(incident.clues.onset);
    let query = Query {
        workloads: services.to_vec(),
        since: Some(start.saturating_sub(ERRORS_BEFORE_MS) * 1000),
        until: Some((incident.last + MARGIN_MS).min(start + ERRORS_AFTER_MS) * 1000),
        grep: Some(format!("(?i){}", ERROR_WORDS.join("|"))),
        ..Query::default()
    };
    let entries = read(master, parts, query).await.map_or_default(|page| page.entries);
    let of_service = |service: &String| {
        let own = entries.iter().filter(|entry| entry.workload == *service);
        excerpt::errors(&own.flat_map(Entry::lines).collect::<Vec<_>>())
    };
    services.iter().map(of_service).collect()
}

/// Adds the errors of the services that an unexplained incident depends on.
pub(super) async fn add_dependencies(master: &Master, parts: &Parts, incident: &mut Incident) {
    let services = incident.clues.dependencies.clone();
    if services.is_empty() {
        return;
    }
    let found = errors(master, parts, &services, incident).await;
    let lines = services.iter().zip(found).flat_map(|(service, lines)| {
        lines.into_iter().map(move |line| format!("{service}: {line}"))
    });
    incident.add("errors", lines);
}
