//! The built-in scheduler keeps an update's capacity limits, never moves a stateful instance, and has the same state on
//! every master.

use std::collections::{BTreeMap, BTreeSet};

use platform_state::backups::{self, Phase, Source};
use scheduler_core::model::{Instance, Place, Scale, Service, StopCause, Uuid};
use scheduler_core::{Event, State};
use statemachine::{TaskState, Time};

use super::evictions::Evictions;
use super::lineage::Lineage;
use super::queue::Queue;
use super::{Violation, require};
use crate::client::compose_file::{DATABASES, STEP, WEB};

/// The scheduler's committed states.
#[derive(Debug, Default)]
pub struct Services {
    state: State,
    /// The state after each entry that changed it.
    history: BTreeMap<u64, State>,
    evictions: Evictions,
    lineage: Lineage,
    queue: Queue,
    /// The labels of the reservations whose latest restore has failed during its installation.
    partly_restored: BTreeSet<Vec<u8>>,
}

/// The cluster's states before and after an entry.
type Clusters<'a> = [&'a statemachine::State; 2];

impl Services {
    /// Returns the newest committed state.
    pub fn state(&self) -> &State {
        &self.state
    }

    /// Forgets the history, but not what the webhook's receiver has accepted.
    pub(super) fn restored(self) -> Self {
        let mut restored = Self { partly_restored: self.partly_restored, ..Self::default() };
        restored.lineage.received = self.lineage.received;
        restored
    }

    /// Returns whether a restore of an instance's volumes has failed during its installation, and none has followed. The
    /// host's copy is then invalid, so the instance waits for an operator.
    pub fn is_partly_restored(&self, place: Place<'_>) -> bool {
        place.awaits_restore()
            && place.labels.map(|labels| &**labels).is_some_and(|labels| {
                self.partly_restored.contains(labels) && !self.state.platform.backups.holds(labels)
            })
    }

    fn note_restore_end(&mut self, event: &Event) {
        let Event::Platform(platform_state::Event::Backups(backups::Event::TransferAdvanced {
            number,
            phase,
        })) = event
        else {
            return;
        };
        let Some(transfer) = self.state.platform.backups.transfers.get(number) else { return };
        let all = transfer.volumes.iter().map(|(volume, _)| volume.labels().to_vec());
        match (&transfer.source, &transfer.phase, phase) {
            (Source::Backup { .. }, Phase::Installing(_), Phase::Failed(_)) => {
                self.partly_restored.extend(all);
            }
            (_, _, Phase::Done(_)) => {
                for labels in all {
                    self.partly_restored.remove(&labels);
                }
            }
            _ => {}
        }
    }

    /// Records that the webhook's receiver has accepted a notification.
    pub fn notified(&mut self, at: Time, number: u64) {
        self.lineage.received.insert((at, number));
    }

    /// Checks a replica's state after an entry.
    pub fn agrees(&self, index: u64, replica: &State) -> Result<(), Violation> {
        let expected = self.history.range(..=index).next_back().map(|(_, it)| it);
        require(
            expected.map_or_else(|| replica.is_unused(), |it| it == replica),
            "all masters have the same services",
            || format!("states differ at entry {index}"),
        )
    }

    pub(super) fn event(
        &mut self,
        (index, at): (u64, Time),
        event: &Event,
        clusters: Clusters<'_>,
    ) -> Result<(), Violation> {
        let service = event.service().and_then(|id| self.state.services.get(id)).cloned();
        let finding = match (event, service) {
            (Event::InstanceLaunched { instance, .. }, Some(service)) => {
                stays(&service, instance, clusters[1])
                    .and_then(|()| inherits(&service, instance, clusters[1]))
                    .and_then(|()| self.launched(&service, clusters))
            }
            (Event::InstanceWithdrawn { instance, stopping, .. }, Some(service))
                if stopping.cause == StopCause::Outdated =>
            {
                self.replaced(&service, *instance, clusters)
            }
            (Event::InstanceWithdrawn { stopping, .. }, Some(service))
                if stopping.cause == StopCause::Removed
                    && DATABASES.contains(&service.id.as_str()) =>
            {
                self.outlives_clients(&service, clusters)
            }
            _ => super::jobs::event(&self.state, clusters[1], at, event),
        };
        let finding = finding.and(self.evictions.event(&self.state, event));
        let finding = finding.and(super::moves::event(&self.state, clusters, event));
        let finding = finding.and(self.lineage.event(&self.state, clusters[1], event));
        let finding = finding.and(self.queue.event(&self.state, clusters, at, event));
        let finding = finding.and(super::releases::event(&self.state, clusters, event));
        let finding = finding.and(super::outages::event(&self.state, event));
        let finding = finding.and(super::scaling::event(&self.state, event));
        self.note_restore_end(event);
        scheduler_core::apply(&mut self.state, at, event);
        self.history.insert(index, self.state.clone());
        finding
    }

    /// Checks the states after all events of an entry.
    pub(super) fn entry(&mut self, cluster: &statemachine::State) -> Result<(), Violation> {
        self.queue.entry(&self.state, cluster)
    }

    fn launched(&self, service: &Service, clusters: Clusters<'_>) -> Result<(), Violation> {
        let Some((_, ceiling)) = limits(service) else { return Ok(()) };
        let ceiling = ceiling.max(paused_size(service, clusters[1]));
        let is_reachable =
            |it: &&_| self.is_always(it, clusters, |it| it != TaskState::Unreachable);
        let existing = service.instances.values().map(|it| &**it).filter(is_reachable).count();
        require(existing < ceiling, "an update stays within its maximum capacity", || {
            format!("{} launches beside {existing} instances", service.id)
        })
    }

    /// Checks the removal of the project's database, which its servers depend on through the step.
    fn outlives_clients(
        &self,
        database: &Service,
        clusters: Clusters<'_>,
    ) -> Result<(), Violation> {
        let find = |id: &str| self.state.services.values().find(|it| it.id.as_str() == id);
        let is_used = find(STEP).is_some_and(|step| {
            let mut prerequisites = step.current.spec.lifecycle.waits_for.iter();
            prerequisites.any(|it| database.id.as_str().ends_with(it.service.as_str()))
        });
        let web = find(WEB).filter(|it| is_used && it.is_removed);
        let running = web.into_iter().flat_map(|it| it.instances.values()).find(|instance| {
            let agents = clusters.map(|it| it.agents.get(&instance.agent));
            agents.iter().all(|it| it.is_some_and(|it| it.connection.is_connected()))
                && instance.silence.is_none()
                && self.is_always(instance, clusters, |it| it == TaskState::Running)
        });
        require(running.is_none(), "a service stops after its dependants", || {
            format!("{} stops before {running:?}", database.id)
        })
    }

    fn replaced(
        &self,
        service: &Service,
        instance: Uuid,
        clusters: Clusters<'_>,
    ) -> Result<(), Violation> {
        let Some((floor, _)) = limits(service) else { return Ok(()) };
        let was_serving = service.instances.get(&instance).is_some_and(|it| {
            it.accepts_traffic() && self.is_always(it, clusters, |it| it == TaskState::Running)
        });
        let serving = service.instances.values().filter(|it| it.accepts_traffic()).count();
        require(!was_serving || serving > floor, "an update keeps its minimum capacity", || {
            format!("{} stops one of {serving} serving instances", service.id)
        })
    }

    /// Returns whether the instance's task exists and meets a condition, both before and after the entry.
    fn is_always(
        &self,
        instance: &Instance,
        clusters: Clusters<'_>,
        condition: impl Fn(TaskState) -> bool,
    ) -> bool {
        instance.tasks.first().is_some_and(|task| {
            // A task that this entry launched is only in the later state.
            let [before, after] = clusters.map(|it| self.state.task(it, &task.id));
            before.is_none_or(|it| condition(it.state))
                && after.is_some_and(|it| condition(it.state))
        })
    }
}

/// Returns the limits of the running update of a service with a fixed count.
fn limits(service: &Service) -> Option<(usize, usize)> {
    let target = service.active_rollout().and(service.target());
    let target = target.filter(|it| !it.spec.lifecycle.stopped)?;
    let Scale::Count(count) = target.scale else { return None };
    let (update, is_stateful) = (target.spec.update, target.spec.needs.is_stateful());
    let count = count as usize;
    let healthy = (count * update.minimum_healthy_ppm as usize).div_ceil(1_000_000);
    let surge = count * update.maximum_surge_ppm as usize / 1_000_000;
    // An update needs room for one instance: below the count for a step or with a volume, and otherwise above the minimum.
    let stops_first = is_stateful || target.spec.is_exclusive || target.spec.lifecycle.step;
    let floor = if stops_first { healthy.min(count.saturating_sub(1)) } else { healthy };
    Some((floor, if is_stateful { count } else { (count + surge).max(healthy + 1) }))
}

/// Returns the number of instances beside unpromoted canaries, or 0 without any.
///
/// That state can last, so it is treated like a deployed service: the old version runs at the requested scale, and a
/// drain starts one replacement before it stops an instance.
fn paused_size(service: &Service, cluster: &statemachine::State) -> usize {
    let canaries = service.current.spec.update.canaries as usize;
    let is_paused = service.active_rollout().is_some_and(|it| !it.is_promoted) && canaries > 0;
    let (true, Scale::Count(count)) = (is_paused, service.current.scale) else { return 0 };
    let instances = || service.instances.values();
    let old = instances().filter(|it| service.is_outdated(it, &service.current)).count();
    let new = instances().filter(|it| it.stopping.is_none());
    let new = new.filter(|it| !service.is_outdated(it, &service.current)).count();
    let is_evacuating = instances().any(|it| {
        cluster.unavailability(it.agent).is_some()
            || cluster.agents.get(&it.agent).is_some_and(|it| it.drain.is_some())
    });
    old.max(count as usize) + new.max(canaries) + usize::from(is_evacuating)
}

fn stays(
    service: &Service,
    launched: &Instance,
    cluster: &statemachine::State,
) -> Result<(), Violation> {
    let earlier = service.instances.get(&launched.id);
    require(
        earlier.is_none_or(|it| {
            // An agent can return under a new id, with its volumes.
            let host = |id| cluster.agents.get(&id).map(|it| &it.description.hostname);
            it.is_stopped() && host(it.agent).is_none_or(|it| Some(it) == host(launched.agent))
        }),
        "a stateful instance restarts only on its agent, after it has stopped",
        || format!("{launched:?} follows {earlier:?}"),
    )
}

/// Checks that a replica has one instance and stays on its host, and that none starts empty in the place of one with data.
fn inherits(
    service: &Service,
    launched: &Instance,
    cluster: &statemachine::State,
) -> Result<(), Violation> {
    let Scale::Count(count) = service.current.scale else { return Ok(()) };
    let host =
        |id: statemachine::AgentId| cluster.agents.get(&id).map(|it| &it.description.hostname);
    let earlier =
        service.replicas().find(|(_, it)| launched.replica.is_some_and(|own| own.id == it.id));
    require(
        earlier.is_none_or(|(it, _)| {
            it.is_stopped() && host(it.agent).is_none_or(|it| Some(it) == host(launched.agent))
        }),
        "a replica restarts only on its host, after it has stopped",
        || format!("{launched:?} follows {earlier:?}"),
    )?;
    let may_write = |(it, replica): &(&Instance, scheduler_core::model::Replica)| {
        replica.has_volumes && service.instances.contains_key(&it.id) && it.stopping.is_none()
    };
    require(
        service.replicas().filter(may_write).all(|(_, it)| {
            launched.replica.is_none_or(|own| own.number != it.number || earlier.is_some())
        }),
        "no empty volume replaces one that can still be written",
        || format!("{launched:?}"),
    )?;
    let written: std::collections::BTreeSet<u32> =
        service.replicas().filter(|(_, it)| it.has_data).map(|(_, it)| it.number).collect();
    let has_room = written.is_empty() || written.len() < count as usize;
    require(
        launched
            .replica
            .map_or(has_room, |own| own.has_data || has_room && !written.contains(&own.number)),
        "no empty volume replaces one with data",
        || format!("{launched:?} starts beside the replicas {written:?}"),
    )
}
