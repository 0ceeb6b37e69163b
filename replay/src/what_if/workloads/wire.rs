//! Renders tasks with only their resources, and reports that each passes its checks.

use std::sync::Arc;

use bytes::Bytes;
use scheduler_core::model::{Accounting, Path, PortStates, RunningImage, Spec, Uuid};
use scheduler_core::{JobLaunch, Launch, Wire};
use statemachine::agent::Agent;
use statemachine::framework::{Description, Framework};
use statemachine::offer::Operation;
use statemachine::resources::{DiskSource, Resources};
use statemachine::task::{Task, TaskSpec};
use statemachine::{AgentId, Role, State, Status, TaskId};
use task_preparation::Verdict;
use task_preparation::replica::ReplicaStatus;

/// Has the recorded description of the scheduler's framework.
#[derive(Debug)]
pub(super) struct BareWire(pub(super) Description);

fn task(id: &TaskId, agent: AgentId, resources: &Resources) -> TaskSpec {
    TaskSpec {
        id: id.clone(),
        agent: Some(agent),
        resources: resources.clone(),
        executor: None,
        payload: Bytes::new(),
        fault: None,
    }
}

/// Accepts a request that [`Wire::preparation`] has encoded.
pub(super) fn verdict(request: &[u8]) -> Option<Verdict> {
    let (version, task) = str::from_utf8(request).ok()?.split_once(' ')?;
    Some(Verdict { task: task.into(), version: version.parse().ok()?, error: None })
}

impl Wire for BareWire {
    fn framework(&self, _: &str, _: &str, roles: &[Role]) -> Description {
        Description { roles: roles.into(), ..self.0.clone() }
    }

    fn framework_name(&self, _: &Framework) -> String {
        String::new()
    }

    fn checks(&self, _: &Task) -> (bool, bool) {
        (false, false)
    }

    fn attribute(&self, agent: &Agent, name: &str) -> Option<String> {
        scheduler_render::attribute(agent, name)
    }

    fn disk_root(&self, source: &DiskSource) -> Option<String> {
        scheduler_render::disk_root(source)
    }

    fn reservation_labels(&self, framework: &str, service: &Path, instance: Uuid) -> Bytes {
        scheduler_render::reservation_labels(framework, service, instance).into()
    }

    fn volume_mount(&self, name: &str) -> Bytes {
        scheduler_render::volume_mount(name).into()
    }

    fn reservation_instance(&self, framework: &str, labels: &Bytes) -> Option<Uuid> {
        scheduler_render::reservation_instance(framework, labels)
    }

    /// Gives the resources of a pod's executor to its first task, so that they are freed with it.
    fn launch(&self, _: &State, launch: &Launch<'_>) -> Result<Operation, String> {
        let pairs = launch.instance.tasks.iter().zip(launch.tasks);
        let mut tasks: Vec<_> =
            pairs.map(|(own, resources)| task(&own.id, launch.instance.agent, resources)).collect();
        if let Some((first, executor)) = tasks.first_mut().zip(launch.executor) {
            first.resources.add_all(executor);
        }
        Ok(Operation::Launch(tasks))
    }

    fn preparation(&self, _: &State, launch: &Launch<'_>) -> Bytes {
        launch
            .instance
            .tasks
            .first()
            .map_or_default(|first| format!("{} {}", launch.version.at.0, first.id))
            .into()
    }

    fn launch_job(&self, _: &State, launch: &JobLaunch<'_>) -> Result<Operation, String> {
        Ok(Operation::Launch(vec![task(
            &launch.attempt.task,
            launch.attempt.agent,
            launch.resources,
        )]))
    }

    fn is_ready(&self, _: &Spec, _: &Task) -> bool {
        true
    }

    fn probed_ports(&self, _: &Task) -> PortStates {
        PortStates::new()
    }

    fn image_digest(&self, _: &Status) -> Option<Arc<str>> {
        None
    }

    fn running_image(&self, _: &Task) -> Option<RunningImage> {
        None
    }

    fn replica_status(&self, _: &Status) -> Option<ReplicaStatus> {
        None
    }

    fn kill_policy(&self, _: Option<u32>, _: bool) -> Bytes {
        Bytes::new()
    }

    fn accounting(&self, _: &Status) -> Option<Accounting> {
        None
    }

    /// Lets a task slot from before the period return its queued indexes.
    fn slot_position(&self, _: &Status) -> Option<u32> {
        Some(0)
    }

    fn health_failures(&self, _: &Task) -> Option<Vec<u32>> {
        None
    }
}
