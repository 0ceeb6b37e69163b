//! Finds the job or run that a command names.

use anyhow::Context;
use scheduler_api::types::{Attempt, Job, Run, RunDetail};

use crate::client::{Leader, ServiceError};

/// Reads a job's details, if it exists.
pub(crate) async fn find_if_any(leader: &Leader, name: &str) -> anyhow::Result<Option<Job>> {
    // Other names would select another route.
    if name.is_empty() || name.contains('/') {
        return Ok(None);
    }
    match leader.call(routes::JOB.at(name)).await {
        Err(error) if ServiceError::is_not_found(&error) => Ok(None),
        found => found.map(Some),
    }
}

/// Reads a job's details, or fails with the names that are similar.
pub(super) async fn find(leader: &Leader, name: &str) -> anyhow::Result<Job> {
    if let Some(job) = find_if_any(leader, name).await? {
        return Ok(job);
    }
    let all = leader.call(routes::JOBS).await?;
    let near = replay::near(name, all.jobs.iter().map(|it| it.name.as_str()));
    Err(crate::verbs::why::unknown(leader, "job", name, near).await.into())
}

/// Returns the id of a run in a path.
pub(super) fn run_id(name: &str, number: u64) -> String {
    format!("{name}/{number}")
}

/// Reads a run.
pub(super) async fn read_run(
    leader: &Leader,
    name: &str,
    number: u64,
) -> anyhow::Result<RunDetail> {
    leader.call(routes::RUN.at(&run_id(name, number))).await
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
        let page = leader.call(routes::RUNS.at(name).query("after", &after)).await?;
        all.extend(page.runs);
        next = page.next;
    }
    Ok(all)
}

/// Reads all attempts of a run, or of one of its indexes, in order.
pub(super) async fn attempts(
    leader: &Leader,
    (name, number): (&str, u64),
    index: Option<u32>,
) -> anyhow::Result<Vec<Attempt>> {
    let (mut all, mut next) = (Vec::new(), Some(0));
    while let Some(from) = next {
        let (range, first) = index.map_or(("from", from), |index| ("index", index));
        let page =
            leader.call(routes::ATTEMPTS.at(&run_id(name, number)).query(range, &first)).await?;
        all.extend(page.attempts);
        next = page.next;
    }
    Ok(all)
}

/// Returns the tasks of a run that the master retains.
pub(super) fn tasks(run: &Run) -> &[Attempt] {
    run.tasks.as_deref().unwrap_or_default()
}
