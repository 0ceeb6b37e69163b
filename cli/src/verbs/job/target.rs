//! Finds the job or run that a command names.

use anyhow::Context;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use scheduler_api::types::{Attempt, Job, Jobs, Run, RunDetail, Runs};

use crate::client::{Leader, ServiceError};

pub(crate) fn encode(text: &str) -> String {
    utf8_percent_encode(text, NON_ALPHANUMERIC).to_string()
}

/// Reads a job's details, if it exists.
pub(crate) async fn find_if_any(leader: &Leader, name: &str) -> anyhow::Result<Option<Job>> {
    // Other names would select another route.
    if name.is_empty() || name.contains('/') {
        return Ok(None);
    }
    match leader.workloads(&format!("jobs/{}", encode(name))).await {
        Err(error) if ServiceError::is_not_found(&error) => Ok(None),
        found => found.map(Some),
    }
}

/// Reads a job's details, or fails with the names that are similar.
pub(super) async fn find(leader: &Leader, name: &str) -> anyhow::Result<Job> {
    if let Some(job) = find_if_any(leader, name).await? {
        return Ok(job);
    }
    let all: Jobs = leader.workloads("jobs").await?;
    let near = replay::near(name, all.jobs.iter().map(|it| it.name.as_str()));
    let (name, place) = (name.to_owned(), "in this cluster".into());
    Err(replay::Unknown { what: "job", name, place, near }.into())
}

/// Returns the route of a run.
pub(super) fn route(name: &str, number: u64) -> String {
    format!("runs/{}/{number}", encode(name))
}

/// Reads a run.
pub(super) async fn read_run(
    leader: &Leader,
    name: &str,
    number: u64,
) -> anyhow::Result<RunDetail> {
    leader.workloads(&route(name, number)).await
}

/// Returns `number`, or else that of the latest run that has started.
pub(super) fn select(job: &Job, number: Option<u64>) -> anyhow::Result<u64> {
    let latest = job.summary.runs.iter().max_by_key(|it| (it.started_at.is_some(), it.number));
    number.or(latest.map(|it| it.number)).context("the job has not run yet")
}

/// Reads all retained runs with a number above `after`.
pub(super) async fn runs_after(
    leader: &Leader,
    name: &str,
    after: u64,
) -> anyhow::Result<Vec<Run>> {
    let (mut all, mut next) = (Vec::new(), Some(after));
    while let Some(after) = next {
        let page: Runs =
            leader.workloads(&format!("jobs/{}/runs?after={after}", encode(name))).await?;
        all.extend(page.runs);
        next = page.next;
    }
    Ok(all)
}

/// Returns the tasks of a run that the master retains.
pub(super) fn tasks(run: &Run) -> &[Attempt] {
    run.tasks.as_deref().unwrap_or_default()
}
