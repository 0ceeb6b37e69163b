//! Finds the hosts whose loss would cost a [member set](crate::members) its majority, by the places of the members' volumes.

use std::collections::{BTreeMap, BTreeSet};

use statemachine::AgentId;

use super::transfers::{is_connected, plan_move};
use super::units::{Unit, units};
use crate::host::View;
use crate::members::{REDUNDANT_SIZE_MIN, continues, costs_majority, may_belong, peers, set_size};
use crate::model::{Path, Scale, Service, State, Uuid, Workload};

/// An agent that a set's majority depends on, once the active transfers have ended.
#[derive(Debug)]
pub struct Concentration {
    /// The first service of the set, which stands for it.
    pub set: Path,
    pub size: usize,
    pub agent: AgentId,
    /// The position of each of the agent's members in the list of units.
    pub members: Vec<usize>,
    /// All agents with a member.
    occupied: BTreeSet<AgentId>,
}

/// Iterates over the first service of each set that is large enough to survive the loss of a host.
fn sets(state: &State) -> impl Iterator<Item = &Service> {
    state.services.values().map(|service| &**service).filter(move |service| {
        may_belong(service)
            && continues(service)
            && peers(state, service).all(|other| !continues(other) || service.id < other.id)
            && set_size(state, service) >= REDUNDANT_SIZE_MIN
    })
}

/// Returns the agent that has a unit's volumes, or that they move to.
fn destination(state: &State, unit: &Unit) -> Option<AgentId> {
    let mut active = state.platform.backups.active().map(|it| it.1);
    let transfer = active.find(|it| unit.parts.iter().any(|part| it.includes(&part.labels)));
    transfer.and_then(|it| it.phase.target()).or_else(|| unit.agent())
}

/// Lists the concentrations of all sets. A member without volumes is bound to no agent.
pub(crate) fn concentrations(state: &State, all: &[Unit]) -> Vec<Concentration> {
    let mut by_reservation: BTreeMap<Uuid, usize> = BTreeMap::new();
    let mut by_user: BTreeMap<&Workload, usize> = BTreeMap::new();
    for (position, unit) in all.iter().enumerate() {
        by_reservation.extend(unit.parts.iter().filter_map(|part| Some((part.id?, position))));
        by_user.extend(unit.users.keys().map(|user| (user, position)));
    }
    let positions = |service: &Service| -> Vec<usize> {
        let Scale::Count(count) = service.current.scale else { return Vec::new() };
        if !service.current.spec.needs.is_stateful() {
            let position = by_user.get(&Workload::Service(service.id.clone()));
            return position.map_or_default(|position| vec![*position; count as usize]);
        }
        // The instances that a lower scale has stopped keep their volumes.
        let mut instances: Vec<_> = service.instances.values().collect();
        instances.sort_by_key(|instance| (instance.is_stopped(), instance.index));
        let own = instances.iter().filter_map(|instance| by_reservation.get(&instance.place().id));
        own.copied().take(count as usize).collect()
    };
    let mut found = Vec::new();
    for first in sets(state) {
        let services = peers(state, first).map(|other| &**other).chain([first]);
        let mut hosts: BTreeMap<AgentId, Vec<usize>> = BTreeMap::new();
        for position in services.filter(|service| continues(service)).flat_map(&positions) {
            if let Some(agent) = destination(state, &all[position]) {
                hosts.entry(agent).or_default().push(position);
            }
        }
        let size = set_size(state, first);
        for (agent, members) in hosts.iter().filter(|(_, own)| costs_majority(size, own.len())) {
            found.push(Concentration {
                set: first.id.clone(),
                size,
                agent: *agent,
                members: members.clone(),
                occupied: hosts.keys().copied().collect(),
            });
        }
    }
    found
}

/// Lists the concentrations that a move would relieve, each with the move's target, which has no member of the set.
pub fn avoidable(state: &State, view: View<'_>) -> Vec<(Concentration, AgentId)> {
    if view.cluster.agents.len() < 2 || sets(state).next().is_none() {
        return Vec::new();
    }
    let all = units(state, view.cluster);
    let spare_agent = |found: &Concentration| {
        found.members.iter().find_map(|position| {
            // Members that share a volume move together.
            let moving = found.members.iter().filter(|other| *other == position).count();
            let unit = &all[*position];
            if unit.agent() != Some(found.agent) || costs_majority(found.size, moving) {
                return None;
            }
            let target = plan_move(state, view, &all, unit).ok()?.phase.target()?;
            (is_connected(view.cluster, target) && !found.occupied.contains(&target))
                .then_some(target)
        })
    };
    let found = concentrations(state, &all).into_iter();
    found.filter_map(|found| spare_agent(&found).map(|agent| (found, agent))).collect()
}
