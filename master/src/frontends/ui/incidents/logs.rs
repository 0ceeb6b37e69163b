//! Adds the last lines of failed tasks, and the errors that services have logged during an incident.

use std::cmp::Reverse;

use http::request::Parts;
use platform_state::conditions::Code;
use query::incidents::{ERRORS, Incident};
use task_logs::api::{Entry, Query};

use super::excerpt::{self, ERROR_WORDS};
use crate::frontends::logs::read;
use crate::service::master::Master;

/// The number of a task's last lines that are searched for errors, and how much older than the last one they may be.
const SEARCHED_LINES_MAX: u64 = 200;
const SEARCHED_US_MAX: u64 = 60_000_000;
/// Errors are searched from this long before the start of an incident, until that long after it.
const ERRORS_BEFORE_MS: u64 = 15_000;
const ERRORS_AFTER_MS: u64 = 60_000;
/// An error that was logged this long before is usual, and not shown.
const USUAL_MS: [u64; 2] = [30 * 60_000, 3 * 60_000];
const USUAL_LINES_MAX: u64 = 500;
/// The problems that are explained by the end of one task's output.
pub(super) const OF_TASKS: [Code; 6] = [
    Code::EXITED,
    Code::FAILED,
    Code::DEPLOYMENT_FAILED,
    Code::OUT_OF_MEMORY,
    Code::UNHEALTHY,
    Code::HEALTH_CHECK,
];
/// Allows for the difference between the clocks of the masters and an agent.
pub(super) const MARGIN_MS: u64 = 2000;

pub(super) async fn add_output(master: &Master, parts: &Parts, incident: &mut Incident) {
    let Some(task) = incident.task_id.clone() else { return };
    let query = Query {
        workloads: vec![incident.name.clone()],
        tasks: Some([task].into()),
        // These tasks can have run on since.
        until: incident
            .is_any(&[Code::HEALTH_CHECK, Code::DEPLOYMENT_FAILED])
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

/// Adds the first errors that a workload and its dependencies have logged as a problem began, deepest first. Returns whether no
/// host has failed to respond.
pub(super) async fn add_errors(master: &Master, parts: &Parts, item: &mut Incident) -> bool {
    if !matches!(&*item.object, "service" | "job") || item.code().is_none_or(Code::is_risk) {
        return true;
    }
    let onset = item.onset();
    let before = |milliseconds: u64| Some(onset.saturating_sub(milliseconds) * 1000);
    let query = Query {
        workloads: item.clues.dependencies.iter().chain([&item.name]).cloned().collect(),
        since: before(ERRORS_BEFORE_MS),
        until: Some((item.last.max(onset) + MARGIN_MS).min(onset + ERRORS_AFTER_MS) * 1000),
        grep: Some(format!("(?i){}", ERROR_WORDS.join("|"))),
        ..Query::default()
    };
    let [since, until] = USUAL_MS.map(before);
    let earlier = Query { since, until, tail: Some(USUAL_LINES_MAX), ..query.clone() };
    let pages = futures::join!(read(master, parts, query), read(master, parts, earlier));
    let is_complete = !pages.0.as_ref().is_ok_and(|page| !page.failures.is_empty());
    let [found, usual] = <[_; 2]>::from(pages).map(|page| page.map_or_default(|it| it.entries));
    // A client often times out, and logs that, before the service that it has called.
    let (mut lines, needed) = (lines_of(&found), &item.clues.dependencies);
    lines.sort_by_key(|(workload, _)| Reverse(needed.iter().position(|name| name == workload)));
    let lines = excerpt::errors(&lines, &lines_of(&usual));
    item.add(ERRORS, lines.into_iter().map(|(workload, line)| format!("{workload}: {line}")));
    is_complete
}

fn lines_of(entries: &[Entry]) -> Vec<(&str, &str)> {
    entries.iter().flat_map(|entry| entry.lines().map(|line| (&*entry.workload, line))).collect()
}
