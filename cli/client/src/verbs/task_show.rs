//! `mesolith task show`: one task's placement, outcome and status updates.

use std::collections::BTreeMap;
use std::fmt;
use std::process::ExitCode;

use anyhow::Context;
use clap::Args;
use protocol::v1::{ContainerInfo, HealthCheck};
use serde::Serialize;

use super::task_row::{Names, TaskRow};
use super::task_selector::TaskSelector;
use super::task_updates::{self, Update};
use super::{block_on, details, holdings};
use crate::table;

/// Show where a task ran, its status updates and why it terminated
#[derive(Debug, Args)]
pub(crate) struct TaskShow {
    #[command(flatten)]
    selector: TaskSelector,

    #[command(flatten)]
    json: table::JsonFlag,
}

#[derive(Serialize)]
struct Report {
    #[serde(flatten)]
    task: TaskRow,
    resources: String,
    image: Option<String>,
    health_check: Option<String>,
    /// The cause of the latest failed health check.
    health_message: Option<String>,
    ip_addresses: Vec<String>,
    labels: BTreeMap<String, String>,
    updates: Vec<Update>,
}

impl TaskShow {
    pub(super) fn run(mut self) -> anyhow::Result<ExitCode> {
        let report = block_on(self.report());
        let report = report.with_context(|| format!("cannot show task {}", self.selector.task))?;
        table::print_report(&report, self.json.is_set)?;
        Ok(ExitCode::SUCCESS)
    }

    async fn report(&mut self) -> anyhow::Result<Report> {
        let leader = self.selector.leader();
        let (task, _) = self.selector.find(&leader).await?;
        let container = task.statuses.iter().rev().find_map(|it| it.container_status.as_ref());
        let addresses =
            container.iter().flat_map(|it| &it.network_infos).flat_map(|it| &it.ip_addresses);
        let labels = task.labels.iter().flat_map(|it| &it.labels);
        Ok(Report {
            task: TaskRow::new(&task, &Names::fetch(&leader, std::slice::from_ref(&task)).await?),
            resources: holdings::shown(&task.resources),
            image: task.container.clone().and_then(image),
            health_check: task.health_check.as_ref().map(probe),
            health_message: task_updates::health_failure(&task),
            ip_addresses: addresses.filter_map(|it| it.ip_address.clone()).collect(),
            labels: labels.map(|label| (label.key.clone(), label.value().to_owned())).collect(),
            updates: task_updates::list(&leader, &task).await,
        })
    }
}

/// Describes what a health check probes.
fn probe(check: &HealthCheck) -> String {
    match (&check.http, &check.tcp, &check.command) {
        (Some(http), ..) => format!(
            "{} port {}{}",
            http.scheme.as_deref().unwrap_or("http").to_uppercase(),
            http.port,
            http.path.as_ref().map_or_default(|path| format!(", path {path}"))
        ),
        (_, Some(tcp), _) => format!("TCP port {}", tcp.port),
        (.., command) => format!("command: {}", command.as_ref().map_or("", |it| it.value())),
    }
}

fn image(container: ContainerInfo) -> Option<String> {
    match container.docker {
        Some(docker) => Some(docker.image),
        None => Some(container.mesos?.image?.docker?.name),
    }
}

impl fmt::Display for Report {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let task = &self.task;
        details::fields(
            out,
            &[
                ("Task", &task.task_id),
                ("Name", if task.workload.is_some() { &task.short_name } else { &task.name }),
                ("State", task.state),
                ("Reason", task.reason.unwrap_or_default()),
                ("Message", task.message.as_deref().unwrap_or_default()),
                ("Exit code", &task.exit_code.map_or_default(|code| code.to_string())),
                ("Healthy", task.healthy.map_or("", |it| if it { "yes" } else { "no" })),
                ("Health check", self.health_check.as_deref().unwrap_or_default()),
                ("Check failure", self.health_message.as_deref().unwrap_or_default()),
                ("Framework", &format!("{} ({})", task.framework_name, task.framework_id)),
                ("Agent", &task.agent_id),
                ("Host", task.hostname.as_deref().unwrap_or_default()),
                ("Addresses", &self.ip_addresses.join(", ")),
                ("Ports", &task.ports.join(", ")),
                ("Resources", &self.resources),
                ("Image", self.image.as_deref().unwrap_or_default()),
                ("Labels", &details::pairs(&self.labels)),
            ],
        )?;
        details::section(out, &self.updates)
    }
}
