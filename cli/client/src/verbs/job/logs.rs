//! `mesolith job logs`: prints the output of a run's attempts.

use std::collections::BTreeSet;
use std::process::ExitCode;

use anyhow::ensure;
use clap::Args;
use routes::types::{Attempt, Run, RunDetail};
use task_logs::api::Query;
use tokio::time::Instant;

use super::target::{find, read_progress, run_id, select, tasks};
use super::wait::{OUTAGE_TIMEOUT, POLL_INTERVAL, result};
use crate::client::Leader;
use crate::verbs::logs::{Layout, LineFlags, Listed, LogChanges, Reader, TaskOutput};

/// Print the stdout and stderr of every attempt of a run
///
/// A terminal receives the job's stored lines, and a pipe or file the sandboxes' exact bytes. --since, --until, --grep,
/// --timestamps and --json always read the stored lines, and the first three search all runs.
#[derive(Debug, Args)]
pub(super) struct ShowLogs {
    /// Job name
    #[arg(value_name = "JOB")]
    name: String,

    /// Number of the run [default: the latest that has started]
    #[arg(long, value_name = "NUMBER")]
    run: Option<u64>,

    /// Only this index
    #[arg(long, value_name = "NUMBER")]
    index: Option<u32>,

    /// Only this attempt of each index; the first is 0
    #[arg(long, value_name = "NUMBER")]
    attempt: Option<u32>,

    /// Only the indexes that have failed
    #[arg(long, conflicts_with = "follow")]
    failed: bool,

    /// Keep printing until the run ends, and exit with its result
    #[arg(long, short)]
    follow: bool,

    /// Print only the last LINES lines of each stream
    #[arg(long, short = 'n', value_name = "LINES")]
    tail: Option<u64>,

    #[command(flatten)]
    lines: LineFlags,
}

/// The attempts that a command has printed.
#[derive(Default)]
struct Printed {
    /// All lower indexes are complete.
    from: u32,
    /// The indexes and numbers of the complete attempts from there on.
    complete: BTreeSet<(u32, u32)>,
    any: bool,
    failure: Option<ExitCode>,
}

impl ShowLogs {
    pub(super) async fn run(self, leader: &Leader) -> anyhow::Result<ExitCode> {
        let number = select(&find(leader, &self.name).await?, self.run)?;
        let patient = leader.clone().with_retry_timeout(OUTAGE_TIMEOUT);
        let leader = if self.follow { &patient } else { leader };
        if !self.lines.is_plain() {
            return Box::pin(self.print_stored(leader, number)).await;
        }
        let (mut logs, mut printed) = (TaskOutput::new(self.tail, self.follow), Printed::default());
        let (mut followed, mut changes) = (BTreeSet::new(), LogChanges::default());
        let query = Query { workloads: vec![self.name.clone()], ..Query::default() };
        loop {
            let detail = read_progress(leader, &self.name, number).await?;
            let open =
                self.print_ended(leader, &detail, (&mut logs, &mut printed), &followed).await?;
            followed = open.iter().filter(|it| is_running(it)).map(key).collect();
            printed.complete.extend(open.iter().filter(|it| !is_running(it)).map(key));
            let code = print_attempts(&mut logs, leader, &detail, open.iter()).await?;
            printed.failure = printed.failure.or((code != ExitCode::SUCCESS).then_some(code));
            if !self.follow || detail.run.ended_at.is_some() {
                ensure!(
                    printed.any || self.follow && self.index.is_none(),
                    "run {number} has launched no such task"
                );
                let usual = if self.follow { result(&detail.run) } else { ExitCode::SUCCESS };
                return Ok(logs.finish(printed.failure.unwrap_or(usual)));
            }
            changes.wait(leader, &query, Instant::now() + POLL_INTERVAL).await;
        }
    }

    async fn print_stored(&self, leader: &Leader, number: u64) -> anyhow::Result<ExitCode> {
        ensure!(
            !self.failed && self.attempt.is_none(),
            "--failed and --attempt cannot be used with --since, --until, --grep, --timestamps or --json"
        );
        let mut reader = Reader::new(&self.lines, Layout::Headings, self.tail, self.follow);
        (reader.query.workloads, reader.query.index) = (vec![self.name.clone()], self.index);
        reader.query.run = if self.lines.is_search() { self.run } else { Some(number) };
        if !self.follow {
            return reader.print_all(leader).await;
        }
        loop {
            let run = read_progress(leader, &self.name, number).await?.run;
            let code = reader.print_all(leader).await?;
            if run.ended_at.is_some() {
                return Ok(if code == ExitCode::SUCCESS { result(&run) } else { code });
            }
            reader.print_for(leader, POLL_INTERVAL).await?;
        }
    }

    /// Prints the attempts in the order of their indexes. Returns those instead that are followed.
    async fn print_ended(
        &self,
        leader: &Leader,
        detail: &RunDetail,
        (logs, printed): (&mut TaskOutput, &mut Printed),
        followed: &BTreeSet<(u32, u32)>,
    ) -> anyhow::Result<Vec<Attempt>> {
        let (mut open, mut next, mut first_open) = (Vec::new(), Some(printed.from), u32::MAX);
        while let Some(from) = next {
            let (range, first) = self.index.map_or(("from", from), |index| ("index", index));
            let request =
                routes::ATTEMPTS.at(&run_id(&self.name, detail.run.number)).query(range, &first);
            let page = leader.call(request.query("failed", &self.failed)).await?;
            (next, first_open) = (page.next, first_open.min(page.first_open));
            let mut ended = Vec::new();
            for attempt in page.attempts.into_iter().filter(has_sandbox) {
                if self.attempt.is_some_and(|it| it != attempt.attempt)
                    || printed.complete.contains(&key(&attempt))
                {
                    continue;
                }
                printed.any = true;
                if self.follow && (is_running(&attempt) || followed.contains(&key(&attempt))) {
                    open.push(attempt);
                    continue;
                }
                printed.complete.insert(key(&attempt));
                ended.push(listed(&attempt));
            }
            let framework = detail.framework_id.as_deref().unwrap_or_default();
            let code = logs.print_once(leader, framework, &ended, self.tail).await?;
            printed.failure = printed.failure.or((code != ExitCode::SUCCESS).then_some(code));
        }
        printed.from = first_open;
        if self.index.is_none() {
            printed.complete = printed.complete.split_off(&(first_open, 0));
        }
        Ok(open)
    }
}

fn key(attempt: &Attempt) -> (u32, u32) {
    (attempt.index, attempt.attempt)
}

/// An attempt whose details are pruned has no times, and has ended.
fn is_running(attempt: &Attempt) -> bool {
    attempt.ended_at.is_none() && !attempt.launched_at.is_empty()
}

fn has_sandbox(attempt: &Attempt) -> bool {
    !matches!(attempt.state.as_deref(), Some("TASK_STAGING" | "TASK_ERROR" | "TASK_DROPPED"))
}

/// Prints the new output of these attempts.
pub(super) async fn print_attempts<'a>(
    logs: &mut TaskOutput,
    leader: &Leader,
    run: &RunDetail,
    attempts: impl Iterator<Item = &'a Attempt>,
) -> anyhow::Result<ExitCode> {
    let tasks: Vec<_> = attempts.filter(|attempt| has_sandbox(attempt)).map(listed).collect();
    if run.run.size > 1 {
        logs.hold_partial_lines();
    }
    logs.print_patiently(leader, run.framework_id.as_deref().unwrap_or_default(), &tasks).await
}

fn listed(attempt: &Attempt) -> Listed {
    Listed {
        id: attempt.task_id.clone(),
        has_ended: !is_running(attempt),
        agent: Some(attempt.agent_id.clone()),
    }
}

/// Lists the tasks with a sandbox among those that a run's details have.
pub(crate) fn task_ids(run: &Run, index: Option<u64>) -> Vec<&str> {
    let tasks =
        tasks(run).iter().filter(|it| index.is_none_or(|index| u64::from(it.index) == index));
    tasks.filter(|it| has_sandbox(it)).map(|it| it.task_id.as_str()).collect()
}
