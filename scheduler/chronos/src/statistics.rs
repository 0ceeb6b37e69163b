//! Chronos's run time statistics, over the retained runs, and its dependency graph.

use std::fmt::Write;

use scheduler_admission::Context;
use scheduler_admission::json::timestamp;
use scheduler_core::model::{Job, RunOutcome};
use serde_json::{Value, json};

use crate::views::status_and_state;

const PERCENTILES: [(&str, usize); 5] = [
    ("median", 50),
    ("75thPercentile", 75),
    ("95thPercentile", 95),
    ("98thPercentile", 98),
    ("99thPercentile", 99),
];

/// Returns the statistics of the successful runs, in milliseconds.
fn histogram(job: &Job) -> Value {
    let durations = job.history.iter().filter_map(|run| match run.outcome? {
        (at, RunOutcome::Succeeded) => Some(at.since_ms(run.started_at?)),
        _ => None,
    });
    let mut durations: Vec<u64> = durations.collect();
    durations.sort_unstable();
    let (count, sum) = (durations.len(), durations.iter().sum::<u64>());
    let percentile = |(name, part): (&'static str, usize)| {
        (name, json!(*durations.get(count * part / 100).unwrap_or(&0) as f64))
    };
    let others = [("mean", json!(sum as f64 / count.max(1) as f64)), ("count", json!(count))];
    PERCENTILES.into_iter().map(percentile).chain(others).collect()
}

pub(crate) fn of_job(context: Context<'_>, job: &Job) -> Value {
    let attempts = job.history.iter().rev().filter_map(|it| it.results.front());
    let history = attempts.filter_map(|attempt| {
        let end = attempt.end.as_ref()?;
        Some(json!({
            "taskId": &*attempt.task, "jobName": &*job.name, "slaveId": context.view.cluster.agent_text(attempt.agent),
            "startTime": timestamp(attempt.launched_at), "endTime": timestamp(end.at),
            "duration": format!("PT{}S", end.at.since_ms(attempt.launched_at) as f64 / 1000.0),
            "status": if attempt.has_succeeded() { "Success" } else { "Fail" },
        }))
    });
    json!({"histogram": histogram(job), "taskStatHistory": history.collect::<Value>()})
}

/// Ranks the jobs by one statistic, in seconds. Returns `None` if its name is unknown.
pub(crate) fn ranking(context: Context<'_>, name: &str) -> Option<Value> {
    (name == "mean" || PERCENTILES.iter().any(|(it, _)| *it == name)).then_some(())?;
    let seconds = |job: &Job| histogram(job)[name].as_f64().unwrap_or_default() / 1000.0;
    let mut ranked: Vec<_> = context.jobs().map(|it| (seconds(it), &it.name)).collect();
    ranked.sort_by(|a, b| b.0.total_cmp(&a.0));
    Some(
        ranked
            .into_iter()
            .map(|(time, name)| json!({"jobNameLabel": &**name, "time": time}))
            .collect(),
    )
}

/// Names contain no commas or quotes, so neither format needs escapes.
pub(crate) fn graph(context: Context<'_>, is_dot: bool) -> String {
    let mut text = String::new();
    for job in context.jobs() {
        let (name, (status, state)) = (&job.name, status_and_state(job));
        let _ = if is_dot {
            writeln!(text, "  \"{name}\";")
        } else {
            writeln!(text, "node,{name},{status},{state}")
        };
    }
    for (name, parent) in
        context.jobs().flat_map(|job| job.spec.parents().iter().map(|it| (&job.name, it)))
    {
        let _ = if is_dot {
            writeln!(text, "  \"{parent}\" -> \"{name}\";")
        } else {
            writeln!(text, "link,{parent},{name}")
        };
    }
    if is_dot { format!("digraph G {{\n{text}}}\n") } else { text }
}
