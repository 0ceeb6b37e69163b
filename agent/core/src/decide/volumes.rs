//! Keeps a custom executor's volumes in step with its tasks. A task is delivered only after its volumes are attached.

use agent_model::keys::{ExecutorKey, TaskKey};
use agent_model::launch::{LaunchFailure, VolumeOutcome};
use agent_model::volume::Volume;
use protocol::v1;

use super::termination::not_launched;
use super::{Effect, Transition};

/// The persistent volumes in the container of one executor.
#[derive(Debug, Default)]
pub(super) struct LiveVolumes {
    /// The attached volumes. Unknown for an executor that was recovered after a restart.
    attached: Option<Vec<v1::Resource>>,
    /// Whether other volumes are still attached and must be detached.
    has_stale: bool,
    /// During a change: the volumes being attached that have been needed ever since it began.
    attaching: Option<Vec<v1::Resource>>,
    /// Volumes that could not be attached. They are retried for the next task that uses one.
    failed: Vec<v1::Resource>,
}

impl LiveVolumes {
    /// Returns the volumes of a container that is launched with these resources.
    pub(super) fn of(resources: &[v1::Resource]) -> Self {
        Self { attached: Some(volumes_in(resources)), ..Self::default() }
    }

    /// Returns whether a task with these resources must wait for a volume.
    pub(super) fn lack_any(&mut self, resources: &[v1::Resource]) -> bool {
        self.failed.retain(|volume| !resources.contains(volume));
        !self.missing(resources).is_empty()
    }

    /// Returns the volumes among the resources that are not known to be attached.
    fn missing(&self, resources: &[v1::Resource]) -> Vec<v1::Resource> {
        let mut volumes = volumes_in(resources);
        volumes.retain(|volume| !self.attached.iter().flatten().any(|attached| attached == volume));
        volumes
    }
}

/// Returns the distinct persistent volumes among the resources.
pub(super) fn volumes_in(resources: &[v1::Resource]) -> Vec<v1::Resource> {
    let mut volumes = Vec::new();
    for resource in resources {
        if resource.disk.is_some() && Volume::of(resource).is_some() && !volumes.contains(resource)
        {
            volumes.push(resource.clone());
        }
    }
    volumes
}

impl Transition<'_> {
    /// Attaches the volumes that a running executor needs and detaches the others, one change at a time.
    pub(super) fn change_volumes(&mut self, key: &ExecutorKey) {
        let Some(executor) = self.running(key).filter(|it| it.is_custom()) else { return };
        let container_id = executor.container_id.clone();
        let runs = self.live.containers.get(&container_id).is_some_and(|it| it.process.is_some());
        let all = volumes_in(&self.allocation(key).resources);
        let Some(live) = self.live.executors.get_mut(key) else { return };
        let live = &mut live.volumes;
        for known in live.attached.iter_mut().chain(&mut live.attaching).chain([&mut live.failed]) {
            // Dropped at once, since a volume that returns may be a new one with the same name.
            live.has_stale |= known.extract_if(.., |it| !all.contains(it)).count() > 0;
        }
        let mut new = live.missing(&all);
        new.retain(|volume| !live.failed.contains(volume));
        let is_due = live.has_stale || live.attached.is_none() || !new.is_empty();
        if is_due && runs && live.attaching.is_none() {
            (live.attaching, live.has_stale) = (Some(new.clone()), false);
            let mut staying = all;
            staying.retain(|volume| live.attached.is_none() || !new.contains(volume));
            self.effect(Effect::ChangeVolumes {
                executor: key.clone(),
                container_id,
                staying,
                new,
            });
        }
    }

    pub(super) fn volumes_changed(
        &mut self,
        key: &ExecutorKey,
        container_id: &str,
        outcomes: Vec<VolumeOutcome>,
    ) {
        let is_current = self.current(key, container_id).is_some();
        let Some(live) = self.live.executors.get_mut(key).filter(|_| is_current) else { return };
        let (live, mut errors) = (&mut live.volumes, Vec::new());
        let (attaching, attached) =
            (live.attaching.take().unwrap_or_default(), live.attached.get_or_insert_default());
        for (volume, outcome) in
            outcomes.into_iter().filter(|(volume, _)| attaching.contains(volume))
        {
            match outcome {
                Ok(()) => attached.push(volume),
                Err(error) => errors.push((volume, error)),
            }
        }
        live.failed.extend(errors.iter().map(|(volume, _)| volume.clone()));
        for (volume, error) in errors {
            self.fail_tasks_with(key, &volume, &error);
        }
        self.deliver_all(key);
        self.change_volumes(key);
    }

    /// Fails the tasks that wait for a volume, with their groups.
    fn fail_tasks_with(&mut self, key: &ExecutorKey, volume: &v1::Resource, error: &LaunchFailure) {
        let live = self.live.executors.get(key);
        let waits = |task: &TaskKey| live.is_some_and(|it| !it.delivered.contains(&task.task_id));
        let failed = self.tasks_of(key).into_iter().filter(|(task, known)| {
            let has_it = known.info.as_ref().is_some_and(|info| info.resources.contains(volume));
            has_it && known.statuses.is_empty() && waits(task)
        });
        let failed: Vec<_> = failed.map(|(task, _)| task).collect();
        let termination = not_launched(error);
        for task in failed {
            for task in self.unfinished_of_group(key, &task).iter().chain([&task]) {
                self.end_task(key, task, &termination);
            }
            self.shut_down_if_idle(key);
        }
    }
}
