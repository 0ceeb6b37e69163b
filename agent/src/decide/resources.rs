//! The master's view of reservations and volumes changes.

use std::collections::BTreeSet;

use protocol::agents::Resources;
use protocol::v1;

use super::{Effect, Turn};
use crate::checkpoint::event::Event;
use crate::checkpoint::wire::Wire;
use crate::containerizer::volumes::Volume;
use crate::volume_directories::Since;

impl Turn<'_> {
    pub(super) fn resources(&mut self, resources: Resources) {
        let Resources { index, mut total, destroyed } = resources;
        let known = self.state.last_directive_index;
        if index > known {
            let before = self.volumes();
            // some may be there again, by the same name: an agent that was away hears only of what came of it
            let is_destroyed = |volume: &&Volume| {
                let mut news = destroyed.iter().filter(|it| it.index > known);
                news.any(|it| (&it.role, &it.id) == (&volume.role, &volume.id))
            };
            if self.live.shortage.is_some() {
                // It cannot be refused. Labels are for views alone, and come again with each change and each new stream.
                total.iter_mut().for_each(forget_labels);
            }
            let total: Vec<_> = total.into_iter().map(Wire).collect();
            let after: BTreeSet<_> = total.iter().filter_map(|it| Volume::of(it)).collect();
            let is_new = |volume: &&Volume| !before.contains(volume) || is_destroyed(volume);
            let renewed = after.iter().filter(is_new).cloned().collect();
            self.record(Event::ResourcesChanged { total, directive_index: index, renewed });
            self.effect(Effect::Volumes(self.volumes_since()));
        }
        self.confirm(index);
    }

    /// The same, with the directive that each began with. One that is new must not show what an earlier one of its name may
    /// have left.
    pub(super) fn volumes_since(&self) -> Since {
        let since = |volume: &Volume| {
            let known = self.state.renewed.iter().find(|(known, _)| known == volume);
            known.map_or(0, |(_, since)| *since)
        };
        self.volumes().into_iter().map(|volume| (volume.clone(), since(&volume))).collect()
    }

    /// The persistent volumes that the agent has.
    pub(super) fn volumes(&self) -> BTreeSet<Volume> {
        self.state.total.iter().filter_map(|resource| Volume::of(resource)).collect()
    }
}

fn forget_labels(resource: &mut v1::Resource) {
    for reservation in resource.reservations.iter_mut().chain(&mut resource.reservation) {
        reservation.labels = None;
    }
}
