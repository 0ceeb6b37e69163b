//! `mesolith task attach`: attaches to a task's TTY.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context;
use clap::Args;
use protocol::v1::agent::Call;
use protocol::v1::agent::call::{AttachContainerOutput, Type};
use tokio::time::sleep;

use super::block_on;
use super::task_console::{Console, Ends, SessionEnd};
use super::task_exec::container;
use super::task_selector::TaskSelector;
use crate::client::{ContainerError, Containers};
use crate::execute::exit_status;
use crate::exit;

/// Maximum number of polls for the terminal state after the task's process has exited.
const POLLS_MAX: u32 = 50;
const POLL_INTERVAL: Duration = Duration::from_millis(200);

const EXAMPLES: &str = "\
The task must have a TTY ('tty_info' in its container); otherwise use 'mesolith task log --follow'.
Ctrl-C is sent to the task. Ctrl-P Ctrl-Q detaches.

Exit codes: as for 'mesolith execute'; 0 after detaching.

Example:
  mesolith task attach my-shell";

/// Attach to a task's terminal
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct TaskAttach {
    /// Do not forward stdin
    #[arg(long)]
    no_stdin: bool,

    #[command(flatten)]
    selector: TaskSelector,
}

impl TaskAttach {
    pub(super) fn run(mut self) -> anyhow::Result<ExitCode> {
        let task = self.selector.task.clone();
        block_on(self.attach())
            .map(ExitCode::from)
            .with_context(|| format!("cannot attach to task {task}"))
    }

    async fn attach(&mut self) -> anyhow::Result<u8> {
        let (agent, container_id) = container(&mut self.selector).await?;
        let agent = Containers(agent);
        let watch = Call {
            r#type: Some(Type::AttachContainerOutput.into()),
            attach_container_output: Some(AttachContainerOutput {
                container_id: container_id.clone(),
            }),
            ..Call::default()
        };
        let output = agent.watch(&watch).await.map_err(|error| match error {
            ContainerError::Rejected { status: 400, .. } => {
                anyhow::anyhow!("the task has no terminal: use 'mesolith task log --follow'")
            }
            error => error.into(),
        })?;
        let console = Console {
            has_input: !self.no_stdin,
            is_terminal: true,
            is_attached: true,
            handles_signals: true,
        };
        match console.connect((&agent, container_id), output, Ends::standard()?).await? {
            SessionEnd::Interrupted(code) => Ok(code),
            SessionEnd::Detached => Ok(0),
            SessionEnd::Ended => self.status().await,
        }
    }

    /// Returns the task's exit code, once the master knows it.
    async fn status(&mut self) -> anyhow::Result<u8> {
        let leader = self.selector.leader();
        for _ in 0..POLLS_MAX {
            let (task, has_ended) = self.selector.find(&leader).await?;
            let last = task.statuses.last();
            if has_ended || task.state().is_terminal() {
                let message = last.map_or("", |status| status.message());
                return Ok(exit_status::code(task.state(), message));
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(exit::NOT_RUN)
    }
}
