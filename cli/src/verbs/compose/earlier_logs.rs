//! Prints the output from before a crash or restart. Docker has one log per container, and the cluster one per task.

use std::collections::BTreeSet;
use std::time::UNIX_EPOCH;

use protocol::v1::Task;
use protocol::v1::master::call::Type;
use scheduler_api::types::{Service, Version};

use crate::client::Leader;
use crate::verbs::definitions::Logs;

/// The maximum number of earlier tasks per instance.
const TASKS_MAX: usize = 10;
/// The ends of the fields whose change replaces no container.
const SCALING: [&str; 3] = ["replicas", "instances", "stopped"];

pub(super) struct EarlierLogs {
    tail: Option<u64>,
    /// The tasks that were printed or skipped.
    seen: BTreeSet<String>,
}

impl EarlierLogs {
    pub(super) fn new(tail: Option<u64>) -> Self {
        Self { tail, seen: BTreeSet::new() }
    }

    /// Prints the exited tasks that neither this nor an earlier call has among its `current` ones.
    pub(super) async fn print(
        &mut self,
        leader: &Leader,
        services: &[Service],
        current: &[&str],
    ) -> anyhow::Result<()> {
        let (before, tail) = (self.seen.len(), self.tail.take());
        self.seen.extend(current.iter().map(|it| (*it).to_owned()));
        if before > 0 && self.seen.len() == before {
            return Ok(());
        }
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
