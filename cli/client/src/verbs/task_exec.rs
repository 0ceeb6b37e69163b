//! `mesolith task exec`: runs a command in a task's container.

use std::process::ExitCode;

use anyhow::{Context, bail};
use clap::Args;
use protocol::v1::agent::Call;
use protocol::v1::agent::call::{LaunchNestedContainerSession, Type, WaitContainer};
use protocol::v1::agent::process_io::data;
use protocol::v1::environment::Variable;
use protocol::v1::{CommandInfo, ContainerId, ContainerInfo, Task, container_info};
use task_tools::{Builtin, Tool};
use uuid::Uuid;

use super::block_on;
use super::task_console::{Console, Ends, SessionEnd, size};
use super::task_selector::TaskSelector;
use crate::client::{AgentRoute, AgentTarget, Containers};
use crate::execute::{command_info, variable};
use crate::exit;
use crate::say::say;

const EXAMPLES: &str = "\
A single argument is run by a shell; several are a program and its arguments. The command shares the
task's filesystem, namespaces, environment, user and limits. It is killed when this client exits.

Exit codes: the command's status; 128+N after signal N; 125 if the status is unknown or data was lost.

Examples:
  mesolith task exec my-task 'ls -l; env'
  mesolith task exec -it my-task /bin/sh
  mesolith task exec -i my-task tar -x < files.tar";

/// Run a command in a task's container
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct TaskExec {
    #[command(flatten)]
    flags: ExecFlags,

    #[command(flatten)]
    selector: TaskSelector,

    /// Shell command, or a program and its arguments
    #[arg(
        required = true,
        value_name = "COMMAND",
        trailing_var_arg = true,
        allow_hyphen_values = true
    )]
    command: Vec<String>,
}

/// How a command runs in a container.
#[derive(Debug, Default, Args)]
pub(crate) struct ExecFlags {
    /// Forward stdin to the command
    #[arg(long, short)]
    pub(super) interactive: bool,

    /// Allocate a TTY
    #[arg(long, short)]
    pub(super) tty: bool,

    /// Run as this user instead of the task's; in a Docker container, a user of the image
    #[arg(long, short, value_name = "USER[:GROUP]")]
    pub(super) user: Option<String>,

    /// Working directory in the container
    #[arg(long, short, value_name = "DIR")]
    pub(super) workdir: Option<String>,

    /// Set an environment variable; without a value, pass the local one on (repeatable)
    #[arg(long, short, value_name = "NAME[=VALUE]", value_parser = inherited_variable)]
    pub(super) env: Vec<Variable>,

    /// Whether a single word is a program, unless it has a shell's syntax.
    #[arg(skip)]
    pub(super) avoids_shell: bool,

    /// What runs instead of a command.
    #[arg(skip)]
    pub(super) tool: Option<Tool>,
}

/// Parses `NAME=VALUE`, or the name of a local variable. One that is unset has no value.
pub(super) fn inherited_variable(text: &str) -> Result<Variable, String> {
    if text.is_empty() || text.contains('=') {
        return variable(text);
    }
    Ok(Variable { name: text.into(), value: std::env::var(text).ok(), ..Variable::default() })
}

impl TaskExec {
    pub(super) fn run(mut self) -> anyhow::Result<ExitCode> {
        let task = self.selector.task.clone();
        block_on(async {
            self.flags
                .exec(container(&mut self.selector).await?, &self.command, Ends::standard()?)
                .await
        })
        .map(ExitCode::from)
        .with_context(|| format!("cannot run a command in the container of task {task}"))
    }
}

impl ExecFlags {
    /// Runs a command in a container on an agent, and returns its exit code.
    pub(super) async fn exec(
        &self,
        (agent, host): (AgentRoute, ContainerId),
        command: &[String],
        ends: Ends,
    ) -> anyhow::Result<u8> {
        let (agent, container_id) = (Containers(agent), session_in(host));
        let launch = self.launch(container_id.clone(), command)?;
        let output = agent.watch(&launch).await?;
        // `cp` continues after a session.
        let handles_signals = self.tool.is_none();
        let console = Console {
            has_input: self.interactive,
            is_terminal: self.tty,
            is_attached: false,
            handles_signals,
        };
        let ended = match console.connect((&agent, container_id.clone()), output, ends).await {
            Ok(SessionEnd::Interrupted(code)) => Ok(code),
            Ok(SessionEnd::Ended | SessionEnd::Detached) => status(&agent, container_id).await,
            Err(error) => Err(error),
        };
        // The command was launched, so exit code 1 would be mistaken for its own status.
        Ok(ended.unwrap_or_else(|error| {
            say(&format!("the command's exit status is unknown: {error:#}"));
            exit::NOT_RUN
        }))
    }

    /// Runs the tool, and returns its stdout and stderr. It takes one request, because it has no input and no exit code.
    pub(super) async fn capture(
        &self,
        (agent, host): (AgentRoute, ContainerId),
    ) -> anyhow::Result<(Vec<u8>, Vec<u8>)> {
        let mut output = Containers(agent).watch(&self.launch(session_in(host), &[])?).await?;
        let (mut stdout, mut stderr) = (Vec::new(), Vec::new());
        while let Some(message) = output.next().await? {
            let Some(chunk) = message.data else { continue };
            let to = if chunk.r#type() == data::Type::Stderr { &mut stderr } else { &mut stdout };
            to.extend_from_slice(chunk.data());
        }
        Ok((stdout, stderr))
    }

    fn command(&self, words: &[String], env: &[Variable]) -> anyhow::Result<CommandInfo> {
        // ACLs know root by its name.
        let user =
            self.user.as_deref().map(|user| match user.split_once(':').unwrap_or((user, "0")) {
                ("0" | "root", "0" | "root") => "root".to_owned(),
                ("0", group) => format!("root:{group}"),
                _ => user.to_owned(),
            });
        if let Some(tool) = self.tool.clone() {
            return Ok(command_info(&Builtin::Tool(tool).words()?, env, user.as_ref()));
        }
        let mut info = command_info(words, env, user.as_ref());
        let is_plain = info.value().chars().all(|it| it.is_alphanumeric() || "/._-+".contains(it));
        if self.avoids_shell && is_plain {
            (info.shell, info.arguments) = (Some(false), words.to_vec());
        }
        let Some(directory) = &self.workdir else { return Ok(info) };
        let mut all = Vec::from(Builtin::Enter(directory.clone()).words()?);
        if info.shell() {
            all.extend(["/bin/sh", "-c"].map(str::to_owned));
        }
        all.extend_from_slice(words);
        Ok(command_info(&all, env, user.as_ref()))
    }

    fn launch(&self, container_id: ContainerId, command: &[String]) -> anyhow::Result<Call> {
        let mut env = self.env.clone();
        env.retain(|it| it.value.is_some());
        if self.tty
            && let Ok(terminal) = std::env::var("TERM")
        {
            let (name, value) = ("TERM".to_owned(), Some(terminal));
            env.insert(0, Variable { name, value, ..Variable::default() });
        }
        let container = self.tty.then(|| ContainerInfo {
            r#type: container_info::Type::Mesos.into(),
            tty_info: Some(size().unwrap_or_default()),
            ..ContainerInfo::default()
        });
        let command = Some(self.command(command, &env)?);
        Ok(Call {
            r#type: Some(Type::LaunchNestedContainerSession.into()),
            launch_nested_container_session: Some(LaunchNestedContainerSession {
                container_id,
                command,
                container,
            }),
            ..Call::default()
        })
    }
}

/// Returns a new id for a session in a container.
fn session_in(parent: ContainerId) -> ContainerId {
    ContainerId { value: Uuid::new_v4().to_string(), parent: Some(Box::new(parent)) }
}

/// Returns the route to a running task's agent, and its container id.
pub(super) async fn container(
    selector: &mut TaskSelector,
) -> anyhow::Result<(AgentRoute, ContainerId)> {
    let leader = selector.leader();
    let (task, has_ended) = selector.find(&leader).await?;
    if has_ended {
        bail!("the task has terminated");
    }
    let task = crate::resolve::slot::mesos_task(task)?;
    let id = container_id(&task).context("the task is not running yet")?;
    Ok((AgentTarget::task(&leader, &task).reach("access=exec").await?, id))
}

/// Returns the container of a task that has started.
pub(super) fn container_id(task: &Task) -> Option<ContainerId> {
    let mut statuses = task.statuses.iter().rev();
    statuses.find_map(|status| status.container_status.as_ref()?.container_id.clone())
}

/// Waits for the command and returns its exit code, as a shell would.
async fn status(agent: &Containers, container_id: ContainerId) -> anyhow::Result<u8> {
    let call = Call {
        r#type: Some(Type::WaitContainer.into()),
        wait_container: Some(WaitContainer { container_id }),
        ..Call::default()
    };
    let reply = agent.send(&call).await.context("cannot wait for the container")?;
    let status = reply.wait_container.and_then(|end| end.exit_status);
    Ok(status.map_or(exit::NOT_RUN, code))
}

/// Converts a wait status to an exit code, as a shell would.
fn code(status: i32) -> u8 {
    match status & 0x7f {
        0 => (status >> 8) as u8,
        signal => exit::SIGNALLED + signal as u8,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wait_statuses_map_to_shell_exit_codes() {
        for (status, expected) in [(0, 0), (3 << 8, 3), (255 << 8, 255), (9, 137), (0x8b, 139)] {
            assert_eq!(code(status), expected, "{status}");
        }
    }
}
