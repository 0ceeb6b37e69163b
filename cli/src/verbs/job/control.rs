//! Starts, stops, suspends and removes a job, and follows its runs.

use std::io::{self, Write};
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use http::Method;
use scheduler_api::template::Command;
use scheduler_api::types::{Attempt, Job, JobChanges, Run, RunState, StartedRun};

use super::apply::print;
use super::target::{encode, find, run, tasks};
use crate::client::Leader;
use crate::exit;
use crate::say::say;
use crate::verbs::definitions::Logs;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Waiting for a run outlasts an outage of the masters of this length.
const OUTAGE_TIMEOUT: Duration = Duration::from_secs(120);

#[derive(Debug, Args)]
pub(super) struct Named {
    /// Job name
    #[arg(value_name = "JOB")]
    name: String,
}

/// Start a run now, even if the job is suspended, and exit with its result
///
/// The output of a job with one task is printed. Ctrl-C leaves the run active.
#[derive(Debug, Args)]
pub(super) struct Start {
    #[command(flatten)]
    job: Named,

    /// Print the number of the run instead of waiting for it
    #[arg(long, short)]
    detach: bool,

    /// Arguments to append to the command
    #[arg(last = true, value_name = "ARGUMENT")]
    arguments: Vec<String>,
}

/// Print the stdout and stderr of a run's tasks
#[derive(Debug, Args)]
pub(super) struct ShowLogs {
    #[command(flatten)]
    job: Named,

    /// Number of the run [default: the latest]
    #[arg(long, value_name = "NUMBER")]
    run: Option<u64>,

    /// Only the task with this index
    #[arg(long, value_name = "NUMBER")]
    index: Option<u64>,

    /// Keep printing until the run ends
    #[arg(long, short)]
    follow: bool,

    /// Print only the last LINES lines of each stream
    #[arg(long, short = 'n', value_name = "LINES")]
    tail: Option<u64>,
}

impl Named {
    pub(super) async fn post(self, leader: &Leader, action: &str) -> anyhow::Result<ExitCode> {
        find(leader, &self.name).await?;
        let path = format!("jobs/{}/{action}", encode(&self.name));
        let changes: Option<JobChanges> = leader.change_workloads(Method::POST, &path, &()).await?;
        print(&changes.unwrap_or_default())
    }

    pub(super) async fn remove(self, leader: &Leader) -> anyhow::Result<ExitCode> {
        find(leader, &self.name).await?;
        let path = format!("jobs/{}", encode(&self.name));
        leader.change_workloads::<JobChanges>(Method::DELETE, &path, &()).await?;
        Ok(ExitCode::SUCCESS)
    }
}

impl Start {
    pub(super) async fn run(self, leader: &Leader) -> anyhow::Result<ExitCode> {
        let containers = find(leader, &self.job.name).await?.template.containers;
        let has_shell = containers.iter().all(|it| matches!(it.command, Command::Shell(_)));
        let is_one_word = |it: &String| !it.is_empty() && !it.contains(char::is_whitespace);
        anyhow::ensure!(
            has_shell || self.arguments.iter().all(is_one_word),
            "the arguments of a job without a shell cannot be empty or contain spaces"
        );
        let quote = |it: &String| {
            if has_shell { format!("'{}'", it.replace('\'', r"'\''")) } else { it.clone() }
        };
        let arguments: Vec<String> = self.arguments.iter().map(quote).collect();
        start(leader, &self.job.name, &arguments.join(" "), self.detach).await
    }
}

/// Starts a run and, unless it is detached, follows it to its end.
pub(crate) async fn start(
    leader: &Leader,
    name: &str,
    arguments: &str,
    detach: bool,
) -> anyhow::Result<ExitCode> {
    let path = format!("jobs/{}/start?arguments={}", encode(name), encode(arguments));
    let StartedRun { run: number } = leader.change_workloads(Method::POST, &path, &()).await?;
    if detach {
        writeln!(io::stdout(), "{number}")?;
        return Ok(ExitCode::SUCCESS);
    }
    let leader = &leader.clone().with_retry_timeout(OUTAGE_TIMEOUT);
    let (mut logs, mut shown) = (Logs::new(None, true), String::new());
    loop {
        let job = find(leader, name).await?;
        let run = run(&job, Some(number))?;
        if run.count == 1 {
            logs.print(
                leader,
                job.framework_id.as_deref().unwrap_or_default(),
                &task_ids(run, None),
            )
            .await?;
        }
        let line = progress(&job, run);
        if line != shown {
            say(&format!("run {number} {line}"));
            shown = line;
        }
        if run.ended_at.is_some() {
            return Ok(if run.state == RunState::Succeeded {
                ExitCode::SUCCESS
            } else {
                exit::FAILED.into()
            });
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn progress(job: &Job, run: &Run) -> String {
    let mut failed = tasks(run).iter().filter(|it| it.state.as_deref() != Some("TASK_FINISHED"));
    let detail = match run.state {
        RunState::Waiting => job.reason.clone(),
        RunState::Retrying | RunState::Failed => failed.find_map(|it| it.message.clone()),
        _ => None,
    };
    let counts = (run.count != 1)
        .then(|| format!("{} of {} succeeded, {} failed", run.succeeded, run.count, run.failed));
    [Some(run.state.to_string()), counts, detail]
        .into_iter()
        .flatten()
        .collect::<Vec<_>>()
        .join(": ")
}

pub(crate) fn task_ids(run: &Run, index: Option<u64>) -> Vec<&str> {
    let tasks =
        tasks(run).iter().filter(|it| index.is_none_or(|index| u64::from(it.index) == index));
    let has_sandbox =
        |it: &&Attempt| !matches!(it.state.as_deref(), Some("TASK_STAGING" | "TASK_ERROR"));
    tasks.filter(has_sandbox).map(|it| it.task_id.as_str()).collect()
}

impl ShowLogs {
    pub(super) async fn run(mut self, leader: &Leader) -> anyhow::Result<ExitCode> {
        let mut logs = Logs::new(self.tail, self.follow);
        loop {
            let job = find(leader, &self.job.name).await?;
            let run = run(&job, self.run)?;
            let (tasks, has_ended) = (task_ids(run, self.index), run.ended_at.is_some());
            let code =
                logs.print(leader, job.framework_id.as_deref().unwrap_or_default(), &tasks).await?;
            if has_ended || !self.follow {
                anyhow::ensure!(!tasks.is_empty(), "run {} has no such task on record", run.number);
                return Ok(code);
            }
            self.run = Some(run.number);
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}
