//! Prints the output from before a crash or restart. Docker has one log per container, and the cluster one per task.

use std::collections::BTreeSet;
use std::time::UNIX_EPOCH;

use protocol::v1::Task;
use protocol::v1::master::call::Type;
use scheduler_api::types::{Service, Version};

use crate::client::Leader;
use crate::verbs::definitions::Logs;
use crate::verbs::service::task_ids;

/// The maximum number of earlier tasks per instance.
const TASKS_MAX: usize = 10;
/// The ends of the fields whose change replaces no container.
const SCALING: [&str; 4] = ["replicas", "instances", "stopped", "stopTimeout"];

pub(super) struct EarlierLogs {
    tail: Option<u64>,
    /// The tasks that were printed or skipped.
    seen: BTreeSet<String>,
}

impl EarlierLogs {
    pub(super) fn new(tail: Option<u64>) -> Self {
        Self { tail, seen: BTreeSet::new() }
    }

    /// Prints the exited tasks in the order of their starts, and removes them from `current`.
    pub(super) async fn print(
        &mut self,
        leader: &Leader,
        services: &[Service],
        current: &mut Vec<&str>,
    ) -> anyhow::Result<()> {
        let has_changed = self.seen.is_empty() || current.iter().any(|it| !self.seen.contains(*it));
        let services: Vec<&Service> = services.iter().filter(|it| !it.summary.step).collect();
        // A service without a started instance names its last exit or failure, which need not be its last task.
        let mut exited: Vec<&str> = Vec::new();
        for service in &services {
            let is_live =
                |id: &str| service.instances.iter().flat_map(|it| &it.tasks).any(|it| it.id == id);
            exited.extend(task_ids(service, false).into_iter().filter(|id| !is_live(id)));
        }
        self.seen
            .extend(current.iter().filter(|it| !exited.contains(it)).map(|it| (*it).to_owned()));
        if has_changed {
            self.print_unseen(leader, &services).await?;
        }
        current.retain(|it| !exited.contains(it) || self.seen.insert((*it).to_owned()));
        Ok(())
    }

    async fn print_unseen(&mut self, leader: &Leader, services: &[&Service]) -> anyhow::Result<()> {
        let tail = self.tail.take();
        let mut ended =
            leader.operate(Type::GetTasks).await?.get_tasks.unwrap_or_default().completed_tasks;
        ended.sort_by(|one, other| started_at(one).total_cmp(&started_at(other)));
        let mut unreadable: BTreeSet<&str> = BTreeSet::new();
        for service in services {
            let prefix = format!(
                "{}.instance-",
                service.summary.id.trim_start_matches('/').replace('/', "_")
            );
            let (framework, since) =
                (service.framework_id.as_deref().unwrap_or_default(), updated_at(service));
            let own = ended.iter().filter(|it| {
                it.framework_id.value == framework
                    && it.task_id.value.starts_with(&prefix)
                    && started_at(it) >= since
            });
            let new: Vec<_> = own.filter(|it| self.seen.insert(it.task_id.value.clone())).collect();
            let count = service.summary.desired.max(1) * if tail.is_some() { 1 } else { TASKS_MAX };
            for task in &new[new.len().saturating_sub(count)..] {
                let (id, agent) = (task.task_id.value.as_str(), task.agent_id.value.as_str());
                if unreadable.contains(agent) {
                    continue;
                }
                let mut logs = Logs::new(tail, false);
                logs.locate(leader, (framework, id), agent, false);
                if logs.print(leader, framework, &[id]).await? != std::process::ExitCode::SUCCESS {
                    unreadable.insert(agent);
                }
            }
        }
        Ok(())
    }
}

/// Returns the time of a task's first status, in seconds since the epoch.
fn started_at(task: &Task) -> f64 {
    task.statuses.first().and_then(|it| it.timestamp).unwrap_or_default()
}

/// Returns when an update last gave the service new containers, in seconds since the epoch.
fn updated_at(service: &Service) -> f64 {
    let is_update = |version: &&Version| {
        version
            .changes
            .iter()
            .flatten()
            .any(|change| !SCALING.iter().any(|it| change.path.ends_with(it)))
    };
    let version = service.versions.iter().find(is_update).or(service.versions.last());
    let time = version
        .and_then(|it| humantime::parse_rfc3339(&it.version).ok()?.duration_since(UNIX_EPOCH).ok());
    time.unwrap_or_default().as_secs_f64()
}
