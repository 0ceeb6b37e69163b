//! Adds the last lines of failed tasks, and the ingress's failing requests.

use http::request::Parts;
use query::incidents::Incident;
use task_logs::api::{Entry, Query, Stream};

use crate::frontends::logs::read;
use crate::service::master::Master;

const LINES_MAX: usize = 5;
/// Allows for the difference between the clocks of the masters and an agent.
const MARGIN_MS: u64 = 2000;

pub(super) async fn add_output(master: &Master, parts: &Parts, incident: &mut Incident) {
    let Some(task) = incident.task_id.clone() else { return };
    let query = Query {
        workloads: vec![incident.name.clone()],
        tasks: Some([task].into()),
        // These tasks can have run on since.
        until: ["health-check", "deployment-failed"]
            .contains(&incident.kind.as_str())
            .then(|| (incident.last + MARGIN_MS) * 1000),
        tail: Some(LINES_MAX as u64),
        ..Query::default()
    };
    // A client can have access to the journal, and none to sandboxes.
    let Ok(page) = read(master, parts, query).await else { return };
    let failure = incident
        .host
        .as_ref()
        .and_then(|it| page.failures.get(it))
        .filter(|_| page.entries.is_empty());
    let lines = last_lines(&page.entries)
        .into_iter()
        .chain(failure.map(|it| format!("(unavailable: {it})")));
    incident.add("log", lines);
}

pub(super) async fn add_requests(master: &Master, parts: &Parts, incident: &mut Incident) {
    let query = Query {
        workloads: vec![incident.name.clone()],
        streams: vec![Stream::Error],
        since: Some(incident.first.saturating_sub(super::usage::INTERVAL_MS + MARGIN_MS) * 1000),
        until: Some((incident.last + MARGIN_MS) * 1000),
        tail: Some(LINES_MAX as u64),
        ..Query::default()
    };
    let Ok(page) = read(master, parts, query).await else { return };
    let Some(newest) = page.entries.last() else { return };
    let lines = last_lines(&page.entries);
    // The client, method, address, status and duration precede the cause. An instance's own 5xx has none.
    incident.cause = lines
        .iter()
        .rev()
        .find_map(|it| it.splitn(6, ' ').nth(5).filter(|it| !it.is_empty()))
        .map(str::to_owned);
    incident.task_id = Some(newest.task.clone()).filter(|it| !it.is_empty());
    incident.last = newest.time / 1000;
    incident.first = incident.first.min(incident.last);
    incident.add("requests", lines);
}

fn last_lines(entries: &[Entry]) -> Vec<String> {
    let mut lines: Vec<_> =
        entries.iter().flat_map(Entry::lines).rev().take(LINES_MAX).map(str::to_owned).collect();
    lines.reverse();
    lines
}
