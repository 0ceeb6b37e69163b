//! Has agents write the records of volumes, and counts the generations that they report.

use std::collections::BTreeSet;
use std::sync::Arc;

use platform_state::backups::{Event as Backups, Phase, Source, Transfer};
use statemachine::AgentId;
use statemachine::cluster::FeatureLevel;
use statemachine::resources::Resource;
use task_orders::Order;
use task_preparation::volume::{Advance, Owner, Record, Reported};

use super::Step;
use crate::event::Event;
use crate::model::{Generations, Instance, Path, State, Uuid, VolumeOwner, VolumeRecord};
use crate::volumes::group::writers;
use crate::volumes::users::{group_records, mounted};
use crate::volumes::{Holding, locate_at, newest, restore};

const GENERATION_MIN_MS: u64 = 60_000;
const GENERATION_MAX_MS: u64 = 600_000;
/// Each generation is an event, so the period grows by this much with each reservation.
const GENERATION_STEP_MS: u64 = 1000;

/// Returns how long a volume in use keeps its generation. A disk that is reverted by less can go unnoticed.
fn generation_ms(state: &State) -> u64 {
    (state.generations.len() as u64 * GENERATION_STEP_MS)
        .clamp(GENERATION_MIN_MS, GENERATION_MAX_MS)
}

impl Step<'_> {
    /// Counts the generations in an agent's report, and orders the records that are missing or due.
    pub(super) fn review_records(&mut self, agent: AgentId, volumes: &[Reported]) {
        let cluster = self.host.view().cluster;
        let is_recorded = cluster.cluster.feature_level >= FeatureLevel::SAFE_DEFAULTS;
        let Some(agent) = cluster.agents.get(&agent).filter(|_| is_recorded).cloned() else {
            return;
        };
        let mut due = BTreeSet::new();
        for copy in volumes {
            let is_it = |it: &&Resource| {
                it.volume_id().is_some_and(|(role, id)| **id == *copy.id && **role == *copy.role)
            };
            let id = agent.total.iter().find(is_it).and_then(|it| self.reservation_of(it));
            let Some(record) = id.and_then(|id| self.scheduler.state.volumes_of(id)) else {
                continue;
            };
            self.count_generation(&record, agent.id, copy);
            let known = generations(&self.scheduler.state, record.id, &copy.id);
            let is_old = |it: &Generations| {
                self.now().since_ms(it.at) >= generation_ms(&self.scheduler.state)
                    && self.is_in_use(&record)
            };
            if record.agent == agent.id && known.is_none_or(|it| it.is_accepted || is_old(it)) {
                due.insert(record.id);
            }
        }
        for id in due {
            self.advance_records(id);
        }
    }

    fn count_generation(&mut self, record: &VolumeRecord, agent: AgentId, copy: &Reported) {
        let (instance, generation) = (record.id, copy.generation());
        let known = generations(&self.scheduler.state, instance, &copy.id);
        let is_first = known.is_none();
        let is_chosen = copy.is_chosen && agent == record.agent;
        let is_counted = |it: &Generations| {
            it.copies.get(&agent) == Some(&generation) && (it.is_accepted || !is_chosen)
        };
        if known.map_or(generation == 0, is_counted) {
            return;
        }
        let hold =
            |step: &Self| newest::hold(&step.scheduler.state, step.host.view(), record.place());
        let (before, volume) = (hold(self), copy.id.as_str().into());
        self.record(&Event::VolumeCopyReported { instance, volume, agent, generation });
        if is_chosen {
            let (service, volume) = (record.service.clone(), copy.id.as_str().into());
            self.record(&Event::VolumeCopyAccepted { service, instance, volume });
        }
        let stored = copy.record.as_ref().filter(|_| is_first);
        if let Some(completed) = stored.and_then(|it| restore::completed(record, it)) {
            self.record(&Event::VolumesRetained { retained: Arc::new(completed) });
        }
        if hold(self) != before {
            self.plan_volume_users();
        }
    }

    fn is_in_use(&self, record: &VolumeRecord) -> bool {
        locate_at(self.host.view().cluster, record.place()).is_some_and(Holding::is_used)
            || !writers(&self.scheduler.state, record).is_empty()
    }

    /// Returns the id in the labels of a volume that the scheduler has reserved.
    fn reservation_of(&self, volume: &Resource) -> Option<Uuid> {
        let labels = &volume.dynamic_reservation()?.labels;
        let id = self.host.view().wire.reservation_instance(&self.framework()?.wire_id, labels);
        // After a restore, the labels can name an earlier framework.
        let state = &self.scheduler.state;
        let own =
            state.stateful.iter().filter_map(|(id, it)| state.services.get(it)?.instances.get(id));
        let mut all = state.retained.values().map(|it| it.place()).chain(own.map(|it| it.place()));
        id.or_else(|| Some(all.find(|it| it.labels == Some(labels))?.id))
    }

    /// Lists the reservations whose generations advance with an event that is about to be applied.
    pub(super) fn advanced_by(&self, event: &Event) -> Vec<Uuid> {
        let state = &self.scheduler.state;
        if state.generations.is_empty() {
            return Vec::new();
        }
        let of_instance = |service: &Path, instance: Option<&Arc<Instance>>| {
            let own = state.services.get(service).zip(instance);
            own.map_or_default(|(service, it)| {
                mounted(state, service, it).map(|it| it.id).collect()
            })
        };
        match event {
            Event::InstanceLaunched { service, instance } => of_instance(service, Some(instance)),
            Event::InstanceStopped { service, instance }
            | Event::InstanceRemoved { service, instance } => of_instance(
                service,
                state.services.get(service).and_then(|it| it.instances.get(instance)),
            ),
            Event::RunEnded { job, run, .. } => {
                state.spec_of_run(job, *run).map_or_default(|spec| {
                    group_records(state, &spec.task.template).map(|it| it.id).collect()
                })
            }
            Event::Platform(platform_state::Event::Backups(Backups::BackupTaken {
                backup,
                ..
            })) => {
                backup.volumes().iter().filter_map(|it| self.reservation_of(&it.resource)).collect()
            }
            Event::VolumeCopyAccepted { instance, .. } => vec![*instance],
            _ => Vec::new(),
        }
    }

    /// Orders the next generation of a reservation's volumes from their agent.
    pub(super) fn advance_records(&mut self, id: Uuid) -> Option<()> {
        let (state, cluster) = (&self.scheduler.state, self.host.view().cluster);
        let record = state.volumes_of(id).filter(|it| !it.is_discarded)?;
        let holding = locate_at(cluster, record.place())?;
        (!state.platform.backups.holds(holding.labels)).then_some(())?;
        let advance = |(role, volume): (&statemachine::Role, &Arc<str>)| {
            let known = generations(state, id, volume);
            let record = Record {
                id: volume.to_string(),
                role: role.to_string(),
                owner: owner_of(&record),
                kind: record.stated_kind,
                origin: record.origin.clone(),
                host: holding.agent.description.hostname.to_string(),
                generation: known.map_or(1, Generations::next),
            };
            Advance { record, required: known.map_or(0, Generations::required) }
        };
        let orders: Vec<_> =
            holding.volumes().filter_map(Resource::volume_id).map(advance).collect();
        let agent = holding.agent.id;
        for advance in orders {
            self.host.order(agent, Order::AdvanceVolume { advance });
        }
        Some(())
    }

    /// Returns the events that make the data of a completed transfer the newest. A move does not renew an outdated copy.
    pub(super) fn accepted_by(&self, event: &Event) -> Vec<Event> {
        let (state, cluster) = (&self.scheduler.state, self.host.view().cluster);
        let Event::Platform(platform_state::Event::Backups(Backups::TransferAdvanced {
            number,
            phase: Phase::Done(target),
        })) = event
        else {
            return Vec::new();
        };
        let Some(transfer) = state.platform.backups.transfers.get(number) else {
            return Vec::new();
        };
        let Transfer { source, volumes, .. } = &**transfer;
        // A volume that is newer than the restored backup is created again.
        let is_absent = |id: &str| {
            let mut resources =
                cluster.agents.get(target).into_iter().flat_map(|it| it.total.iter());
            !resources.any(|it| it.volume_id().is_some_and(|(_, own)| **own == *id))
        };
        let reservations: BTreeSet<Uuid> =
            volumes.iter().filter_map(|(it, _)| self.reservation_of(&it.resource)).collect();
        let mut events = Vec::new();
        for record in reservations.into_iter().filter_map(|id| state.volumes_of(id)) {
            let instance = record.id;
            for (volume, known) in state.generations.get(&instance).into_iter().flatten() {
                let is_chosen = match source {
                    Source::Agent(agent) => known.outdated_on(*agent).is_none(),
                    _ => volumes.iter().any(|(it, _)| *it.id() == **volume) || is_absent(volume),
                };
                let (service, volume) = (record.service.clone(), volume.clone());
                events.extend(is_chosen.then_some(Event::VolumeCopyAccepted {
                    service,
                    instance,
                    volume,
                }));
            }
        }
        events
    }
}

fn generations<'a>(state: &'a State, reservation: Uuid, volume: &str) -> Option<&'a Generations> {
    state.generations.get(&reservation)?.get(volume)
}

fn owner_of(record: &VolumeRecord) -> Owner {
    let path = record.service.to_string();
    match &record.replica {
        Some((service, number)) => Owner::Replica { service: service.to_string(), number: *number },
        None if record.owner == VolumeOwner::Group => Owner::Group { group: path },
        None => Owner::Instance { service: path, index: record.index },
    }
}
