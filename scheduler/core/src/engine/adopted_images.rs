//! Keeps the instances that restored masters adopt from serving different images as one version.
//!
//! The backup may lack their version, or only its digest. Each task's launch names its revision, which identifies the
//! versions that must run the same image.

use std::sync::Arc;

use statemachine::{TaskId, Time};

use super::Step;
use crate::event::Event;
use crate::model::{Images, RunningImage, Service, StopCause, Stopping};
use crate::volumes::instance_of_task;

impl Step<'_> {
    /// Returns whether the instance of a task may become ready. An adopted one is stopped instead if its revision has
    /// another image. Otherwise its digests are recorded for the versions that the backup has.
    pub(super) fn admit_adopted_images(&mut self, task: &TaskId) -> bool {
        let Some((service, instance)) = self.scheduler.state.instance_of(task) else { return true };
        if !instance.is_adopted || crate::planted("AdoptedImageIgnored") {
            return true;
        }
        let mut pins = Vec::new();
        for (container, image) in instance.tasks.iter().filter_map(|own| self.image_of(&own.id)) {
            let tag = known_tag(service, image.revision, container);
            let pinned = tag.and_then(|(version, name)| {
                service.equivalents(version).find_map(|later| later.images.digest(name))
            });
            let expected =
                pinned.cloned().or_else(|| self.served_digest(service, image.revision, container));
            if expected.is_some_and(|digest| digest != image.digest) {
                let stopping = Stopping::new(StopCause::Outdated, self.now());
                let withdrawal = Event::InstanceWithdrawn {
                    service: service.id.clone(),
                    instance: instance.id,
                    stopping,
                };
                self.record(&withdrawal);
                return false;
            }
            if let Some((version, name)) = tag.filter(|_| pinned.is_none()) {
                let images = Images([(name.into(), image.digest)].into());
                pins.push(Event::ImagesPinned { service: service.id.clone(), version, images });
            }
        }
        for pin in &pins {
            self.record(pin);
        }
        true
    }

    /// Returns the name of a task's container, and its image.
    fn image_of<'a>(&self, task: &'a TaskId) -> Option<(&'a str, RunningImage)> {
        let view = self.host.view();
        let (_, _, container, _) = instance_of_task(task)?;
        Some((container, view.wire.running_image(self.scheduler.state.task(view.cluster, task)?)?))
    }

    /// Returns the digest with which an adopted instance of a revision has become ready.
    fn served_digest(
        &self,
        service: &Service,
        revision: Time,
        container: &str,
    ) -> Option<Arc<str>> {
        let served =
            service.instances.values().filter(|other| other.is_adopted && other.ready_at.is_some());
        let mut images =
            served.flat_map(|other| &other.tasks).filter_map(|task| self.image_of(&task.id));
        images
            .find(|(name, image)| *name == container && image.revision == revision)
            .map(|(_, image)| image.digest)
    }
}

/// Returns the first retained version of a revision, and the name of a container's image unless that has a digest.
fn known_tag<'a>(service: &'a Service, revision: Time, container: &str) -> Option<(Time, &'a str)> {
    let version = service.versions.values().find(|version| version.changed_at == revision)?;
    let index = version.spec.tasks.iter().position(|task| *task.name == *container)?;
    let name = version.spec.template.containers.get(index)?.image.as_ref()?.name.as_str();
    (!name.contains('@')).then_some((version.at, name))
}
