//! The status updates that `task show` lists.
//!
//! As in Mesos, a master keeps only the latest of consecutive updates with the same state, so every health check
//! result overwrites the time at which the task started running. The first update is read from the journal.

use event_log::{Fact, Line};
use protocol::v1::task_status::Reason;
use protocol::v1::{Task, TaskStatus};
use serde::{Deserialize, Serialize};

use super::details;
use crate::client::Leader;
use crate::table::{Row, or_dash};

/// Maximum number of events read. The start of a task with more updates is not found.
const EVENTS_MAX: usize = 10_000;
const RUNNING: &str = "TASK_RUNNING";
const UPDATED: &str = "TaskUpdated";

#[derive(Serialize)]
pub(super) struct Update {
    time: String,
    state: &'static str,
    source: String,
    reason: Option<String>,
    message: String,
}

#[derive(Deserialize)]
struct Page {
    items: Vec<Line>,
}

impl Row for Update {
    const HEADINGS: &'static [&'static str] = &["TIME", "STATE", "SOURCE", "MESSAGE"];

    fn cells(&self) -> Vec<String> {
        let reason = self.reason.as_deref().unwrap_or_default();
        let message = if self.message.is_empty() { reason } else { &self.message };
        [&self.time, self.state, &self.source, message].map(or_dash).into()
    }
}

/// Returns the task's updates, including the first `TASK_RUNNING` if a later one replaced it.
pub(super) async fn list(leader: &Leader, task: &Task) -> Vec<Update> {
    let mut updates: Vec<_> = task.statuses.iter().map(from_status).collect();
    if let Some(position) = updates.iter().position(|it| it.state == RUNNING) {
        // Reading the journal requires permission to view everything, and the launch may be pruned.
        match replaced_start(leader, task).await {
            Ok(Some(first)) => updates.insert(position, first),
            Ok(None) => {}
            Err(error) => tracing::debug!(%error, "cannot read the task's earlier updates"),
        }
    }
    updates
}

/// Returns the cause of the latest failed health check, unless the task has passed one since.
pub(super) fn health_failure(task: &Task) -> Option<String> {
    let results = task.statuses.iter().rev().filter(|it| it.healthy.is_some());
    let mut failures = results.take_while(|it| it.healthy == Some(false));
    let check = failures.find(|it| it.reason() == Reason::TaskHealthCheckStatusUpdated)?;
    check.message.clone().filter(|it| !it.is_empty())
}

fn from_status(status: &TaskStatus) -> Update {
    Update {
        time: status.timestamp.map_or_default(details::time),
        state: status.state().as_str_name(),
        source: status.source.map_or("", |_| status.source().as_str_name()).into(),
        reason: status.reason.map(|_| status.reason().as_str_name().into()),
        message: status.message().to_owned(),
    }
}

/// Returns the first `TASK_RUNNING` of the task's latest launch, if the next update replaced it.
async fn replaced_start(leader: &Leader, task: &Task) -> anyhow::Result<Option<Update>> {
    let events = [UPDATED, "TaskLaunched", "GroupLaunched", "TaskAdopted"];
    let mut parameters = vec![
        ("task", task.task_id.value.clone()),
        ("framework", task.framework_id.value.clone()),
        ("order", "desc".into()),
        ("limit", EVENTS_MAX.to_string()),
    ];
    parameters.extend(events.map(|name| ("event", name.to_owned())));
    let Page { items } = leader.query("log", &parameters).await?;
    let Some(launch) = items.iter().position(|it| it.event != UPDATED) else { return Ok(None) };
    let fact = |line: &Line, name: &str| line.facts.get(name).map(Fact::to_string);
    let is_running = |line: &&Line| fact(line, "state").is_some_and(|it| it == RUNNING);
    let mut updates = items[..launch].iter().rev();
    let first =
        updates.find(is_running).filter(|_| updates.next().is_some_and(|it| is_running(&it)));
    let Some(first) = first else { return Ok(None) };
    let time = humantime::parse_rfc3339(first.time.as_deref().unwrap_or_default())?;
    Ok(Some(Update {
        time: humantime::format_rfc3339_seconds(time).to_string(),
        state: RUNNING,
        source: fact(first, "source").unwrap_or_default(),
        reason: fact(first, "reason"),
        message: fact(first, "message").unwrap_or_default(),
    }))
}
