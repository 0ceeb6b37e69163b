//! `mesolith task list`: active and completed tasks.

use std::process::ExitCode;

use anyhow::{Context, ensure};
use clap::Args;
use task_usage::names::selects;

use super::task_row::{Names, TaskRow, WideTaskRow};
use super::{Listing, block_on};
use crate::resolve::host::{self, Hosts};
use crate::table;

const EXAMPLES: &str = "\
Examples:
  mesolith task list --all --framework marathon
  mesolith task list --json | jq -r '.[].task_id'";

/// List tasks
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct TaskList {
    #[command(flatten)]
    filter: TaskFilter,

    /// Only tasks of this service, job, application or namespace
    #[arg(long, visible_alias = "job", value_name = "NAME")]
    service: Option<String>,

    /// Show the ids of tasks, agents and frameworks, and the time of the last update
    #[arg(long, short)]
    wide: bool,
}

/// The flags that `task list` and `ps` share.
#[derive(Debug, Args)]
pub(super) struct TaskFilter {
    #[command(flatten)]
    pub(super) listing: Listing,

    /// Include the completed tasks that the master retains
    #[arg(long, short)]
    all: bool,

    /// Only tasks of this framework, by id or name
    #[arg(long)]
    framework: Option<String>,

    /// Only tasks on this agent, by id, id suffix or hostname
    #[arg(long, visible_alias = "host")]
    agent: Option<String>,
}

impl TaskList {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let rows =
            block_on(self.filter.rows(self.service.as_deref())).context("cannot list tasks")?;
        let printed = if self.wide {
            table::print(
                &rows.into_iter().map(WideTaskRow).collect::<Vec<_>>(),
                self.filter.listing.json.is_set,
            )
        } else {
            table::print(&rows, self.filter.listing.json.is_set)
        };
        printed.context("cannot print tasks")?;
        Ok(ExitCode::SUCCESS)
    }
}

impl TaskFilter {
    pub(super) async fn rows(&self, workload: Option<&str>) -> anyhow::Result<Vec<TaskRow>> {
        let leader = self.listing.leader();
        let selection = [
            ("workload", workload),
            ("agent", self.agent.as_deref()),
            ("completed", (!self.all).then_some("false")),
        ];
        let selection: Vec<_> =
            selection.into_iter().filter_map(|(name, value)| Some((name, value?))).collect();
        let (tasks, frameworks) = tokio::try_join!(
            Box::pin(leader.tasks_with(&selection)),
            Box::pin(leader.brief_frameworks())
        )?;
        let completed = tasks.completed_tasks.into_iter().filter(|_| self.all);
        let mut tasks: Vec<_> =
            tasks.tasks.into_iter().chain(tasks.unreachable_tasks).chain(completed).collect();
        let names = Names::with(&leader, frameworks, &tasks).await?;
        if let Some(name) = &self.agent {
            tasks.retain(|task| {
                host::is_named(
                    &task.agent_id.value,
                    names.hosts.hostname(&task.agent_id.value),
                    name,
                )
            });
            let is_known = !tasks.is_empty() || !Hosts::find(&leader, name).await?.is_empty();
            ensure!(is_known, "no such agent: {name}");
        }
        if let Some(name) = workload {
            tasks.retain(|task| names.workload(task).is_some_and(|it| selects(name, &it)));
        }
        if let Some(name) = &self.framework {
            let id = leader.find_framework(name).await?;
            let id = id.with_context(|| format!("no such framework: {name}"))?;
            tasks.retain(|task| task.framework_id.value == id);
        }
        if let Err(error) = crate::resolve::slot::rename(&leader, &mut tasks).await {
            tracing::debug!(%error, "cannot read the indexes of task slots");
        }
        Ok(tasks.iter().map(|task| TaskRow::new(task, &names)).collect())
    }
}
