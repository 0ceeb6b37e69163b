//! Makes all instances of a version run the image that its first instance ran, and likewise the tasks of a run.

use statemachine::task::Task;
use statemachine::{Reason, Source, Status, TaskId, TaskState};

use super::Step;
use crate::event::Event;
use crate::model::{Images, Instance, Owner, Service, StopCause, Stopping};

impl Step<'_> {
    /// Records the digest that a starting task reports, or stops its instance if the version has another.
    pub(super) fn check_image(&mut self, task: &TaskId, status: &Status) {
        self.check_instance_image(task, status);
        if status.state == TaskState::Running {
            self.check_run_image(task, status);
        }
    }

    /// Returns whether the images of a task's instance let it become ready. Restored masters get some digests only with
    /// an agent's registration, and not in an update.
    pub(super) fn admit_images(&mut self, task: &TaskId) -> bool {
        let (state, cluster) = (&self.scheduler.state, self.host.view().cluster);
        let Some((_, instance)) = state.instance_of(task) else { return true };
        let tasks: Vec<_> =
            instance.tasks.iter().filter_map(|own| state.task(cluster, &own.id).cloned()).collect();
        for own in &tasks {
            for status in &own.statuses {
                self.check_instance_image(&own.key.task, status);
            }
        }
        let instance = self.scheduler.state.instance_of(task);
        instance.is_some_and(|(_, instance)| instance.stopping.is_none())
            && self.admit_adopted_images(task)
    }

    fn check_instance_image(&mut self, task: &TaskId, status: &Status) {
        let event = self.image_event(task, status).filter(|_| !crate::planted("DigestIgnored"));
        if let Some(event) = event {
            self.record(&event);
        }
    }

    /// Returns whether only the masters have reported that a task with an image runs. They do so when its agent returns,
    /// before the agent resends or repeats the update that has the digest.
    pub(super) fn awaits_digest(&self, service: &Service, instance: &Instance) -> bool {
        let (state, cluster) = (&self.scheduler.state, self.host.view().cluster);
        if instance.is_adopted {
            return false;
        }
        let containers = &service.version_of(instance).spec.template.containers;
        instance.tasks.iter().zip(containers).any(|(own, container)| {
            container.image.is_some()
                && state.task(cluster, &own.id).is_some_and(|task| has_only_returned(task))
        })
    }

    /// Records the digest of a run's first task. The tasks of a gang start together, and start again if they differ.
    fn check_run_image(&mut self, task: &TaskId, status: &Status) -> Option<()> {
        let state = &self.scheduler.state;
        let Owner::Attempt(name, number, index) = state.owners.get(task)?.clone() else {
            return None;
        };
        let job = state.jobs.get(&name)?;
        let run = job.active.get(&number)?;
        let (awaits, tag) = (run.awaits_image?, job.spec_of(run).tagged_image()?);
        let digest = self.host.view().wire.image_digest(status);
        let images = Images(digest.into_iter().map(|digest| (tag.into(), digest)).collect());
        if run.images.conflicts_with(&images) {
            self.record(&Event::AttemptEvacuated {
                job: name,
                run: number,
                index,
                task: task.clone(),
                cause: None,
            });
            self.kill(task);
        } else if awaits || run.images.is_empty() && !images.is_empty() {
            self.record(&Event::RunImageChanged { job: name, run: number, images, awaits: false });
        }
        Some(())
    }

    fn image_event(&self, task: &TaskId, status: &Status) -> Option<Event> {
        let view = self.host.view();
        let (owner, instance) = self.scheduler.state.instance_of(task)?;
        let is_starting = instance.ready_at.is_none() && instance.stopping.is_none();
        if !is_starting || instance.is_adopted {
            return None;
        }
        let index = instance.tasks.iter().position(|it| it.id == *task)?;
        let containers = &owner.versions.get(&instance.version)?.spec.template.containers;
        let name = containers.get(index)?.image.as_ref()?.name.as_str();
        let (digest, service) = (view.wire.image_digest(status)?, owner.id.clone());
        match owner.equivalents(instance.version).find_map(|it| it.images.digest(name)) {
            None => {
                let images = Images([(name.into(), digest)].into());
                Some(Event::ImagesPinned { service, version: instance.version, images })
            }
            Some(pinned) => (*pinned != digest).then(|| {
                let stopping = Stopping::new(StopCause::Outdated, view.now);
                Event::InstanceWithdrawn { service, instance: instance.id, stopping }
            }),
        }
    }
}

fn has_only_returned(task: &Task) -> bool {
    let mut running = task.statuses.iter().filter(|status| status.state == TaskState::Running);
    task.statuses.iter().any(|status| status.reason == Some(Reason::AGENT_REREGISTERED))
        && running.all(|status| status.source == Source::Master)
}
