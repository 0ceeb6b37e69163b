//! Finds the tasks from before a crash or restart, whose output Docker would have in the log of the same container.

use std::collections::BTreeSet;
use std::time::UNIX_EPOCH;

use protocol::v1::Task;
use routes::types::{Service, Version};

use crate::client::Leader;
use crate::verbs::logs::Listed;
use crate::verbs::service::listed_tasks;

/// The maximum number of earlier tasks per instance.
const TASKS_MAX: usize = 10;
/// The ends of the fields whose change replaces no container.
const SCALING: [&str; 4] = ["replicas", "instances", "stopped", "stopTimeout"];

/// Returns the start of the ids of a service's tasks.
fn task_prefix(service: &Service) -> String {
    format!("{}.instance-", service.summary.id.trim_start_matches('/').replace('/', "_"))
}

pub(super) struct EarlierTasks {
    per_instance: usize,
    /// The tasks that were listed or skipped.
    seen: BTreeSet<String>,
}

impl EarlierTasks {
    pub(super) fn new(wants_last_only: bool) -> Self {
        Self { per_instance: if wants_last_only { 1 } else { TASKS_MAX }, seen: BTreeSet::new() }
    }

    /// Lists the exited tasks that no earlier call has, in the order of their starts, and then the running ones.
    pub(super) async fn with_current(
        &mut self,
        leader: &Leader,
        services: &[Service],
    ) -> anyhow::Result<Vec<Listed>> {
        let current: Vec<_> = services.iter().flat_map(|it| listed_tasks(it, false)).collect();
        let has_changed =
            self.seen.is_empty() || current.iter().any(|it| !self.seen.contains(&it.id));
        self.seen.extend(current.iter().filter(|it| !it.has_ended).map(|it| it.id.clone()));
        let mut tasks = if has_changed { self.unseen(leader, services).await? } else { Vec::new() };
        // A service without a started instance names its last exit or failure, which need not be its last task.
        tasks.extend(
            current.into_iter().filter(|it| !it.has_ended || self.seen.insert(it.id.clone())),
        );
        Ok(tasks)
    }

    async fn unseen(
        &mut self,
        leader: &Leader,
        services: &[Service],
    ) -> anyhow::Result<Vec<Listed>> {
        let per_instance = std::mem::replace(&mut self.per_instance, TASKS_MAX);
        let prefixes: Vec<_> = services.iter().map(task_prefix).collect();
        let prefixes: Vec<_> = prefixes.iter().map(String::as_str).collect();
        let mut ended = leader.tasks_starting_with(&prefixes).await?.completed_tasks;
        ended.sort_by(|one, other| started_at(one).total_cmp(&started_at(other)));
        let mut all = Vec::new();
        for service in services.iter().filter(|it| !it.summary.step) {
            let summary = &service.summary;
            let prefix = task_prefix(service);
            let (framework, since) =
                (service.framework_id.as_deref().unwrap_or_default(), updated_at(service));
            let own = ended.iter().filter(|it| {
                it.framework_id.value == framework
                    && it.task_id.value.starts_with(&prefix)
                    && started_at(it) >= since
            });
            let mut new: Vec<_> = own
                .map(|it| Listed {
                    id: it.task_id.value.clone(),
                    has_ended: true,
                    agent: Some(it.agent_id.value.clone()),
                })
                .collect();
            // Other workloads may have displaced it from the master's list.
            if new.is_empty()
                && summary.last_failure.as_ref().is_some_and(|it| it.version == summary.version)
            {
                new = listed_tasks(service, true);
            }
            new.retain(|it| self.seen.insert(it.id.clone()));
            all.extend(
                new.split_off(new.len().saturating_sub(summary.desired.max(1) * per_instance)),
            );
        }
        Ok(all)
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
