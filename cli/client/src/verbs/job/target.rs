//! Finds the job or run that a command names.

use anyhow::Context;
use routes::types::{Attempt, Job, Run, RunDetail};

use crate::client::Leader;
pub(super) use crate::resolve::workload::job as find;
pub(crate) use crate::resolve::workload::job_if_any as find_if_any;
use crate::say::{chain, say};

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

/// Reads a run's progress, without its definition. Of an array's attempts, it may have only the latest failure.
pub(super) async fn read_progress(
    leader: &Leader,
    name: &str,
    number: u64,
) -> anyhow::Result<RunDetail> {
    leader.call(routes::RUN.at(&run_id(name, number)).query("brief", &true)).await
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

/// Reads a run, and then the retained runs that it repeats, latest first.
pub(super) async fn read_repeated(
    leader: &Leader,
    name: &str,
    number: u64,
) -> anyhow::Result<Vec<RunDetail>> {
    let mut runs = vec![read_run(leader, name, number).await?];
    while let Some(earlier) = runs[runs.len() - 1].run.repeats {
        match read_run(leader, name, earlier).await {
            Ok(detail) => runs.push(detail),
            Err(error) => {
                say(&format!("cannot read the repeated run {earlier}: {}", chain(&error)));
                break;
            }
        }
    }
    Ok(runs)
}

/// Warns if the runs of [`read_repeated`] have produced their results with different images.
pub(super) fn warn_of_mixed_images(runs: &[RunDetail]) {
    let all = runs.iter().rev().map(|detail| &detail.run);
    let mut images: Vec<_> = all
        .filter(|run| run.succeeded > 0 || run.ended_at.is_none())
        .filter_map(|run| Some((run.number, run.image_digest.as_deref()?)))
        .collect();
    images.dedup_by_key(|(_, digest)| *digest);
    if images.len() > 1 {
        let used: Vec<_> =
            images.iter().map(|(number, digest)| format!("{digest} in run {number}")).collect();
        say(&format!("warning: the results come from different images: {}", used.join(", ")));
    }
}
