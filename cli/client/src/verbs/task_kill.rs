//! `mesolith task kill`: kills one task of any framework.

use std::fmt;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, ensure};
use clap::Args;
use protocol::v1::{ContainerId, Task};
use serde::Serialize;

use super::block_on;
use super::task_selector::TaskSelector;
use crate::table;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Kill a task; its framework may launch a replacement
#[derive(Debug, Args)]
pub(crate) struct TaskKill {
    #[command(flatten)]
    selector: TaskSelector,

    /// Time between SIGTERM and SIGKILL [default: the task's kill policy]
    #[arg(long, value_name = "DURATION", value_parser = protocol::duration_text::parse)]
    grace_period: Option<Duration>,

    /// Wait until the task has terminated
    #[arg(long)]
    wait: bool,

    #[command(flatten)]
    json: table::JsonFlag,
}

#[derive(Serialize)]
struct Outcome {
    task_id: String,
    state: &'static str,
}

impl TaskKill {
    pub(super) fn run(mut self) -> anyhow::Result<ExitCode> {
        let (state, task_id) = (block_on(self.kill()), self.selector.task);
        let state = state.with_context(|| format!("cannot kill task {task_id}"))?;
        table::print_report(&Outcome { task_id, state }, self.json.is_set)?;
        Ok(ExitCode::SUCCESS)
    }

    async fn kill(&mut self) -> anyhow::Result<&'static str> {
        let leader = self.selector.leader();
        let (mut task, _) = self.selector.find(&leader).await?;
        if !task.state().is_terminal() {
            // The kill would be delivered at the next switch, which may be weeks later.
            let is_standby = leader.takeover().await.is_ok_and(|it| it.state == "standby");
            ensure!(!is_standby, "the masters stand by, and Mesos runs the cluster; kill it there");
            leader
                .kill(&crate::resolve::slot::mesos_task(task.clone())?, self.grace_period)
                .await?;
        }
        while !task.state().is_terminal() {
            if !self.wait {
                return Ok("KILL_REQUESTED");
            }
            tokio::time::sleep(POLL_INTERVAL).await;
            let before = container(&task);
            (task, _) = self.selector.find(&leader).await?;
            if before.is_some() && before != container(&task) && !task.state().is_terminal() {
                return Ok("RELAUNCHED");
            }
        }
        Ok(task.state().as_str_name())
    }
}

/// Distinguishes launches that reuse a task id.
fn container(task: &Task) -> Option<ContainerId> {
    task.statuses.iter().find_map(|status| status.container_status.as_ref()?.container_id.clone())
}

impl fmt::Display for Outcome {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "task {}: {}", self.task_id, self.state)
    }
}
