//! `mesolith ps`: the tasks by their short names, with their services and jobs.

use std::process::ExitCode;

use anyhow::Context;
use clap::Args;
use serde::Serialize;

use super::block_on;
use super::ingress::report::failing_requests;
use super::task_list::TaskFilter;
use super::task_row::TaskRow;
use crate::table::{self, Row, or_dash};

/// List the tasks that run, with their services, jobs and problems
#[derive(Debug, Args)]
pub(crate) struct Ps {
    /// Only this service, job, application or namespace
    name: Option<String>,

    #[command(flatten)]
    filter: TaskFilter,
}

#[derive(Serialize)]
struct Line {
    #[serde(flatten)]
    task: TaskRow,
    /// Why it has ended, or that the requests of its service fail.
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
        let tasks = self.filter.rows(self.name.as_deref()).await?;
        let failing = failing_requests(&self.filter.listing.leader()).await;
        let line = |task: TaskRow| {
            let detail = if task.state == "TASK_RUNNING" {
                task.workload
                    .as_ref()
                    .and_then(|it| failing.get(it))
                    .map(|it| format!("service: {it}"))
            } else {
                task.message.clone()
            };
            Line { task, detail }
        };
        Ok(tasks.into_iter().map(line).collect())
    }
}
