//! Finds the reservation of a stateful instance.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use statemachine::AgentId;
use statemachine::agent::Agent;
use statemachine::resources::{Resource, Resources};
use statemachine::task::Task;

use super::restore::lost_history_end;
use crate::model::{Instance, Needs, Place, Service};
use crate::placement::{match_volumes, reserved_by};

/// One instance's reservation on one agent. It has at least one volume.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Holding<'a> {
    pub(crate) agent: &'a Agent,
    pub(crate) labels: &'a Bytes,
}

impl<'a> Holding<'a> {
    /// Returns the reservation if the agent has a volume with these labels.
    pub(crate) fn on(agent: &'a Agent, labels: &'a Bytes) -> Option<Self> {
        Some(Self { agent, labels }).filter(|it| it.volumes().next().is_some())
    }

    pub(crate) fn volumes(self) -> impl Iterator<Item = &'a Resource> {
        let volumes = self.agent.total.iter().filter(|it| it.volume_id().is_some());
        volumes.filter(move |it| reserved_by(it, self.labels))
    }

    /// Returns the reserved resources other than volumes.
    pub(crate) fn rest(self) -> Resources {
        self.agent.total.filtered(|it| it.volume_id().is_none() && reserved_by(it, self.labels))
    }

    /// Returns whether a task or an executor uses any of it.
    pub(crate) fn is_used(self) -> bool {
        self.agent.used.iter().any(|it| reserved_by(it, self.labels))
    }

    /// Iterates over the tasks of any framework that use it and have not terminated.
    pub(crate) fn tasks(
        self,
        cluster: &'a statemachine::State,
    ) -> impl Iterator<Item = &'a Arc<Task>> {
        let tasks = self.agent.tasks.iter().filter_map(|key| cluster.tasks.get(key));
        tasks.filter(move |task| {
            !task.state.is_terminal()
                && task.resources.iter().any(|it| reserved_by(it, self.labels))
        })
    }
}

/// Returns the reservation of an instance.
pub(crate) fn locate<'a>(
    cluster: &'a statemachine::State,
    instance: &'a Instance,
) -> Option<Holding<'a>> {
    locate_at(cluster, instance.place())
}

/// Returns the reservation with the volumes of a place. An agent keeps its volumes when it registers under a new id.
pub(crate) fn locate_at<'a>(
    cluster: &'a statemachine::State,
    place: Place<'a>,
) -> Option<Holding<'a>> {
    let labels = place.labels.filter(|_| !place.awaits_restore())?;
    let recorded = cluster.agents.get(&place.agent).and_then(|it| Holding::on(it, labels));
    if recorded.is_some_and(|it| it.agent.connection.is_connected()) {
        return recorded;
    }
    let first = recorded.map_or(AgentId(0), |it| it.agent.id);
    let later = cluster.agents.range(first..).rev().map(|(_, it)| it);
    // The record of a former id still lists the volumes that a later one has lost.
    let later = later
        .filter(|it| it.connection.is_connected() || recorded.is_none() && it.id > place.agent);
    let succeeds = |it: &Holding<'_>| {
        recorded.is_none_or(|Holding { agent: former, .. }| {
            // A transfer in a lost history may have left an empty copy.
            former.unreachable_since.is_some() && lost_history_end(cluster, it.agent).is_none()
                || former.description.hostname == it.agent.description.hostname
                || it.is_used()
        })
    };
    let later = later.filter(|it| {
        place.home.is_none_or(|home| *home == it.description.hostname)
            || crate::planted("FormerCopyAdopted")
    });
    later.filter_map(|it| Holding::on(it, labels)).find(succeeds).or(recorded)
}

/// Returns whether no agent has all volumes that a stateful instance ran with.
pub(crate) fn is_lost(
    cluster: &statemachine::State,
    service: &Service,
    instance: &Instance,
) -> bool {
    instance.reservation.is_some()
        && !lost_volumes(cluster, &service.version_of(instance).spec.needs, instance).is_empty()
}

/// Lists the volumes of `needs` that an instance lacks. An adopted one may never have had all of them.
pub(super) fn lost_volumes(
    cluster: &statemachine::State,
    needs: &Needs,
    instance: &Instance,
) -> Vec<Arc<str>> {
    let holding = locate(cluster, instance);
    let held = match_volumes(needs, holding.into_iter().flat_map(Holding::volumes));
    let had_all = holding.is_none() || !instance.is_adopted;
    let lost = needs.volumes.iter().zip(held).filter(|(_, held)| had_all && held.is_none());
    lost.map(|(volume, _)| volume.name.clone()).collect()
}

/// Iterates over the indexes that no instance of a service has, lowest first.
pub(super) fn free_indexes(service: &Service) -> impl Iterator<Item = u32> + use<> {
    let used: BTreeSet<u32> = service.instances.values().filter_map(|it| it.index).collect();
    (0..u32::MAX).filter(move |it| !used.contains(it))
}

/// Returns the index of a service's next new instance.
pub(crate) fn free_index(service: &Service) -> Option<u32> {
    free_indexes(service).next()
}
