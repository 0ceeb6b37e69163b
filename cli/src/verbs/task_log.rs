//! `mesolith task log`: prints a task's stdout and stderr.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::Context;
use clap::Args;
use protocol::v1::{Task, TaskState};
use tokio::time::sleep;

use super::block_on;
use super::task_find::TaskSelector;
use crate::client::{AgentTarget, Leader, OutputError, Sandbox};

/// Interval between polls of the task's files.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The number of file polls between two checks of the task's state.
const POLLS_PER_STATE_CHECK: u32 = 5;
/// How long to wait for an unreachable agent.
const AGENT_TIMEOUT: Duration = Duration::from_secs(120);

const EXAMPLES: &str = "\
Its stdout goes to stdout, its stderr to stderr.

Examples:
  mesolith task log my-task
  mesolith task log --tail 20 --follow my-task";

/// Print a task's stdout and stderr
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct TaskLog {
    #[command(flatten)]
    selector: TaskSelector,

    /// Follow until the task terminates or its agent is unreachable for two minutes
    #[arg(long, short)]
    follow: bool,

    /// Print only the last LINES lines of each stream
    #[arg(long, short = 'n', value_name = "LINES")]
    tail: Option<u64>,

    /// Do not escape control characters on a terminal; pipes and files always get the raw bytes
    #[arg(long)]
    raw: bool,
}

/// Locates a task's output: in its executor's sandbox, or in that of its nested container.
pub(super) fn sandbox(leader: &Leader, task: &Task) -> Sandbox {
    // A command task's executor has the task's id.
    let executor = task.executor_id.as_ref().map_or(&task.task_id.value, |id| &id.value);
    let names = (task.framework_id.value.as_str(), executor.as_str());
    let containers = task.statuses.iter().filter_map(|status| status.container_status.as_ref());
    let ids = containers.filter_map(|status| status.container_id.as_ref());
    let mut sandbox = Sandbox::of_task(
        AgentTarget::task(leader, task),
        names,
        ids.max_by_key(|id| id.parent.is_some()),
    );
    if !matches!(task.state(), TaskState::TaskStaging | TaskState::TaskStarting) {
        sandbox.require();
    }
    sandbox
}

impl TaskLog {
    pub(super) fn run(mut self) -> anyhow::Result<ExitCode> {
        let task = self.selector.task.clone();
        block_on(self.show()).with_context(|| format!("cannot read the log of task {task}"))?;
        Ok(ExitCode::SUCCESS)
    }

    async fn show(&mut self) -> anyhow::Result<()> {
        let leader = self.selector.leader();
        let (task, ended) = self.selector.find(&leader).await?;
        let mut sandbox = sandbox(&leader, &task);
        if let Some(lines) = self.tail {
            sandbox.seek_tail(lines).await?;
        }
        if !self.raw {
            sandbox.protect_terminal();
        }
        self.copy(&mut sandbox).await?;
        let mut ended = ended || !self.follow;
        while !ended {
            for _ in 0..POLLS_PER_STATE_CHECK {
                sleep(POLL_INTERVAL).await;
                self.copy(&mut sandbox).await?;
            }
            ended = self.selector.find(&leader).await?.1;
        }
        if self.follow {
            sandbox.require();
        }
        // Copy what was written between the last poll and the termination.
        Ok(self.copy(&mut sandbox).await?)
    }

    /// Copies new output. With `--follow`, waits for a restarting agent.
    async fn copy(&self, sandbox: &mut Sandbox) -> Result<(), OutputError> {
        let began = Instant::now();
        loop {
            match sandbox.copy().await {
                Err(error)
                    if error.is_transient() && self.follow && began.elapsed() < AGENT_TIMEOUT => {}
                copied => return copied,
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}
