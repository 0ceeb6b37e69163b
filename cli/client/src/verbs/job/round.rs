//! Waits until the latest round of a pipeline reaches a job.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::bail;
use routes::types::{Job, Run, RunCause, RunState};

use super::target::read_progress;
use crate::client::{Leader, ServiceError};
use crate::resolve::workload::{brief_job_if_any, watch_job};

/// The pause between the polls that confirm that a round has stopped.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Jobs are read one by one, so a round that moves on in between can seem to have stopped.
const IDLE_POLLS_MAX: u32 = 4;

/// The run of each job without parents.
type Round = BTreeMap<String, u64>;

/// Returns the number of the job's run in the latest round, or of a manual run that is more recent.
pub(super) async fn reach(leader: &Leader, job: &Job) -> anyhow::Result<u64> {
    let (name, latest) = (&job.summary.name, job.summary.latest_run);
    let (mut round, mut due) = (Round::new(), String::new());
    for Job { summary, .. } in pipeline(leader, name).await?.values() {
        if summary.parents.is_empty() && summary.latest_run > 0 {
            let run = read_progress(leader, &summary.name, summary.latest_run).await?.run;
            round.extend(run.round);
            due = due.max(run.due);
        }
    }
    let is_more_recent = |run: &Run| {
        run.number == latest
            && run.cause == RunCause::Manual
            && run.started_at.as_ref().is_none_or(|started| *started >= due)
    };
    if round.is_empty() || job.summary.runs.iter().any(is_more_recent) {
        return Ok(latest);
    }
    let mut idle_polls = 0;
    while idle_polls < IDLE_POLLS_MAX {
        let mut jobs = pipeline(leader, name).await?;
        let active = jobs.values().find(|job| match run_in(job, &round) {
            Some(run) => run.ended_at.is_none() && job.summary.name != *name,
            None => job.summary.runs.iter().any(|run| run.ended_at.is_none()),
        });
        if let Some(active) = active {
            wait_for_change(leader, active).await?;
            idle_polls = 0;
            continue;
        }
        let own = jobs.remove(name);
        for (parent, job) in &jobs {
            let stops = |run: &&Run| match run.state {
                RunState::Succeeded => false,
                RunState::Failed => !job.spec.soft_error,
                _ => true,
            };
            if let Some(Run { number, state, .. }) = run_in(job, &round).filter(stops) {
                bail!("the round ended before {name}: run {number} of {parent} {state}");
            }
        }
        idle_polls += 1;
        if let Some(run) = own.as_ref().and_then(|job| run_in(job, &round))
            && idle_polls > 1
        {
            return Ok(run.number);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    bail!(
        "the latest round does not reach {name}: a job is suspended, is newer than the round, or waits for \
         another parent; see `mesolith job show {name}`"
    )
}

/// Waits until a run of a job has started or ended, or the job is deleted.
async fn wait_for_change(leader: &Leader, known: &Job) -> anyhow::Result<()> {
    let active = |job: &Job| {
        Vec::from_iter(
            job.summary.runs.iter().filter(|run| run.ended_at.is_none()).map(|run| run.number),
        )
    };
    let mut watch = watch_job(leader, &known.summary.name);
    loop {
        match watch.next().await {
            Ok(job) if active(&job) == active(known) => {}
            Err(error) if !ServiceError::is_not_found(&error) => return Err(error),
            _ => return Ok(()),
        }
    }
}

/// Reads a job and its visible ancestors.
async fn pipeline(leader: &Leader, name: &str) -> anyhow::Result<BTreeMap<String, Job>> {
    let (mut jobs, mut open) = (BTreeMap::new(), vec![name.to_owned()]);
    while let Some(name) = open.pop() {
        if !jobs.contains_key(&name)
            && let Some(job) = brief_job_if_any(leader, &name).await?
        {
            open.extend(job.summary.parents.iter().cloned());
            jobs.insert(name, job);
        }
    }
    Ok(jobs)
}

/// Returns a job's latest run in a round. If it has skipped the round, its next run stands for it.
fn run_in<'a>(job: &'a Job, round: &Round) -> Option<&'a Run> {
    let runs = |is_match: fn(&u64, &u64) -> bool| {
        job.summary.runs.iter().filter(move |run| {
            let mut roots = run.round.iter();
            !run.round.is_empty()
                && roots.all(|(root, own)| round.get(root).is_none_or(|it| is_match(own, it)))
        })
    };
    runs(u64::eq)
        .max_by_key(|run| run.number)
        .or_else(|| runs(u64::ge).min_by_key(|run| run.number))
}
