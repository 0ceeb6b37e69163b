//! `mesolith task log`: prints a task's stdout and stderr.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::Context;
use clap::Args;
use event_log::Unknown;
use tokio::time::sleep;

use super::block_on;
use super::logs::outages::AGENT_TIMEOUT;
use super::logs::{Listed, TaskOutput};
use super::task_selector::TaskSelector;
use crate::client::Leader;
use crate::resolve::unlisted;

/// Interval between polls of the task's output.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The number of polls between two checks of the task's state.
const POLLS_PER_STATE_CHECK: u32 = 5;

const EXAMPLES: &str = "\
Its stdout goes to stdout, its stderr to stderr. The exit code is 125 if a part of the output is missing.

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

impl TaskLog {
    pub(super) fn run(mut self) -> anyhow::Result<ExitCode> {
        let task = self.selector.task.clone();
        block_on(Box::pin(self.show()))
            .with_context(|| format!("cannot read the log of task {task}"))
    }

    async fn show(&mut self) -> anyhow::Result<ExitCode> {
        let leader = self.selector.leader();
        let output = TaskOutput::new(self.tail, self.follow);
        let (task, has_ended) = match self.selector.find(&leader).await {
            Err(error) if error.is::<Unknown>() && self.selector.framework.is_none() => {
                let Some(id) = unlisted::task_id(&leader, &self.selector.task).await else {
                    return Err(error);
                };
                let mut output = output.of_one(None, self.raw);
                let has_lines = output.print_without_sandbox(&leader, &id).await?;
                return if has_lines { Ok(output.finish(ExitCode::SUCCESS)) } else { Err(error) };
            }
            found => found?,
        };
        let mut listed = Listed { id: task.task_id.value.clone(), has_ended, agent: None };
        let mut output = output.of_one(Some(task), self.raw);
        self.print(&leader, &mut output, &listed, self.follow).await?;
        let mut polls = 0_u32;
        while self.follow && !listed.has_ended {
            sleep(POLL_INTERVAL).await;
            polls = (polls + 1) % POLLS_PER_STATE_CHECK;
            if polls == 0 {
                listed.has_ended = match self.selector.find(&leader).await {
                    // Other tasks have displaced it from the completed ones.
                    Err(error) if error.is::<Unknown>() => true,
                    found => found?.1,
                };
            }
            self.print(&leader, &mut output, &listed, true).await?;
        }
        Ok(output.finish(ExitCode::SUCCESS))
    }

    /// Prints new output. If it `waits`, it outlasts a restart of the agent.
    async fn print(
        &self,
        leader: &Leader,
        output: &mut TaskOutput,
        task: &Listed,
        waits: bool,
    ) -> anyhow::Result<()> {
        let (began, framework) =
            (Instant::now(), self.selector.framework.as_deref().unwrap_or_default());
        loop {
            let _ = output.print(leader, framework, std::slice::from_ref(task)).await?;
            match output.take_failure() {
                None => return Ok(()),
                Some(error) if waits && error.is_transient() && began.elapsed() < AGENT_TIMEOUT => {
                    sleep(POLL_INTERVAL).await;
                }
                Some(error) => return Err(error.into()),
            }
        }
    }
}
