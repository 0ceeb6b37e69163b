//! The task row of `task list`, `task show` and `agent show`.

use std::collections::BTreeMap;

use protocol::v1::master::response::GetFrameworks;
use protocol::v1::{FrameworkInfo, Task};
use serde::Serialize;
use task_usage::names::{short_name, workload_of};

use super::details;
use crate::client::Leader;
use crate::execute::exit_status;
use crate::resolve::framework;
use crate::resolve::host::Hosts;
use crate::table::{Row, or_dash};

/// The hostnames of agents and the frameworks, by id.
pub(super) struct Names {
    pub(super) hosts: Hosts,
    frameworks: BTreeMap<String, FrameworkInfo>,
}

impl Names {
    pub(super) async fn fetch(leader: &Leader, tasks: &[Task]) -> anyhow::Result<Self> {
        Self::with(leader, leader.brief_frameworks().await?, tasks).await
    }

    /// Like [`Self::fetch`], with frameworks that were already read.
    pub(super) async fn with(
        leader: &Leader,
        all: GetFrameworks,
        tasks: &[Task],
    ) -> anyhow::Result<Self> {
        let infos =
            all.frameworks.into_iter().chain(all.completed_frameworks).map(|it| it.framework_info);
        Ok(Self {
            frameworks: infos.filter_map(|info| Some((info.id.clone()?.value, info))).collect(),
            hosts: Hosts::fetch(
                leader,
                tasks.iter().map(|task| task.agent_id.value.as_str()).collect(),
            )
            .await?,
        })
    }

    /// Returns a task's service or job, or its framework if that belongs to a namespace.
    pub(super) fn workload(&self, task: &Task) -> Option<String> {
        let of_framework =
            self.frameworks.get(&task.framework_id.value).and_then(framework::workload);
        of_framework.or_else(|| workload_of(&task.task_id.value))
    }
}

/// A task and its latest status.
#[derive(Debug, Serialize)]
pub(super) struct TaskRow {
    pub(super) task_id: String,
    pub(super) short_name: String,
    /// The service, the job or a namespace's framework.
    pub(super) workload: Option<String>,
    pub(super) name: String,
    pub(super) state: &'static str,
    /// The latest result of the health check, if the task has one.
    pub(super) healthy: Option<bool>,
    pub(super) framework_id: String,
    pub(super) framework_name: String,
    pub(super) agent_id: String,
    pub(super) hostname: Option<String>,
    /// The allocated ports and port ranges, such as `31000` and `31002-31005`.
    pub(super) ports: Vec<String>,
    updated: Option<String>,
    pub(super) exit_code: Option<u8>,
    pub(super) reason: Option<&'static str>,
    pub(super) message: Option<String>,
    #[serde(skip)]
    is_terminal: bool,
}

/// A [`TaskRow`] that also shows ids and the time of the last update.
#[derive(Serialize)]
pub(super) struct WideTaskRow(pub(super) TaskRow);

impl TaskRow {
    pub(super) fn new(task: &Task, names: &Names) -> Self {
        let status = task.statuses.last();
        let message = status.and_then(|it| it.message.clone());
        let is_terminal = task.state().is_terminal();
        Self {
            task_id: task.task_id.value.clone(),
            short_name: short_name(&task.task_id.value),
            workload: names.workload(task),
            name: task.name.clone(),
            state: task.state().as_str_name(),
            healthy: task.statuses.iter().rev().find_map(|status| status.healthy),
            framework_id: task.framework_id.value.clone(),
            framework_name: names
                .frameworks
                .get(&task.framework_id.value)
                .map_or_default(|info| info.name.clone()),
            agent_id: task.agent_id.value.clone(),
            hostname: names.hosts.hostname(&task.agent_id.value).map(str::to_owned),
            ports: ports(task),
            updated: status.and_then(|it| it.timestamp).map(details::time),
            exit_code: message.as_deref().filter(|_| is_terminal).and_then(exit_status::reported),
            reason: status.filter(|it| it.reason.is_some()).map(|it| it.reason().as_str_name()),
            message,
            is_terminal,
        }
    }
}

fn ports(task: &Task) -> Vec<String> {
    let resources = task.resources.iter().filter(|it| it.name == "ports");
    let ranges = resources.flat_map(|it| &it.ranges).flat_map(|it| &it.range);
    let text = |begin: u64, end: u64| {
        if begin == end { begin.to_string() } else { format!("{begin}-{end}") }
    };
    ranges.map(|it| text(it.begin, it.end)).collect()
}

impl Row for TaskRow {
    // The framework is last because its name may contain spaces.
    const HEADINGS: &'static [&'static str] =
        &["TASK", "NAME", "STATE", "HEALTH", "HOST", "PORTS", "EXIT", "FRAMEWORK"];

    fn cells(&self) -> Vec<String> {
        let health = match self.healthy {
            Some(false) => "unhealthy",
            Some(true) if !self.is_terminal => "healthy",
            _ => "-",
        };
        let framework =
            if self.framework_name.is_empty() { &self.framework_id } else { &self.framework_name };
        vec![
            self.short_name.clone(),
            or_dash(self.workload.as_ref().unwrap_or(&self.name)),
            self.state.into(),
            health.into(),
            or_dash(self.hostname.as_deref().unwrap_or_default()),
            or_dash(&self.ports.join(",")),
            self.exit_code.map_or_else(|| "-".into(), |code| code.to_string()),
            framework.clone(),
        ]
    }
}

impl Row for WideTaskRow {
    const HEADINGS: &'static [&'static str] = &[
        "TASK",
        "NAME",
        "STATE",
        "HEALTH",
        "HOST",
        "PORTS",
        "EXIT",
        "UPDATED",
        "AGENT_ID",
        "FRAMEWORK_ID",
        "FRAMEWORK",
    ];

    fn cells(&self) -> Vec<String> {
        let Self(task) = self;
        let mut cells = task.cells();
        cells.splice(..2, [task.task_id.clone(), or_dash(&task.name)]);
        let framework = cells.pop();
        let updated = task.updated.as_deref().unwrap_or_default();
        cells.extend([updated, &task.agent_id, &task.framework_id].map(or_dash));
        cells.extend(framework);
        cells
    }
}
