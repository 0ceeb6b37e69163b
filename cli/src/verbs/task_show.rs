//! `mesolith task show`: one task's placement, outcome and status updates.

use std::collections::BTreeMap;
use std::fmt;
use std::process::ExitCode;

use anyhow::Context;
use clap::Args;
use protocol::v1::master::call::Type;
use protocol::v1::{ContainerInfo, TaskStatus};
use serde::Serialize;

use super::task_find::TaskSelector;
use super::task_list::{TaskRow, hostnames};
use super::{block_on, details, holdings};
use crate::table::{self, Row, or_dash};

/// Show where a task ran, its status updates and why it terminated
#[derive(Debug, Args)]
pub(crate) struct TaskShow {
    #[command(flatten)]
    selector: TaskSelector,

    /// Print one JSON object
    #[arg(long)]
    json: bool,
}

#[derive(Serialize)]
struct Report {
    #[serde(flatten)]
    task: TaskRow,
    framework_name: String,
    resources: String,
    image: Option<String>,
    healthy: Option<bool>,
    ip_addresses: Vec<String>,
    labels: BTreeMap<String, String>,
    updates: Vec<Update>,
}

#[derive(Serialize)]
struct Update {
    time: String,
    state: &'static str,
    source: &'static str,
    message: String,
}

impl Row for Update {
    const HEADINGS: &'static [&'static str] = &["TIME", "STATE", "SOURCE", "MESSAGE"];

    fn cells(&self) -> Vec<String> {
        [&self.time, self.state, self.source, &self.message].map(or_dash).into()
    }
}

impl TaskShow {
    pub(super) fn run(mut self) -> anyhow::Result<ExitCode> {
        let report = block_on(self.report());
        let report = report.with_context(|| format!("cannot show task {}", self.selector.task))?;
        table::print_report(&report, self.json)?;
        Ok(ExitCode::SUCCESS)
    }

    async fn report(&mut self) -> anyhow::Result<Report> {
        let leader = self.selector.leader();
        let (task, _) = self.selector.find(&leader).await?;
        let all = leader.operate(Type::GetFrameworks).await?.get_frameworks.unwrap_or_default();
        let mut infos =
            all.frameworks.into_iter().chain(all.completed_frameworks).map(|it| it.framework_info);
        let framework = infos.find(|info| info.id.as_ref() == Some(&task.framework_id));
        let container = task.statuses.iter().rev().find_map(|it| it.container_status.as_ref());
        let addresses =
            container.iter().flat_map(|it| &it.network_infos).flat_map(|it| &it.ip_addresses);
        let labels = task.labels.iter().flat_map(|it| &it.labels);
        Ok(Report {
            task: TaskRow::new(&task, hostnames(&leader).await?.get(&task.agent_id.value)),
            framework_name: framework.map(|info| info.name).unwrap_or_default(),
            resources: holdings::shown(&task.resources),
            image: task.container.clone().and_then(image),
            healthy: task.statuses.iter().rev().find_map(|status| status.healthy),
            ip_addresses: addresses.filter_map(|it| it.ip_address.clone()).collect(),
            labels: labels.map(|label| (label.key.clone(), label.value().to_owned())).collect(),
            updates: task.statuses.iter().map(update).collect(),
        })
    }
}

fn image(container: ContainerInfo) -> Option<String> {
    match container.docker {
        Some(docker) => Some(docker.image),
        None => Some(container.mesos?.image?.docker?.name),
    }
}

fn update(status: &TaskStatus) -> Update {
    Update {
        time: status.timestamp.map(details::time).unwrap_or_default(),
        state: status.state().as_str_name(),
        source: status.source.map_or("", |_| status.source().as_str_name()),
        message: status.message().to_owned(),
    }
}

impl fmt::Display for Report {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let task = &self.task;
        details::fields(
            out,
            &[
                ("Task", &task.task_id),
                ("Name", &task.name),
                ("State", task.state),
                ("Reason", task.reason.unwrap_or_default()),
                ("Message", task.message.as_deref().unwrap_or_default()),
                ("Exit code", &task.exit_code.map(|code| code.to_string()).unwrap_or_default()),
                ("Healthy", self.healthy.map_or("", |it| if it { "yes" } else { "no" })),
                ("Framework", &format!("{} ({})", self.framework_name, task.framework_id)),
                ("Agent", &task.agent_id),
                ("Host", task.hostname.as_deref().unwrap_or_default()),
                ("Addresses", &self.ip_addresses.join(", ")),
                ("Resources", &self.resources),
                ("Image", self.image.as_deref().unwrap_or_default()),
                ("Labels", &details::pairs(&self.labels)),
            ],
        )?;
        details::section(out, &self.updates)
    }
}
