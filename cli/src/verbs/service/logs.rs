//! `mesolith service logs`: prints the output of all instances.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::ensure;
use clap::Args;
use scheduler_api::types::Service;

use super::target::{ServiceId, Target};
use crate::client::{Leader, ServiceError};
use crate::say::say;
use crate::verbs::definitions;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const FAILURE_LINES: u64 = 10;
const FAILURE_TIMEOUT: Duration = Duration::from_secs(3);

/// Print the stdout and stderr of all instances
///
/// A line on stderr names each task. While no instance exists, it prints the last task that exited.
#[derive(Debug, Args)]
pub(super) struct Logs {
    /// Id of a service or group
    #[arg(value_name = "SERVICE")]
    id: ServiceId,

    /// Print the last task that failed, instead of the running ones
    #[arg(long, visible_alias = "previous")]
    failed: bool,

    /// Keep printing, including the output of new instances
    #[arg(long, short)]
    follow: bool,

    /// Print only the last LINES lines of each stream
    #[arg(long, short = 'n', value_name = "LINES")]
    tail: Option<u64>,
}

impl Logs {
    pub(super) async fn run(self, leader: &Leader) -> anyhow::Result<ExitCode> {
        let mut logs = definitions::Logs::new(self.tail, self.follow);
        loop {
            let services = self.services(leader).await?;
            let framework = services.iter().find_map(|it| it.framework_id.as_deref());
            let tasks: Vec<&str> =
                services.iter().flat_map(|it| task_ids(it, self.failed)).collect();
            ensure!(!self.failed || self.follow || !tasks.is_empty(), "no task has failed");
            let code = logs.print(leader, framework.unwrap_or_default(), &tasks).await?;
            if !self.follow {
                for it in &services {
                    let failure = it.summary.last_failure.as_ref();
                    let is_current = it.summary.update_failure.is_some()
                        || failure.is_some_and(|failure| failure.version == it.summary.version);
                    if is_current && failure.is_some_and(|it| !tasks.contains(&it.task_id.as_str()))
                    {
                        say(&format!(
                            "a task of {} has failed; --failed prints its output",
                            it.summary.id
                        ));
                    }
                }
                return Ok(code);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    async fn services(&self, leader: &Leader) -> anyhow::Result<Vec<Service>> {
        let members = match self.id.resolve(leader).await? {
            Target::Service(service) => return Ok(vec![*service]),
            Target::Group(members) => members,
        };
        let mut services = Vec::new();
        for member in members {
            match leader.call(routes::SERVICE.at(&member.id)).await {
                Err(error) if ServiceError::is_not_found(&error) => {}
                found => services.push(found?),
            }
        }
        Ok(services)
    }
}

/// Prints the last lines of the task that failed last, while the service lacks instances of that version.
pub(super) async fn print_failure(leader: &Leader, service: &Service) {
    let summary = &service.summary;
    let failure = summary.last_failure.as_ref().filter(|it| it.version == summary.version);
    if let Some(failure) = failure.filter(|_| summary.serving < summary.desired) {
        let mut logs = definitions::Logs::new(Some(FAILURE_LINES), true);
        let tasks = [failure.task_id.as_str()];
        let printed =
            logs.print(leader, service.framework_id.as_deref().unwrap_or_default(), &tasks);
        // The report is complete without the output, and the agent may be down.
        let _ = tokio::time::timeout(FAILURE_TIMEOUT, printed).await;
    }
}

/// Returns the tasks that have started, or the last one that failed if there are none or `wants_failed`.
pub(crate) fn task_ids(service: &Service, wants_failed: bool) -> Vec<&str> {
    let tasks = service.instances.iter().flat_map(|it| &it.tasks);
    let started = tasks.filter(|it| it.state.as_deref() != Some("TASK_STAGING"));
    let ids: Vec<&str> = started.map(|it| it.id.as_str()).collect();
    let failed = service.summary.last_failure.iter().map(|it| it.task_id.as_str());
    match &service.summary.last_exit {
        _ if wants_failed => failed.collect(),
        _ if !ids.is_empty() => ids,
        Some(task) => vec![task],
        None => failed.collect(),
    }
}
