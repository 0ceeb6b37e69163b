//! `mesolith service logs`: prints the output of all instances.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::ensure;
use clap::Args;
use routes::types::Service;
use task_logs::api::Query;

use crate::client::{Leader, ServiceError};
use crate::resolve::workload::{ServiceId, Target};
use crate::say::say;
use crate::verbs::logs::{Layout, LineFlags, Listed, POLL_INTERVAL, Reader, TaskOutput};

const FAILURE_LINES: u64 = 10;
const FAILURE_TIMEOUT: Duration = Duration::from_secs(3);

/// Print the stdout and stderr of all instances
///
/// A line on stderr names each task. While no instance exists, it prints the last task that exited. --since, --until and
/// --grep search all tasks that the service has had.
#[derive(Debug, Args)]
pub(super) struct Logs {
    /// Id of a service or group
    #[arg(value_name = "SERVICE")]
    id: ServiceId,

    /// Print the last task that failed, instead of the running ones
    #[arg(long)]
    failed: bool,

    /// Like --failed, but if no task has failed, print the last one that was replaced
    #[arg(long)]
    previous: bool,

    /// Keep printing, including the output of new instances
    #[arg(long, short)]
    follow: bool,

    /// Print only the last LINES lines of each stream
    #[arg(long, short = 'n', value_name = "LINES")]
    tail: Option<u64>,

    #[command(flatten)]
    lines: LineFlags,
}

impl Logs {
    pub(super) async fn run(self, leader: &Leader) -> anyhow::Result<ExitCode> {
        let mut reader = Reader::new(&self.lines, Layout::Headings, self.tail, self.follow);
        let wants_ended = self.failed || self.previous;
        let is_search = self.lines.is_search() && !wants_ended;
        reader.query.includes_new_tasks &= !wants_ended;
        loop {
            let services = self.services(leader).await?;
            let framework = services.iter().find_map(|it| it.framework_id.as_deref());
            reader.query.workloads = vec![self.id.0.clone(), format!("{}/", self.id.0)];
            let mut tasks: Vec<_> =
                services.iter().flat_map(|it| listed_tasks(it, wants_ended)).collect();
            if self.previous && tasks.is_empty() {
                tasks.extend(last_replaced(leader, &services).await);
            }
            ensure!(!wants_ended || self.follow || !tasks.is_empty(), "no task has failed");
            if wants_ended
                && reader
                    .query
                    .tasks
                    .as_ref()
                    .is_some_and(|known| tasks.iter().any(|it| !known.contains(&it.id)))
            {
                // The lines of a task that has just failed precede the cursor.
                reader.query.except_tasks.extend(reader.query.tasks.take().into_iter().flatten());
                reader.query.cursor = None;
            }
            let code = if is_search {
                reader.print_all(leader).await?
            } else {
                reader.print_tasks(leader, framework.unwrap_or_default(), tasks.clone()).await?
            };
            if !self.follow {
                for it in services.iter().filter(|_| !is_search) {
                    let failure = it.summary.last_failure.as_ref();
                    let is_current = it.summary.update_failure.is_some()
                        || failure.is_some_and(|failure| failure.version == it.summary.version);
                    if is_current
                        && failure.is_some_and(|it| tasks.iter().all(|task| task.id != it.task_id))
                    {
                        say(&format!(
                            "a task of {} has failed; --failed prints its output",
                            it.summary.id
                        ));
                    }
                }
                return Ok(code);
            }
            reader.print_for(leader, POLL_INTERVAL).await?;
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
        let mut logs = TaskOutput::new(Some(FAILURE_LINES), true);
        let tasks = [Listed { id: failure.task_id.clone(), has_ended: true, agent: None }];
        let printed =
            logs.print(leader, service.framework_id.as_deref().unwrap_or_default(), &tasks);
        // The report is complete without the output, and the agent may be down.
        let _ = tokio::time::timeout(FAILURE_TIMEOUT, printed).await;
    }
}

/// Finds the task with the latest line among those that no instance has.
async fn last_replaced(leader: &Leader, services: &[Service]) -> Option<Listed> {
    let tasks = services.iter().flat_map(|it| &it.instances).flat_map(|it| &it.tasks);
    let query = Query {
        workloads: services.iter().map(|it| it.summary.id.clone()).collect(),
        except_tasks: tasks.map(|it| it.id.clone()).collect(),
        tail: Some(1),
        ..Query::default()
    };
    let entry = leader.call(routes::LOGS.with(&query)).await.ok()?.entries.pop()?;
    Some(Listed { id: entry.task, has_ended: true, agent: None })
}

/// Describes the [`task_ids`] for a reader.
pub(crate) fn listed_tasks(service: &Service, wants_failed: bool) -> Vec<Listed> {
    let describe = |id: &str| {
        let failure = service.summary.last_failure.as_ref().filter(|it| it.task_id == id);
        let is_live = service.instances.iter().flat_map(|it| &it.tasks).any(|it| it.id == id);
        Listed {
            id: id.to_owned(),
            has_ended: !is_live || failure.is_some(),
            agent: failure.map(|it| it.slave_id.clone()),
        }
    };
    task_ids(service, wants_failed).into_iter().map(describe).collect()
}

/// Returns the tasks that have started, or the last one that failed if there are none or `wants_failed`.
fn task_ids(service: &Service, wants_failed: bool) -> Vec<&str> {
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
