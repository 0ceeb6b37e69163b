//! `mesolith service exec`: runs a command in the container of an instance.

use std::process::ExitCode;

use anyhow::Context;
use clap::Args;
use protocol::v1::Task;
use routes::types::{InstanceState, Service};
use task_usage::names::short_name;

use crate::client::{AgentTarget, Leader};
use crate::resolve::host;
use crate::resolve::workload::ServiceId;
use crate::say::say;
use crate::verbs::task_console::Ends;
use crate::verbs::task_exec::{ExecFlags, container_id};

/// Run a command in the container of one instance, as `task exec` does
///
/// It prefers an instance that serves.
#[derive(Debug, Args)]
pub(crate) struct Exec {
    #[command(flatten)]
    flags: ExecFlags,

    #[command(flatten)]
    choice: Choice,

    /// Service id
    #[arg(value_name = "SERVICE")]
    id: ServiceId,

    /// Shell command, or a program and its arguments
    #[arg(
        required = true,
        value_name = "COMMAND",
        trailing_var_arg = true,
        allow_hyphen_values = true
    )]
    command: Vec<String>,
}

/// The flags that select one task of a service.
#[derive(Debug, Args)]
pub(super) struct Choice {
    /// Use an instance on the agent with this hostname
    #[arg(long, value_name = "HOSTNAME")]
    host: Option<String>,

    /// Use this container of a pod [default: the first]
    #[arg(long, value_name = "NAME")]
    container: Option<String>,
}

impl Exec {
    pub(crate) async fn run(self, leader: &Leader) -> anyhow::Result<ExitCode> {
        let service = self.id.find(leader).await?;
        let task = self.choice.task(leader, &service).await?;
        let id = &task.task_id.value;
        if service.instances.len() > 1 {
            say(&format!("==> {} <==", short_name(id)));
        }
        let container =
            container_id(&task).with_context(|| format!("task {id} has no container"))?;
        let agent = AgentTarget::task(leader, &task).reach("access=exec").await?;
        Ok(self.flags.exec((agent, container), &self.command, Ends::standard()?).await?.into())
    }
}

impl Choice {
    /// Returns a running task, preferably of an instance that serves.
    pub(super) async fn task(&self, leader: &Leader, service: &Service) -> anyhow::Result<Task> {
        let id = self
            .choose(service)
            .context("no matching task is running; see `mesolith service show`")?;
        let tasks = leader.tasks_starting_with(&[id]).await?.tasks;
        let task = tasks.into_iter().find(|it| {
            it.task_id.value == id && Some(&it.framework_id.value) == service.framework_id.as_ref()
        });
        task.with_context(|| format!("task {id} has terminated"))
    }

    fn choose<'a>(&self, service: &'a Service) -> Option<&'a str> {
        let instances = service.instances.iter().filter(|it| {
            self.host.as_ref().is_none_or(|name| host::is_named(&it.agent_id, Some(&it.host), name))
        });
        let tasks = instances.flat_map(|it| it.tasks.iter().map(move |task| (it.state, task)));
        let running = tasks.filter(|(_, it)| {
            it.state.as_deref() == Some("TASK_RUNNING")
                && self.container.as_ref().is_none_or(|name| *name == it.name)
        });
        let (_, task) = running.min_by_key(|(state, _)| {
            (*state != InstanceState::Serving, *state == InstanceState::Disconnected)
        })?;
        Some(&task.id)
    }
}
