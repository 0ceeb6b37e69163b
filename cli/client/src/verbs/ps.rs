//! `mesolith ps`: the tasks by their short names, with their services and jobs.

use std::collections::BTreeMap;
use std::process::ExitCode;

use anyhow::Context;
use clap::Args;
use platform_state::conditions::Code;
use serde::Serialize;

use super::task_list::TaskFilter;
use super::task_row::TaskRow;
use super::{block_on, conditions};
use crate::table::{self, Row, or_dash};

/// List the tasks that run, with their services, jobs and problems
#[derive(Debug, Args)]
pub(crate) struct Ps {
    /// Only this service, job, framework, application or namespace
    name: Option<String>,

    #[command(flatten)]
    filter: TaskFilter,
}

#[derive(Serialize)]
struct Line {
    #[serde(flatten)]
    task: TaskRow,
    /// Why it has ended, or a condition of its service or its host.
    detail: Option<String>,
}

impl Row for Line {
    const HEADINGS: &'static [&'static str] =
        &["TASK", "WORKLOAD", "STATE", "HOST", "PORTS", "DETAIL"];

    fn cells(&self) -> Vec<String> {
        let Self { task, detail } = self;
        let state = match (task.state, task.healthy) {
            ("TASK_RUNNING", Some(false)) => "unhealthy".into(),
            (state, _) => state.trim_start_matches("TASK_").to_lowercase(),
        };
        vec![
            task.short_name.clone(),
            or_dash(task.workload.as_ref().unwrap_or(&task.framework_name)),
            state,
            or_dash(task.hostname.as_deref().unwrap_or_default()),
            or_dash(&task.ports.join(",")),
            detail.clone().unwrap_or_default(),
        ]
    }
}

impl Ps {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let lines = block_on(self.lines()).context("cannot list tasks")?;
        table::print(&lines, self.filter.listing.json.is_set)?;
        Ok(ExitCode::SUCCESS)
    }

    async fn lines(&self) -> anyhow::Result<Vec<Line>> {
        let leader = self.filter.listing.leader();
        // A principal may be allowed to list tasks, but not conditions.
        let conditions = async { Ok(conditions::current(&leader).await.unwrap_or_default()) };
        let (tasks, conditions) = tokio::try_join!(
            Box::pin(self.filter.rows(self.name.as_deref())),
            Box::pin(conditions)
        )?;
        let mut by_object = BTreeMap::new();
        // No running task is on an unreachable agent, which may be a former one of its host.
        for condition in
            conditions.iter().filter(|condition| condition.code != Code::AGENT_UNREACHABLE.name)
        {
            by_object.entry((condition.kind.as_str(), &condition.object)).or_insert(condition);
        }
        let line = |task: TaskRow| {
            let detail = if task.state == "TASK_RUNNING" {
                let mut objects = [
                    ("service", &task.workload),
                    ("framework", &task.workload),
                    ("host", &task.hostname),
                ]
                .into_iter();
                let found = objects.find_map(|(kind, name)| by_object.get(&(kind, name.as_ref()?)));
                found.map(|condition| {
                    format!("{}: {} ({})", condition.kind, condition.cause, condition.code)
                })
            } else {
                task.message.clone()
            };
            Line { task, detail }
        };
        Ok(tasks.into_iter().map(line).collect())
    }
}
