//! `mesolith task list`: active and completed tasks.

use std::collections::BTreeMap;
use std::process::ExitCode;

use anyhow::{Context, ensure};
use clap::Args;
use protocol::v1::Task;
use protocol::v1::master::call::Type;
use serde::Serialize;

use super::{Listing, block_on, details};
use crate::client::Leader;
use crate::execute::exit_status;
use crate::table::{self, Row, or_dash};

const EXAMPLES: &str = "\
Examples:
  mesolith task list --all --framework marathon
  mesolith task list --json | jq -r '.[].task_id'";

/// List tasks
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct TaskList {
    #[command(flatten)]
    listing: Listing,

    /// Include the completed tasks that the master retains
    #[arg(long, short)]
    all: bool,

    /// Only tasks of this framework, by id or name
    #[arg(long)]
    framework: Option<String>,

    /// Only tasks on this agent, by id, id suffix or hostname
    #[arg(long)]
    agent: Option<String>,
}

/// A task and its latest status.
#[derive(Debug, Serialize)]
pub(super) struct TaskRow {
    pub(super) task_id: String,
    pub(super) name: String,
    pub(super) state: &'static str,
    pub(super) framework_id: String,
    pub(super) agent_id: String,
    pub(super) hostname: Option<String>,
    updated: Option<String>,
    pub(super) exit_code: Option<u8>,
    pub(super) reason: Option<&'static str>,
    pub(super) message: Option<String>,
}

impl TaskRow {
    pub(super) fn new(task: &Task, hostname: Option<&String>) -> Self {
        let status = task.statuses.last();
        let message = status.and_then(|it| it.message.clone());
        Self {
            task_id: task.task_id.value.clone(),
            name: task.name.clone(),
            state: task.state().as_str_name(),
            framework_id: task.framework_id.value.clone(),
            agent_id: task.agent_id.value.clone(),
            hostname: hostname.cloned(),
            updated: status.and_then(|it| it.timestamp).map(details::time),
            exit_code: message
                .as_deref()
                .filter(|_| task.state().is_terminal())
                .and_then(exit_status::reported),
            reason: status.filter(|it| it.reason.is_some()).map(|it| it.reason().as_str_name()),
            message,
        }
    }
}

impl Row for TaskRow {
    const HEADINGS: &'static [&'static str] =
        &["TASK", "NAME", "STATE", "FRAMEWORK", "AGENT", "HOST", "UPDATED", "EXIT"];

    fn cells(&self) -> Vec<String> {
        vec![
            self.task_id.clone(),
            or_dash(&self.name),
            self.state.into(),
            self.framework_id.clone(),
            or_dash(&self.agent_id),
            or_dash(self.hostname.as_deref().unwrap_or_default()),
            or_dash(self.updated.as_deref().unwrap_or_default()),
            self.exit_code.map_or_else(|| "-".into(), |code| code.to_string()),
        ]
    }
}

impl TaskList {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let rows = block_on(self.rows()).context("cannot list tasks")?;
        table::print(&rows, self.listing.json).context("cannot print tasks")?;
        Ok(ExitCode::SUCCESS)
    }

    async fn rows(&self) -> anyhow::Result<Vec<TaskRow>> {
        let leader = self.listing.leader();
        let tasks = leader.operate(Type::GetTasks).await?.get_tasks.unwrap_or_default();
        let hostnames = hostnames(&leader).await?;
        let completed = tasks.completed_tasks.iter().filter(|_| self.all);
        let mut tasks: Vec<_> =
            tasks.tasks.iter().chain(&tasks.unreachable_tasks).chain(completed).collect();
        if let Some(name) = &self.agent {
            let suffix = format!("-{name}");
            let is_named = |id: &String| {
                id == name || id.ends_with(&suffix) || hostnames.get(id) == Some(name)
            };
            tasks.retain(|task| is_named(&task.agent_id.value));
            ensure!(!tasks.is_empty() || hostnames.keys().any(is_named), "no such agent: {name}");
        }
        if let Some(name) = &self.framework {
            let id = leader.find_framework(name).await?;
            let id = id.with_context(|| format!("no such framework: {name}"))?;
            tasks.retain(|task| task.framework_id.value == id);
        }
        Ok(tasks
            .iter()
            .map(|task| TaskRow::new(task, hostnames.get(&task.agent_id.value)))
            .collect())
    }
}

/// Returns the hostname of each registered agent, by id.
pub(super) async fn hostnames(leader: &Leader) -> anyhow::Result<BTreeMap<String, String>> {
    let listed = leader.operate(Type::GetAgents).await?.get_agents.unwrap_or_default();
    let infos = listed.agents.into_iter().map(|it| it.agent_info).chain(listed.recovered_agents);
    Ok(infos.filter_map(|info| Some((info.id?.value, info.hostname))).collect())
}
