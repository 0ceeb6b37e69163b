//! The wire format of the tests.

use std::sync::Arc;

use bytes::Bytes;
use statemachine::agent::Agent;
use statemachine::framework::Description;
use statemachine::offer::Operation;
use statemachine::resources::Resources;
use statemachine::task::{ExecutorSpec, GroupSpec, Task, TaskSpec};
use statemachine::{Capabilities, Reason, Role, Status, TaskId, framework_capability};
use task_preparation::replica::ReplicaStatus;

use crate::model::{Path, RunningImage, Spec, Uuid};
use crate::{JobLaunch, Launch, Wire};

/// Renders tasks without any payload.
#[derive(Debug)]
pub struct PlainWire;

impl Wire for PlainWire {
    fn framework(&self, _name: &str, user: &str, roles: &[Role]) -> Description {
        let capabilities = [
            framework_capability::PARTITION_AWARE,
            framework_capability::MULTI_ROLE,
            framework_capability::GPU_RESOURCES,
            framework_capability::EVACUATES_TASKS,
        ];
        Description {
            principal: None,
            user: user.into(),
            roles: roles.into(),
            capabilities: capabilities
                .into_iter()
                .fold(Capabilities::default(), Capabilities::with),
            checkpoint: true,
            minimums: std::collections::BTreeMap::new(),
            failover_timeout_ms: 604_800_000,
            tenant: None,
            name: None,
            payload: Bytes::new(),
        }
    }

    fn framework_name(&self, _framework: &statemachine::framework::Framework) -> String {
        String::new()
    }

    /// Assumes a health check once a status has a result.
    fn checks(&self, task: &Task) -> (bool, bool) {
        (task.statuses.iter().any(|it| it.healthy.is_some()), false)
    }

    fn attribute(&self, _agent: &Agent, _name: &str) -> Option<String> {
        None
    }

    fn disk_root(&self, source: &statemachine::resources::DiskSource) -> Option<String> {
        String::from_utf8(source.payload.to_vec()).ok()
    }

    fn reservation_labels(&self, _framework: &str, _service: &Path, instance: Uuid) -> Bytes {
        instance.to_string().into()
    }

    fn volume_mount(&self, name: &str) -> Bytes {
        name.to_owned().into()
    }

    fn reservation_instance(&self, _framework: &str, labels: &Bytes) -> Option<Uuid> {
        Uuid::parse(std::str::from_utf8(labels).ok()?)
    }

    fn launch(
        &self,
        _cluster: &statemachine::State,
        launch: &Launch<'_>,
    ) -> Result<Operation, String> {
        let instance = launch.instance;
        let task = |(id, resources): (&TaskId, &Resources)| TaskSpec {
            id: id.clone(),
            agent: Some(instance.agent),
            resources: resources.clone(),
            executor: None,
            payload: Bytes::new(),
            fault: None,
        };
        let tasks = instance.tasks.iter().map(|it| &it.id).zip(launch.tasks).map(task).collect();
        let Some(resources) = launch.executor.cloned() else { return Ok(Operation::Launch(tasks)) };
        let id = format!("{}.{}", instance.id, instance.incarnation).into();
        let executor = ExecutorSpec { id, resources, payload: Bytes::new() };
        Ok(Operation::LaunchGroup(GroupSpec { executor, tasks, fault: None }))
    }

    /// Encodes the verdict that accepts the launch.
    fn preparation(&self, _cluster: &statemachine::State, launch: &Launch<'_>) -> Bytes {
        let (task, version) = (launch.instance.tasks[0].id.to_string(), launch.version.at.0);
        rmp_serde::to_vec_named(&task_preparation::Verdict { task, version, error: None })
            .unwrap_or_default()
            .into()
    }

    fn launch_job(
        &self,
        _cluster: &statemachine::State,
        launch: &JobLaunch<'_>,
    ) -> Result<Operation, String> {
        Ok(Operation::Launch(vec![TaskSpec {
            id: launch.attempt.task.clone(),
            agent: Some(launch.attempt.agent),
            resources: launch.resources.clone(),
            executor: None,
            payload: Bytes::new(),
            fault: None,
        }]))
    }

    /// Reads a payload that has only the status.
    fn replica_status(&self, status: &Status) -> Option<ReplicaStatus> {
        rmp_serde::from_slice(&status.payload).ok()
    }

    fn is_data_unchanged(&self, status: &Status) -> bool {
        *status.payload == *b"unchanged"
    }

    fn kill_policy(&self, seconds: Option<u32>, is_permanent: bool) -> Bytes {
        let suffix = if is_permanent { "permanent" } else { "" };
        (seconds.map_or_default(|it| it.to_string()) + suffix).into()
    }

    fn image_digest(&self, status: &Status) -> Option<Arc<str>> {
        status.message.as_deref().filter(|it| it.starts_with("sha256:")).map(Arc::from)
    }

    /// Reads the revision from the payload, in decimal.
    fn running_image(&self, task: &Task) -> Option<RunningImage> {
        let revision = statemachine::Time(str::from_utf8(&task.payload).ok()?.parse().ok()?);
        Some(RunningImage {
            revision,
            digest: task.statuses.iter().find_map(|status| self.image_digest(status))?,
        })
    }

    fn is_ready(&self, _spec: &Spec, task: &Task) -> bool {
        task.statuses.last().is_some_and(|it| it.reason == Some(Reason::TASK_CHECK_STATUS_UPDATED))
    }

    /// Reads a payload that has only the ports.
    fn probed_ports(&self, task: &Task) -> crate::model::PortStates {
        task.statuses
            .last()
            .and_then(|status| rmp_serde::from_slice(&status.payload).ok())
            .unwrap_or_default()
    }

    /// Reads what follows the first byte of the payload.
    fn accounting(&self, status: &Status) -> Option<task_slots::Accounting> {
        rmp_serde::from_slice(status.payload.get(1..)?).ok()
    }

    /// Reads the first byte of the payload.
    fn slot_position(&self, status: &Status) -> Option<u32> {
        status.payload.first().map(|it| u32::from(*it))
    }

    /// Reads one count from each byte of the latest status's payload.
    fn health_failures(&self, task: &Task) -> Option<Vec<u32>> {
        let payload = task.statuses.last().map(|it| &it.payload).filter(|it| !it.is_empty())?;
        Some(payload.iter().map(|it| u32::from(*it)).collect())
    }
}
