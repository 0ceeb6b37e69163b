//! Makes all instances of a version run the image that its first instance ran.

use statemachine::{Status, TaskId};

use super::Step;
use crate::event::Event;
use crate::model::{Images, StopCause, Stopping};

impl Step<'_> {
    /// Records the digest that a starting task reports, or stops its instance if the version has another.
    pub(super) fn check_image(&mut self, task: &TaskId, status: &Status) {
        let event = self.image_event(task, status).filter(|_| !crate::planted("DigestIgnored"));
        if let Some(event) = event {
            self.record(&event);
        }
    }

    fn image_event(&self, task: &TaskId, status: &Status) -> Option<Event> {
        let view = self.host.view();
        let (owner, instance) = self.scheduler.state.instance_of(task)?;
        let is_starting = instance.ready_at.is_none() && instance.stopping.is_none();
        if !is_starting || instance.is_adopted || !self.host.view().has_workloads_level() {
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
                let stopping = Stopping { cause: StopCause::Outdated, kill_at: view.now };
                Event::InstanceWithdrawn { service, instance: instance.id, stopping }
            }),
        }
    }
}
