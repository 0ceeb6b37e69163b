//! `mesolith compose exec` and `top`, and the running containers that they and `cp` enter.

use std::io::{self, IsTerminal};
use std::num::NonZeroU32;
use std::process::ExitCode;

use anyhow::{Context, ensure};
use clap::Args;
use futures::{StreamExt, stream};
use protocol::v1::{ContainerId, Task};
use routes::types::InstanceState;
use serde::Serialize;
use task_tools::Tool;
use task_tools::processes::Listed;

use super::checkout;
use super::inspect::{CONCURRENT_READS_MAX, details};
use super::project::ProjectFlags;
use crate::client::{AgentRoute, AgentTarget, Leader};
use crate::exit;
use crate::say::say;
use crate::table::{self, JsonFlag, Row};
use crate::verbs::task_console::Ends;
use crate::verbs::task_exec::{ExecFlags, container_id};

/// A running container of a service.
pub(super) struct Replica {
    service: String,
    number: u32,
    state: InstanceState,
    task: Task,
}

/// The flag that selects one container of a service.
#[derive(Clone, Copy, Debug, Default, Args)]
pub(super) struct Index {
    /// Number of the container, from 1, if the service has several
    #[arg(long, value_name = "NUMBER")]
    index: Option<NonZeroU32>,
}

impl Index {
    /// Returns the selected containers, of which there is at least one. Those that serve come first. It checks the checkout.
    pub(super) async fn select(
        self,
        leader: &Leader,
        flags: &ProjectFlags,
        service: &str,
    ) -> anyhow::Result<Vec<Replica>> {
        let wanted = [service.to_owned()];
        // The error about another project of the same name takes precedence.
        let found = async { Ok(running(leader, flags, &wanted).await) };
        let ((), found) =
            tokio::try_join!(Box::pin(checkout::check_files(leader, flags)), Box::pin(found))?;
        let mut all = found?;
        all.retain(|it| self.index.is_none_or(|index| index.get() == it.number));
        all.sort_by_key(|it| {
            (it.state != InstanceState::Serving, it.state == InstanceState::Disconnected)
        });
        ensure!(
            !all.is_empty(),
            "no such container of '{service}' is running; `mesolith compose run` starts a new one"
        );
        Ok(all)
    }
}

async fn running(
    leader: &Leader,
    flags: &ProjectFlags,
    wanted: &[String],
) -> anyhow::Result<Vec<Replica>> {
    let leader = &leader.caching();
    let deployed = flags.selected(leader, wanted).await?;
    let (services, _) = details(leader, &deployed).await?;
    let mut ids = Vec::new();
    for service in &services {
        ids.extend(service.instances.iter().flat_map(|it| &it.tasks).map(|task| task.id.as_str()));
    }
    let tasks = leader.tasks_starting_with(&ids).await?.tasks;
    let mut all = Vec::new();
    for service in &services {
        let name = deployed.names.of_service(&service.summary.id).unwrap_or_default();
        for (position, instance) in (1_u32..).zip(&service.instances) {
            let number = instance.replica.unwrap_or(position);
            let own = instance.tasks.iter().find(|it| it.state.as_deref() == Some("TASK_RUNNING"));
            let task = tasks.iter().find(|it| {
                own.is_some_and(|own| own.id == it.task_id.value)
                    && Some(&it.framework_id.value) == service.framework_id.as_ref()
            });
            all.extend(task.cloned().map(|task| Replica {
                service: name.into(),
                number,
                state: instance.state,
                task,
            }));
        }
    }
    all.sort_by(|one, other| (&one.service, one.number).cmp(&(&other.service, other.number)));
    Ok(all)
}

impl Replica {
    async fn reach(&self, leader: &Leader) -> anyhow::Result<(AgentRoute, ContainerId)> {
        let container = container_id(&self.task).context("the task has no container")?;
        Ok((AgentTarget::task(leader, &self.task).reach("access=exec").await?, container))
    }

    async fn exec(
        &self,
        leader: &Leader,
        flags: &ExecFlags,
        command: &[String],
        ends: Ends,
    ) -> anyhow::Result<u8> {
        Box::pin(flags.exec(self.reach(leader).await?, command, ends)).await
    }

    /// Runs one of the agent's tools, and returns its exit code. It explains a failure on stderr.
    pub(super) async fn run_tool(
        &self,
        leader: &Leader,
        tool: &Tool,
        user: Option<&str>,
        ends: Ends,
    ) -> anyhow::Result<u8> {
        let interactive = matches!(tool, Tool::Extract(_));
        let flags = ExecFlags {
            interactive,
            tool: Some(tool.clone()),
            user: user.map(str::to_owned),
            ..ExecFlags::default()
        };
        self.exec(leader, &flags, &[], ends).await
    }

    async fn processes(&self, leader: &Leader) -> anyhow::Result<Vec<Listed>> {
        let flags = ExecFlags { tool: Some(Tool::Processes), ..ExecFlags::default() };
        let (listing, errors) = flags.capture(self.reach(leader).await?).await?;
        // Only a listing that has succeeded is complete JSON.
        serde_json::from_slice(&listing).with_context(|| {
            let cause = String::from_utf8_lossy(errors.trim_ascii());
            if cause.is_empty() { "the listing is incomplete".into() } else { cause.into_owned() }
        })
    }
}

/// Run a command in a running container of a service, as `service exec` does
///
/// It forwards stdin, and allocates a TTY if stdin and stdout are terminals.
#[derive(Debug, Args)]
pub(super) struct Exec {
    #[command(flatten)]
    flags: ExecFlags,

    #[command(flatten)]
    index: Index,

    /// Do not allocate a TTY
    #[arg(long, short = 'T', alias = "no-TTY")]
    no_tty: bool,

    /// Service of the Compose file, and then a shell command, or a program and its arguments
    #[arg(required = true, num_args = 2.., value_names = ["SERVICE", "COMMAND"], trailing_var_arg = true)]
    words: Vec<String>,
}

impl Exec {
    pub(super) async fn run(
        mut self,
        leader: &Leader,
        flags: &ProjectFlags,
    ) -> anyhow::Result<ExitCode> {
        let (service, command) = self.words.split_first().context("no service is named")?;
        let replicas = self.index.select(leader, flags, service).await?;
        (self.flags.interactive, self.flags.avoids_shell) = (true, true);
        self.flags.tty |= !self.no_tty && io::stdin().is_terminal() && io::stdout().is_terminal();
        Ok(replicas[0].exec(leader, &self.flags, command, Ends::standard()?).await?.into())
    }
}

/// List the processes of the running containers, with the ids that they have inside
#[derive(Debug, Args)]
pub(super) struct Top {
    /// Only these services
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,

    #[command(flatten)]
    json: JsonFlag,
}

#[derive(Serialize)]
struct Line {
    service: String,
    index: u32,
    #[serde(flatten)]
    process: Listed,
}

impl Row for Line {
    const HEADINGS: &'static [&'static str] =
        &["SERVICE", "#", "USER", "PID", "PPID", "TIME", "RSS", "COMMAND"];

    fn cells(&self) -> Vec<String> {
        let Listed { pid, parent, user, cpu_seconds, resident_kb, command } = &self.process;
        vec![
            self.service.clone(),
            self.index.to_string(),
            user.clone(),
            pid.to_string(),
            parent.to_string(),
            format!("{}:{:02}", cpu_seconds / 60, cpu_seconds % 60),
            format!("{resident_kb}K"),
            command.clone(),
        ]
    }
}

impl Top {
    pub(super) async fn run(
        self,
        leader: &Leader,
        flags: &ProjectFlags,
    ) -> anyhow::Result<ExitCode> {
        let (mut lines, mut code) = (Vec::new(), ExitCode::SUCCESS);
        let replicas = running(leader, flags, &self.services).await?;
        let listings = stream::iter(&replicas)
            .map(|replica| async move { (replica, Box::pin(replica.processes(leader)).await) });
        for (replica, listing) in listings.buffered(CONCURRENT_READS_MAX).collect::<Vec<_>>().await
        {
            let (service, index) = (&replica.service, replica.number);
            match listing {
                Ok(all) => lines.extend(all.into_iter().map(|process| Line {
                    service: service.clone(),
                    index,
                    process,
                })),
                Err(error) => {
                    say(&format!("cannot list the processes of {service} {index}: {error:#}"));
                    code = exit::FAILED.into();
                }
            }
        }
        table::print(&lines, self.json.is_set)?;
        Ok(code)
    }
}
