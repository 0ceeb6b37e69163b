//! Applies changes to reservations and persistent volumes.

use std::collections::BTreeSet;
use std::time::Duration;

use agent_model::volume::{Volume, VolumeGenerations};
use protocol::agents::{Resources, to_agent};
use protocol::v1;

use super::{Effect, Timer, Transition};
use crate::state::event::Event;
use crate::state::wire::Wire;

/// Interval between attempts to checkpoint a postponed change.
const POSTPONEMENT: Duration = Duration::from_secs(1);

impl Transition<'_> {
    pub(super) fn resources(&mut self, mut resources: Resources) {
        let index = resources.index;
        if self.live.postponed.as_ref().is_some_and(|newer| newer.index > index) {
            return;
        }
        if index > self.state.last_directive_index {
            if !crate::planted("VolumeLostAfterRestore") {
                self.retain_undestroyed(&mut resources);
            }
            let (after, staying) = self.volumes_after(&resources);
            if self.live.shortage.is_some() {
                return self.postpone(resources, &staying);
            }
            let total = resources.total.into_iter().map(Wire).collect();
            let renewed = after.difference(&staying).cloned().collect();
            self.record(Event::ResourcesChanged { total, directive_index: index, renewed });
            self.effect(Effect::Volumes(self.volumes_since()));
            self.live.postponed = None;
        }
        self.confirm(index);
    }

    /// Adds back the volumes that a directive omits without destroying them. Only DESTROY deletes data: a master
    /// that cannot adopt this agent may have been restored from a backup that predates the volume.
    fn retain_undestroyed(&self, directive: &mut Resources) {
        let listed: BTreeSet<_> = directive.total.iter().filter_map(Volume::of).collect();
        let recent =
            directive.destroyed.iter().filter(|it| it.index > self.state.last_directive_index);
        let destroyed: BTreeSet<_> = recent.map(|it| (&it.role, &it.id)).collect();
        for resource in &self.state.total {
            let Some(volume) = Volume::of(resource) else { continue };
            if !listed.contains(&volume) && !destroyed.contains(&(&volume.role, &volume.id)) {
                tracing::warn!(
                    role = volume.role,
                    id = volume.id,
                    "the master does not know this persistent volume; keeping its data"
                );
                directive.total.push(resource.0.clone());
            }
        }
    }

    /// Returns the volumes after the directive, and the subset that already exists.
    fn volumes_after(&self, resources: &Resources) -> (BTreeSet<Volume>, BTreeSet<Volume>) {
        let after: BTreeSet<_> = resources.total.iter().filter_map(Volume::of).collect();
        // A volume may have been destroyed and recreated under the same name: a disconnected agent receives only the
        // result.
        let recent =
            resources.destroyed.iter().filter(|it| it.index > self.state.last_directive_index);
        let destroyed: BTreeSet<_> = recent.map(|it| (&it.role, &it.id)).collect();
        let mut staying = self.volumes();
        staying.retain(|it| after.contains(it) && !destroyed.contains(&(&it.role, &it.id)));
        (after, staying)
    }

    /// Postpones a change that can be neither rejected nor checkpointed. Its operations stay pending. Destroyed volumes
    /// are removed at once, which may free the space.
    fn postpone(&mut self, resources: Resources, staying: &BTreeSet<Volume>) {
        let volumes = &self.volumes() - staying;
        if !volumes.is_empty() {
            self.record(Event::VolumesDestroyed { volumes });
            self.effect(Effect::Volumes(self.volumes_since()));
        }
        if self.live.postponed.replace(resources).is_none() {
            self.live.timers.set(self.now + POSTPONEMENT, Timer::Postponed);
        }
    }

    pub(super) fn try_postponed(&mut self) {
        let Some(resources) = self.live.postponed.clone() else { return };
        self.effect(Effect::Reprocess(Box::new(to_agent::Message::Resources(resources))));
        self.live.timers.set(self.now + POSTPONEMENT, Timer::Postponed);
    }

    /// Returns whether the resources include a volume that has not been checkpointed yet.
    pub(super) fn awaits_volume<'r>(
        &self,
        resources: impl Iterator<Item = &'r v1::Resource>,
    ) -> bool {
        if self.live.postponed.is_none() {
            return false;
        }
        let requested: BTreeSet<_> = resources.filter_map(Volume::of).collect();
        !requested.is_empty() && !requested.is_subset(&self.volumes())
    }

    /// Returns the index up to which all directives are complete once this one is.
    pub(super) fn done_with(&self, index: u64) -> u64 {
        if self.live.postponed.is_some() { self.state.last_directive_index } else { index }
    }

    /// Returns the persistent volumes, each with the directive that created it. A new volume must not expose the data
    /// of an earlier one with the same name.
    pub(super) fn volumes_since(&self) -> VolumeGenerations {
        let mut all: VolumeGenerations =
            self.volumes().into_iter().map(|volume| (volume, 0)).collect();
        // `renewed` lists only existing volumes.
        all.extend(self.state.renewed.iter().cloned());
        all
    }

    /// Returns the agent's persistent volumes.
    pub(super) fn volumes(&self) -> BTreeSet<Volume> {
        self.state.total.iter().filter_map(|resource| Volume::of(resource)).collect()
    }
}
