//! Renders jobs in Chronos's form.

use scheduler_admission::Context;
use scheduler_admission::json::{Fields, timestamp};
use scheduler_core::model::{Job, Trigger};
use serde_json::Value;

use crate::definition::listed_schedule;
use crate::describe::document;

/// Renders a job as Chronos does.
pub(crate) fn chronos(context: Context<'_>, job: &Job) -> Value {
    let (mut view, totals) =
        (document(&job.name, &context.shown_job(&job.name, &job.spec)), job.totals);
    if let Some(schedule) = listed_schedule(job) {
        view.set("schedule", schedule);
    }
    let uris: Value = view["fetch"].items().iter().map(|it| it["uri"].clone()).collect();
    view.set("uris", uris);
    for artifact in view["fetch"].as_array_mut().into_iter().flatten() {
        artifact.set("output_file", artifact["destPath"].clone());
    }
    view.set("disabled", is_disabled(job));
    view.set("successCount", totals.successes);
    view.set("errorCount", totals.errors);
    view.set("errorsSinceLastSuccess", totals.errors_since_success);
    view.set("lastSuccess", totals.last_success.map_or_default(timestamp));
    view.set("lastError", totals.last_error.map_or_default(timestamp));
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
pub fn status_and_state(job: &Job) -> (&'static str, &'static str) {
    let status = match (job.totals.errors_since_success, job.totals.successes) {
        (0, 0) => "fresh",
        (0, _) => "success",
        _ => "failure",
    };
    let is_running = job.started().any(|it| !it.running.is_empty());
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
