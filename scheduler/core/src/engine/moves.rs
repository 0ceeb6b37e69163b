//! Restores the spread of stateless services, one instance at a time.
//!
//! A move only goes to a strictly less crowded place, so moves cannot form a cycle. The plan carries it out like a drain.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use statemachine::agent::Agent;
use statemachine::{AgentId, Time};

use super::search::Gate;
use super::{Scheduler, Step};
use crate::event::Event;
use crate::model::{Instance, Move, Path, Service, StopCause, Uuid, Workload};
use crate::placement::{Scorer, Spread, exceeded_limit, groups_of};
use crate::preemption::is_withheld;
use crate::services::container_data::needs_inspection;
use crate::services::moves::{
    Progress, is_settled, movable, progress, successor_demand, unwanted_successor,
};
use crate::services::withdrawal;

/// How long an agent must have been connected to receive an instance, and the interval at which such agents are sought.
const SETTLE_MS: u64 = 30_000;
/// The interval at which a move is checked, and at which a service checks whether it may start the next.
const RECHECK_MS: u64 = 2000;
/// Lengthens the first interval in a large cluster, because each check visits every agent.
const VISITS_PER_MS: u64 = 50;
/// Each abandoned move doubles the pause before the next, up to about an hour.
const DOUBLINGS_MAX: u32 = 7;
/// The number of services that move an instance at a time.
const MOVES_MAX: usize = 4;
/// The number of a service's groups in which one check seeks an instance to move.
const GROUPS_MAX: usize = 16;

/// When the leader next checks the spread of a service.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Pause {
    until: Time,
    abandoned: u32,
    /// The instance whose inspection ends the pause.
    inspected: Option<Uuid>,
}

fn is_inspected(instance: &Instance) -> bool {
    instance.replica.is_some_and(|replica| replica.contents.is_some())
}

impl Step<'_> {
    /// Starts or ends the move of a service, before its plan. Returns when that must be repeated.
    pub(super) fn review_move(&mut self, id: &Path) -> Option<Time> {
        let (Scheduler { state, move_pauses, .. }, view) = (&mut *self.scheduler, self.host.view());
        if let Some(moving) = state.moves.get(id).copied() {
            return Some(self.follow_move(id, moving));
        }
        let service = state.services.get(id).filter(|service| movable(state, service).is_some());
        let Some(service) = service.cloned() else {
            move_pauses.remove(id);
            return None;
        };
        let interval_ms =
            SETTLE_MS.max((move_pauses.len() * view.cluster.agents.len()) as u64 / VISITS_PER_MS);
        let (soon, later) = (view.now.after_ms(RECHECK_MS), view.now.after_ms(interval_ms));
        let pause =
            move_pauses.entry(id.clone()).or_insert(Pause { until: later, ..Pause::default() });
        if pause
            .inspected
            .take_if(|awaited| {
                service.instances.get(awaited).is_some_and(|instance| is_inspected(instance))
            })
            .is_some()
        {
            pause.until = view.now;
        }
        // A later time than any pause allows dates from before the clock was set back.
        if view.now < pause.until && pause.until <= later.after_ms(SETTLE_MS << pause.abandoned) {
            return Some(pause.until);
        }
        let is_settled = is_settled(state, view, &service);
        if !is_settled || state.moves.len() >= MOVES_MAX {
            pause.until = soon;
            // Whatever settles the service also plans it again.
            return is_settled.then_some(soon);
        }
        pause.until = later;
        let crowded = self.crowded_instances(&service);
        if crowded.is_empty() {
            self.scheduler.move_pauses.remove(id);
            return None;
        }
        for instance in crowded.into_iter().filter(|_| !crate::planted("SpreadNotRestored")) {
            let Some(to) = self.better_agent(&service, instance) else { continue };
            if needs_inspection(&service) {
                // An earlier result may be outdated. If the new one differs, the move is abandoned.
                self.request_inspection(instance);
                if !is_inspected(instance) {
                    self.scheduler.move_pauses.entry(id.clone()).or_default().inspected =
                        Some(instance.id);
                    continue;
                }
            }
            self.record(&Event::MoveStarted { service: id.clone(), instance: instance.id, to });
            break;
        }
        Some(later)
    }

    fn follow_move(&mut self, id: &Path, moving: Move) -> Time {
        let (Scheduler { state, agenda, move_pauses, .. }, view) =
            (&mut *self.scheduler, self.host.view());
        let is_blocked = agenda.waiting.is_blocked(&Workload::Service(id.clone()));
        let progress = state
            .services
            .get(id)
            .map(|service| progress((state, view), service, moving, is_blocked));
        let (soon, pause) =
            (view.now.after_ms(RECHECK_MS), move_pauses.entry(id.clone()).or_default());
        let failure = match progress.unwrap_or(Progress::Abandoned("the service was removed")) {
            Progress::Running => return soon,
            Progress::Completed => {
                *pause = Pause { until: soon, ..Pause::default() };
                None
            }
            Progress::Abandoned(cause) => {
                let abandoned = (pause.abandoned + 1).min(DOUBLINGS_MAX);
                *pause = Pause {
                    until: view.now.after_ms(SETTLE_MS << abandoned),
                    abandoned,
                    inspected: None,
                };
                Some(cause.into())
            }
        };
        let stop = state.services.get(id).filter(|_| failure.is_some()).and_then(|service| {
            Some(withdrawal(
                service,
                unwanted_successor(state, view, service, moving)?,
                StopCause::Surplus,
                view.now,
            ))
        });
        // That the successor does not fit on one agent says nothing about the service's next demand.
        agenda.set_waiting(&Workload::Service(id.clone()), None, view.now);
        self.record(&Event::MoveEnded { service: id.clone(), instance: moving.instance, failure });
        if let Some(event) = stop {
            self.record(&event);
        }
        soon
    }

    /// Lists the youngest instance on the most crowded agent of each group, unless it is alone. The most crowded come first.
    fn crowded_instances<'a>(&self, service: &'a Service) -> Vec<&'a Instance> {
        let (view, needs) = (self.host.view(), &service.current.spec.needs);
        let mut spread = Spread::default();
        for instance in service.instances.values() {
            spread.add(view, needs, instance.agent, false);
        }
        let mut groups: BTreeMap<_, Option<(_, Time, Uuid)>> = BTreeMap::new();
        for instance in service.instances.values() {
            let Some(agent) = view.cluster.agents.get(&instance.agent) else { continue };
            let crowding = spread.crowding(view, needs, agent);
            if crowding.agent > 1 || crowding.groups.iter().any(|count| *count > 1) {
                let worst = groups.entry(groups_of(view, needs, agent)).or_default();
                *worst = worst.take().max(Some((crowding, instance.launched_at, instance.id)));
            }
        }
        let mut worst: Vec<_> = groups.into_values().flatten().map(Reverse).collect();
        worst.sort();
        worst
            .iter()
            .take(GROUPS_MAX)
            .filter_map(|Reverse((.., id))| service.instances.get(id).map(AsRef::as_ref))
            .collect()
    }

    /// Returns the best agent that has the capacity for an instance now, and on which it would be less crowded.
    fn better_agent(&self, service: &Service, instance: &Instance) -> Option<AgentId> {
        let (Scheduler { state, contacts, .. }, view) = (&*self.scheduler, self.host.view());
        let mut demand = successor_demand((state, view), service, service.target()?, instance);
        self.steer(&Workload::Service(service.id.clone()), &mut demand);
        demand.avoidance.latest = None;
        let crowding = |agent: &Agent| demand.spread.crowding(view, &demand.needs, agent);
        let present = crowding(view.cluster.agents.get(&instance.agent)?);
        // Instances without recorded grounds move only to an agent that joins later, so that an upgrade restarts nothing.
        let lacks_grounds = service.instances.values().all(|peer| peer.grounds.is_empty());
        let better = view.cluster.agents.values().filter(|agent| {
            (crowding(agent) < present
                || crate::planted("MovesOscillate") && agent.id != instance.agent)
                && view.now.0.abs_diff(agent.reregistered_at.unwrap_or(agent.registered_at).0)
                    >= SETTLE_MS
                && (!lacks_grounds || agent.registered_at > view.cluster.cluster.elected_at)
        });
        let (gate, scorer) = (Gate { state, view, contacts }, Scorer::new(state));
        // Memory is measured by role, so this is the most that the instance uses if its peers use the same.
        let mut measured = demand.clone();
        let overuse = state.platform.usage.get(instance.agent, &demand.needs.role).memory();
        Arc::make_mut(&mut measured.needs).tasks.first_mut()?.mem.0 +=
            overuse.0 / (i64::from(present.agent) + 1);
        let mut ranked: Vec<_> =
            better.map(|agent| (scorer.score((state, view), &measured, agent), agent)).collect();
        ranked.sort_by(|first, second| first.0.cmp(&second.0));
        let (_, agent) = ranked
            .into_iter()
            .find(|(score, agent)| score.is_safe() && gate.copies(&demand, agent) > 0)?;
        (exceeded_limit(view, &demand, 1).is_none() && !is_withheld(state, view, &demand))
            .then_some(agent.id)
    }
}
