//! Renders the queue of services and jobs.

use routes::types::{Queue, QueueCause, QueueEntry, QueueKind, TaskResources};
use scheduler_admission::Context;
use scheduler_admission::json::timestamp;
use scheduler_core::model::Workload;
use scheduler_core::queue::{Cause, Entry, list};

pub(crate) fn queue(context: Context<'_>) -> Queue {
    let is_visible = |workload: &Workload| match workload {
        Workload::Service(id) => context.any_service(id).is_ok(),
        Workload::Job(name) => context.job(name).is_ok(),
    };
    let listing = list(context.state, context.view, &is_visible);
    let entries = listing.entries.into_iter().map(|it| entry(context, it)).collect();
    Queue { total: listing.total, entries }
}

fn entry(context: Context<'_>, entry: Entry) -> QueueEntry {
    let (kind, name) = match &entry.workload {
        Workload::Service(id) => (QueueKind::Service, id.to_string()),
        Workload::Job(name) => (QueueKind::Job, name.to_string()),
    };
    let [cpus, mem, disk, gpus] = entry.amounts.thousandths().map(|it| it as f64 / 1000.0);
    QueueEntry {
        position: entry.position,
        kind,
        name,
        run: entry.run,
        role: entry.role.to_string(),
        priority: entry.urgency.priority,
        replacement: entry.urgency.is_replacement,
        gang: entry.is_gang,
        tasks: entry.tasks,
        resources: TaskResources { cpus, mem, disk, gpus },
        time_limit: entry.time_limit_ms.map(|it| it as f64 / 1000.0),
        since: timestamp(entry.since),
        cause: match entry.cause {
            Cause::Starting => QueueCause::Starting,
            Cause::Resources => QueueCause::Resources,
            Cause::Constraint => QueueCause::Constraint,
            Cause::Agents => QueueCause::Agents,
            Cause::Held => QueueCause::Held,
            Cause::Quota => QueueCause::Quota,
            Cause::Unsatisfiable => QueueCause::Unsatisfiable,
            Cause::Turn => QueueCause::Turn,
            Cause::Concurrency => QueueCause::Concurrency,
            Cause::Backoff => QueueCause::Backoff,
        },
        reason: entry.reason,
        expected_start: entry.start.map(timestamp),
        held_on: entry.held_on.iter().map(|it| context.hostname(*it).to_owned()).collect(),
    }
}
