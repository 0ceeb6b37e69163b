//! `mesolith service logs`: prints the output of all instances.

use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use scheduler_api::types::Service;

use super::target::ServiceId;
use crate::client::Leader;
use crate::verbs::definitions;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Print the stdout and stderr of all instances
///
/// A line on stderr names each task. While no instance exists, it prints the last task that failed.
#[derive(Debug, Args)]
pub(super) struct Logs {
    /// Service id
    #[arg(value_name = "SERVICE")]
    id: ServiceId,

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
            let service = self.id.find(leader).await?;
            let code = logs
                .print(
                    leader,
                    service.framework_id.as_deref().unwrap_or_default(),
                    &task_ids(&service),
                )
                .await?;
            if !self.follow {
                return Ok(code);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

fn task_ids(service: &Service) -> Vec<&str> {
    let tasks = service.instances.iter().flat_map(|it| &it.tasks);
    let started = tasks.filter(|it| it.state.as_deref() != Some("TASK_STAGING"));
    let ids: Vec<&str> = started.map(|it| it.id.as_str()).collect();
    let failed = service.summary.last_failure.iter().map(|it| it.task_id.as_str());
    if ids.is_empty() { failed.collect() } else { ids }
}
