//! Renders jobs and runs, in Chronos's form and in Mesolith's.

use std::sync::Arc;

use marathon::Context;
use marathon::json::{Fields, timestamp};
use scheduler_core::jobs::{Calendar, demand};
use scheduler_core::model::{Attempt, Job, JobSpec, Run, RunCause, RunOutcome, Trigger, Verdict};
use scheduler_core::placement::explain;
use serde_json::{Value, json};
use statemachine::Time;

use crate::definition::{document, listed_schedule};

/// The number of future run times that responses show.
const NEXT_RUNS: usize = 3;
/// The number of a run's active attempts that responses show.
const ATTEMPTS_MAX: usize = 100;

pub(crate) fn visible(context: Context<'_>) -> impl Iterator<Item = &Arc<Job>> {
    context.state.jobs.values().filter(move |it| !it.is_removed && context.may_view(&it.spec.task))
}

/// Renders a job as Chronos does.
pub(crate) fn chronos(job: &Job) -> Value {
    let (mut view, totals) = (document(&job.spec), job.totals);
    if let Some(schedule) = listed_schedule(job) {
        view.set("schedule", schedule);
    }
    let uris: Value = view["fetch"].items().iter().map(|it| it["uri"].clone()).collect();
    view.set("uris", uris);
    view.set("disabled", is_disabled(job));
    view.set("successCount", totals.successes);
    view.set("errorCount", totals.errors);
    view.set("errorsSinceLastSuccess", totals.errors_since_success);
    view.set("lastSuccess", totals.last_success.map(timestamp).unwrap_or_default());
    view.set("lastError", totals.last_error.map(timestamp).unwrap_or_default());
    for field in ["executor", "executorFlags"] {
        view.set(field, "");
    }
    view.set("async", false);
    if view["mesolith"].entries().next().is_none() {
        view.extract("mesolith");
    }
    view
}

/// Chronos disables a job whose schedule is exhausted.
pub(crate) fn is_disabled(job: &Job) -> bool {
    job.spec.is_suspended || matches!(job.spec.trigger, Trigger::Schedule(_)) && job.next.is_none()
}

/// Returns Chronos's words for the latest result and for what the job is doing.
pub(crate) fn status_and_state(job: &Job) -> (&'static str, &'static str) {
    let status = match (job.totals.errors_since_success, job.totals.successes) {
        (0, 0) => "fresh",
        (0, _) => "success",
        _ => "failure",
    };
    let is_running = job.active.values().any(|it| !it.running.is_empty());
    (
        status,
        if is_running {
            "running"
        } else if job.active.is_empty() {
            "idle"
        } else {
            "queued"
        },
    )
}

/// Formats the next run times in the schedule's zone.
pub(crate) fn next_runs(spec: &JobSpec, next: Option<Time>, count: usize) -> Vec<String> {
    let Trigger::Schedule(schedule) = &spec.trigger else { return Vec::new() };
    let Ok(calendar) = Calendar::new(schedule) else { return Vec::new() };
    calendar.starting_at(next).take(count.min(NEXT_RUNS)).map(|it| calendar.format(it)).collect()
}

/// Renders a job for lists.
pub(crate) fn summary(job: &Job) -> Value {
    let (document, (status, state), totals) =
        (document(&job.spec), status_and_state(job), job.totals);
    let runs = job.history.iter().chain(job.active.values());
    json!({
        "name": &*job.name,
        "state": if job.spec.is_suspended && job.active.is_empty() { "suspended" } else { state },
        "status": status,
        "suspended": job.spec.is_suspended,
        "schedule": document["schedule"],
        "timeZone": document["scheduleTimeZone"],
        "parents": document["parents"].items(),
        "next": job.next.map(timestamp),
        "priority": job.spec.task.priority,
        "successes": totals.successes,
        "errors": totals.errors,
        "missed": totals.missed,
        "overlaps": totals.overlaps,
        "runs": runs.map(|it| run(it)).collect::<Value>(),
    })
}

/// Renders everything about a job.
pub(crate) fn detail(context: Context<'_>, job: &Job) -> Value {
    let mut view = summary(job);
    let runs = job.history.iter().chain(job.active.values());
    view.set("runs", runs.map(|it| with_attempts(context, it)).collect::<Value>());
    view.set("definition", document(&job.spec));
    view.set("nextRuns", next_runs(&job.spec, job.next, NEXT_RUNS));
    view.set("satisfiedParents", job.satisfied.iter().map(|it| &**it).collect::<Value>());
    view.set("children", context.state.children_of(&job.name).map(|it| &**it).collect::<Value>());
    let skip = |it: &scheduler_core::model::Skip| {
        let cause = if it.is_overlap { "overlap" } else { "missed" };
        json!({"first": timestamp(it.first), "count": it.count, "cause": cause})
    };
    view.set("skips", job.skips.iter().map(skip).collect::<Value>());
    view.set("reason", demand(context.view, job).map(|it| explain(context.view, &it).to_string()));
    let framework = context.state.framework.and_then(|it| context.view.cluster.frameworks.get(&it));
    view.set("frameworkId", framework.map(|it| &*it.wire_id));
    view
}

fn run(run: &Run) -> Value {
    let state = match run.outcome.map(|(_, it)| it) {
        Some(RunOutcome::Succeeded) => "succeeded",
        Some(RunOutcome::Failed) => "failed",
        Some(RunOutcome::Cancelled) => "cancelled",
        Some(RunOutcome::Replaced) => "replaced",
        None if run.stopping.is_some() => "stopping",
        None if !run.running.is_empty() => "running",
        None if !run.retries.is_empty() => "retrying",
        None => "waiting",
    };
    let cause = match run.cause {
        RunCause::Schedule => "schedule",
        RunCause::Parents => "parents",
        RunCause::Manual => "manual",
    };
    json!({
        "number": run.number, "state": state, "cause": cause, "due": timestamp(run.due),
        "startedAt": run.started_at.map(timestamp), "endedAt": run.outcome.map(|(at, _)| timestamp(at)),
        "count": run.count, "running": run.running.len(), "succeeded": run.succeeded, "failed": run.failed,
    })
}

fn with_attempts(context: Context<'_>, of: &Run) -> Value {
    let active = of.running.values().chain(of.retries.values()).take(ATTEMPTS_MAX);
    let mut attempts: Vec<&Attempt> = of.results.iter().chain(active).collect();
    attempts.sort_by_key(|it| it.index);
    let mut view = run(of);
    view.set("arguments", of.arguments.as_deref());
    view.set("tasks", attempts.into_iter().map(|it| attempt(context, it)).collect::<Value>());
    view
}

fn attempt(context: Context<'_>, attempt: &Attempt) -> Value {
    let (cluster, end) = (context.view.cluster, attempt.end.as_ref());
    let state =
        end.map(|it| it.state).or_else(|| Some(context.state.task(cluster, &attempt.task)?.state));
    let state = state.and_then(|it| protocol::v1::TaskState::try_from(it as i32).ok());
    let retry_at =
        end.and_then(
            |it| if let Verdict::Retry(at) = it.verdict { Some(timestamp(at)) } else { None },
        );
    json!({
        "index": attempt.index, "attempt": attempt.number, "taskId": &*attempt.task,
        "agentId": cluster.agent_text(attempt.agent),
        "host": cluster.agents.get(&attempt.agent).map(|it| &*it.description.hostname),
        "state": state.map(|it| it.as_str_name()), "message": end.map(|it| &*it.message), "retryAt": retry_at,
        "launchedAt": timestamp(attempt.launched_at), "endedAt": end.map(|it| timestamp(it.at)),
    })
}
