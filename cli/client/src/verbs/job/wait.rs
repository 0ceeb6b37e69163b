//! `mesolith job wait`, and how other commands follow a run to its end.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, ensure};
use clap::Args;
use routes::types::{Run, RunDetail, RunState};

use super::logs::print_attempts;
use super::target::{run_id, runs_after, tasks};
use crate::client::Leader;
use crate::exit;
use crate::resolve::workload::{brief_job, watch_job};
use crate::say::say;
use crate::verbs::logs::TaskOutput;

/// How often the output of a running task is read.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Waiting for a run outlasts an outage of the masters of this length.
pub(super) const OUTAGE_TIMEOUT: Duration = Duration::from_secs(120);
/// The exit code of `timeout(1)`.
const TIMED_OUT: u8 = 124;
/// The number of unsuccessful runs that `--all` names.
const NAMED_MAX: usize = 20;

/// Wait until a run has ended, and exit with 0 if it has succeeded
#[derive(Debug, Args)]
pub(super) struct Wait {
    /// Job name
    #[arg(value_name = "JOB")]
    name: String,

    /// Number of the run [default: the latest; with parents, that of the pipeline's latest round]
    #[arg(long, value_name = "NUMBER")]
    run: Option<u64>,

    /// Wait for the runs that are active now, and exit with 0 if all retained runs have succeeded or were repeated
    #[arg(long, conflicts_with = "run")]
    all: bool,

    /// Exit with 124 after this long. The run continues
    #[arg(long, value_name = "DURATION", value_parser = protocol::duration_text::parse)]
    timeout: Option<Duration>,
}

impl Wait {
    pub(super) async fn run(self, leader: &Leader) -> anyhow::Result<ExitCode> {
        let job = brief_job(leader, &self.name).await?;
        let waited = Box::pin(async {
            let mut latest = job.summary.latest_run;
            if self.run.is_none() && !job.summary.parents.is_empty() {
                let patient = leader.clone().with_retry_timeout(OUTAGE_TIMEOUT);
                let reached = super::round::reach(&patient, &job).await?;
                latest = if self.all { latest.max(reached) } else { reached };
            }
            ensure!(latest > 0, "the job has not run yet");
            if self.all {
                wait_for_all(leader, &self.name, latest).await
            } else {
                follow(leader, &self.name, self.run.unwrap_or(latest), false).await
            }
        });
        let Some(timeout) = self.timeout else { return waited.await };
        tokio::time::timeout(timeout, waited).await.unwrap_or_else(|_| {
            say("the timeout has passed, and the run continues");
            Ok(TIMED_OUT.into())
        })
    }
}

async fn wait_for_all(leader: &Leader, name: &str, latest: u64) -> anyhow::Result<ExitCode> {
    let leader = &leader.clone().with_retry_timeout(OUTAGE_TIMEOUT);
    let is_active = |it: &Run| it.number <= latest && it.ended_at.is_none();
    let mut job = watch_job(leader, name);
    while job.next().await?.summary.runs.iter().any(is_active) {}
    let mut runs = runs_after(leader, name, 0).await?;
    runs.retain(|it| it.number <= latest);
    let repeated: std::collections::BTreeSet<u64> =
        runs.iter().filter_map(|it| it.repeats).collect();
    runs.retain(|it| !repeated.contains(&it.number));
    let failed: Vec<&Run> = runs.iter().filter(|it| it.state != RunState::Succeeded).collect();
    for run in failed.iter().take(NAMED_MAX) {
        say(&format!("run {} {}", run.number, run.state));
    }
    say(&format!("{} of {} runs succeeded", runs.len() - failed.len(), runs.len()));
    Ok(if failed.is_empty() { ExitCode::SUCCESS } else { exit::FAILED.into() })
}

/// Reports a run's progress until it ends, and returns its result. `prints` adds the output and exit code of a run with one index.
pub(super) async fn follow(
    leader: &Leader,
    name: &str,
    number: u64,
    prints: bool,
) -> anyhow::Result<ExitCode> {
    let leader = &leader.clone().with_retry_timeout(OUTAGE_TIMEOUT);
    let (mut logs, mut shown) = (TaskOutput::new(None, true), String::new());
    let (mut watch, mut limit) =
        (leader.watch(routes::RUN.at(&run_id(name, number)).query("brief", &true)), Duration::MAX);
    loop {
        let detail =
            watch.next_within(limit).await.with_context(|| format!("cannot read run {number}"))?;
        if prints && detail.run.size == 1 && !tasks(&detail.run).is_empty() {
            limit = POLL_INTERVAL;
            let _ = print_attempts(&mut logs, leader, &detail, tasks(&detail.run).iter()).await?;
        }
        let line = progress(&detail);
        if line != shown {
            say(&format!("run {number} {line}"));
            shown = line;
        }
        if detail.run.ended_at.is_some() {
            let own = task_code(&detail.run).filter(|_| prints);
            return Ok(logs.finish(own.map_or_else(|| result(&detail.run), ExitCode::from)));
        }
    }
}

/// Returns the exit code with which the only task of a run has failed.
fn task_code(run: &Run) -> Option<u8> {
    let last = tasks(run).last().filter(|_| run.count == 1 && run.state == RunState::Failed)?;
    last.exit_code.filter(|code| *code != 0 && last.state.as_deref() == Some("TASK_FAILED"))
}

/// Returns the exit code for an ended run.
pub(super) fn result(run: &Run) -> ExitCode {
    if run.state == RunState::Succeeded { ExitCode::SUCCESS } else { exit::FAILED.into() }
}

fn progress(RunDetail { run, reason, .. }: &RunDetail) -> String {
    let failed = tasks(run).iter().filter(|it| it.state.as_deref() != Some("TASK_FINISHED"));
    // Tasks that were killed because the run had failed are not its cause.
    let latest = failed
        .filter(|it| it.message.is_some())
        .max_by_key(|it| (it.state.as_deref() != Some("TASK_KILLED"), &it.ended_at));
    let detail = match run.state {
        RunState::Waiting => reason.clone(),
        RunState::Retrying | RunState::Failed => latest.and_then(|it| it.message.clone()),
        _ => None,
    };
    let indexes = run.failed_indexes.as_ref().filter(|_| run.ended_at.is_some());
    let indexes =
        indexes.map(|it| format!(" ({} {it})", if run.failed == 1 { "index" } else { "indexes" }));
    let indexes = indexes.unwrap_or_default();
    let counts = (run.count != 1).then(|| {
        format!("{} of {} succeeded, {} failed{indexes}", run.succeeded, run.size, run.failed)
    });
    let parts = [Some(run.state.to_string()), counts, detail];
    parts.into_iter().flatten().collect::<Vec<_>>().join(": ")
}
