//! Holds capacity for each role's first work that does not fit, and for services in a short launch delay.
//!
//! A hold is recorded only when later work is about to overtake, so a queue of equal tasks records none.

use std::collections::BTreeSet;
use std::sync::Arc;

use statemachine::agent::Agent;
use statemachine::{AgentId, Role, Time};

use super::queue::{ClassId, Position};
use super::{Scheduler, Step};
use crate::event::Event;
use crate::model::{Amounts, CapacityHold, Instance, Service, Urgency, Workload};
use crate::placement::{Demand, binding_holds, consumption, quota_allowance};
use crate::queue::{Awaited, Proposal, Wait, limit_hold, propose, waiting_since};

/// The maximum number of holds of each kind: for the queue, and for restarts.
pub(super) const HOLDS_MAX: usize = 32;
/// The longest launch delay during which a failed service keeps its capacity.
const RESTART_DELAY_MAX_MS: u64 = 30_000;
/// A hold with an unknown start stays on its agents for this long. The time doubles with each move, so it eventually
/// outlasts any task.
const PATIENCE_MS: u64 = 30_000;
/// The number of classes for which one decision seeks agents to hold.
pub(super) const HOLD_SEARCHES_MAX: usize = 4;

/// Awaits only the tasks of the bound roles, if those free enough. A holder that awaited its own would never grow.
/// Offers are awaited too, unless that would revoke a `promised` start for a framework that is about to decline.
fn prefer_bound(
    bound: Option<&BTreeSet<Role>>,
    promised: Option<Time>,
    search: impl Fn(Awaited<'_>) -> Option<Proposal>,
) -> Option<Proposal> {
    let roles = bound.filter(|roles| !roles.is_empty());
    let attempt = |includes_offers| {
        let preferred = roles.and_then(|_| search(Awaited { roles, includes_offers }));
        preferred.or_else(|| search(Awaited { roles: None, includes_offers }))
    };
    let proposal = attempt(roles.is_some());
    let is_late = |start| proposal.as_ref().is_none_or(|it| it.wait > Wait::Until(start));
    if roles.is_none() || !promised.is_some_and(is_late) {
        return proposal;
    }
    // The tasks that fit only into offers are still missing, so that the holder collects what is freed elsewhere.
    let kept = attempt(false)?;
    Some(Proposal { missing: proposal.map_or(kept.missing, |it| it.missing), ..kept })
}

impl Step<'_> {
    /// Gives the queue of a new leader the order that the replicated state implies.
    pub(super) fn restore_order(&mut self) {
        let now = self.now();
        let Scheduler { state, agenda, .. } = &mut *self.scheduler;
        if std::mem::take(&mut agenda.is_unordered) {
            agenda.waiting.reorder(|it| waiting_since(state, now, it));
            for holder in state.holds.keys() {
                agenda.waiting.promote(holder);
            }
        }
    }

    /// Returns the urgency up to which a role's work gets no hold, because agents are held for its earlier work.
    pub(super) fn protected_urgency(&self, role: &Role) -> Option<Urgency> {
        if crate::planted("CapacityNotHeld") {
            return Some(Urgency { priority: i32::MAX, is_replacement: true });
        }
        let holds = self.scheduler.state.holds.values().filter(|it| it.role == *role);
        holds.filter(|it| !it.is_restart && !it.agents.is_empty()).map(|it| it.urgency).max()
    }

    /// Returns the first blocked class of a role that must get a hold before later work is launched.
    pub(super) fn frontier(&self, role: &Role) -> Option<Position> {
        let (state, agenda) = (&self.scheduler.state, &self.scheduler.agenda);
        let protected = self.protected_urgency(role);
        let mut blocked =
            agenda.waiting.blocked_in(role).take_while(|it| Some(it.urgency.0) > protected);
        blocked.find(|it| {
            !agenda.unholdable.contains(&it.class)
                && agenda.waiting.head(it.class).is_some_and(|(id, waiting)| {
                    !waiting.demand.is_preemptible && !state.holds.contains_key(id)
                })
        })
    }

    /// Holds capacity for the first entry of a class, also against the `bound` roles, or notes that waiting cannot help it.
    pub(super) fn hold_for(&mut self, class: ClassId, bound: BTreeSet<Role>) {
        let Some((id, waiting)) = self.scheduler.agenda.waiting.head(class) else { return };
        let (id, demand) = (id.clone(), waiting.demand.clone());
        match self.first_proposal(&demand, &bound) {
            Some(proposal) => {
                let mut hold = proposal.into_hold(&demand, self.now());
                hold.bound = Some(Arc::new(bound));
                hold.ports = demand.needs.ports.len() as u32;
                self.hold(&id, hold);
                self.scheduler.agenda.waiting.promote(&id);
                self.scheduler.agenda.waiting.search(class);
            }
            None => self.scheduler.agenda.unholdable.extend([class]),
        }
    }

    fn first_proposal(&mut self, demand: &Demand, bound: &BTreeSet<Role>) -> Option<Proposal> {
        let holds = self.scheduler.state.holds.values().filter(|it| !it.is_restart);
        if demand.count == 0 || holds.count() >= HOLDS_MAX {
            return None;
        }
        let on_agents = self.seek(demand, Some(bound))?;
        if !self.is_limited(demand) {
            return Some(on_agents);
        }
        let (state, view) = (&self.scheduler.state, self.host.view());
        let is_behind = binding_holds(state, view.now, demand)
            .any(|(_, it)| it.agents.is_empty() && it.shares_quota(&demand.needs.role));
        if is_behind { None } else { limit_hold((state, view), demand) }
    }

    /// Returns whether a quota limit, or a hold on it, keeps a demand from starting.
    pub(super) fn is_limited(&self, demand: &Demand) -> bool {
        let (state, view) = (&self.scheduler.state, self.host.view());
        quota_allowance((state, view), &consumption(state, view), demand, Amounts::default())
            < demand.together()
    }

    /// Compares the agents that are on offer with a sample of the others.
    fn seek(&mut self, demand: &Demand, bound: Option<&BTreeSet<Role>>) -> Option<Proposal> {
        let offered: BTreeSet<AgentId> = self.own_offers().iter().map(|it| it.agent).collect();
        let (seed, view) = (self.host.random(), self.host.view());
        let agents = &view.cluster.agents;
        let start = AgentId((seed % (u64::from(agents.get_max()?.0.0) + 1)) as u32);
        prefer_bound(bound, None, |awaited| {
            let others = agents.range(start..).chain(agents.range(..start));
            let others = others.filter(|(id, _)| !offered.contains(*id)).map(|(_, it)| it);
            let all = offered.iter().filter_map(|it| agents.get(it)).chain(others).map(|it| &**it);
            let responsive = all.filter(|it| !self.scheduler.contacts.is_silent(it));
            propose((&self.scheduler.state, view), demand, responsive, awaited)
        })
    }

    /// Records a hold. Less urgent work of its role loses the agents that were held for it.
    fn hold(&mut self, id: &Workload, hold: CapacityHold) {
        for (other, it) in &self.scheduler.state.holds.clone() {
            if other != id
                && it.role == hold.role
                && !it.is_restart
                && !it.agents.is_empty()
                && !hold.agents.is_empty()
            {
                self.release_hold(other);
            }
        }
        self.record(&Event::CapacityHeld { workload: id.clone(), hold: Arc::new(hold) });
    }

    pub(super) fn release_hold(&mut self, id: &Workload) {
        if self.scheduler.state.holds.contains_key(id) {
            self.record(&Event::CapacityReleased { workload: id.clone() });
        }
    }

    /// Keeps the capacity of a failed instance from waiting work until its replacement may start.
    pub(super) fn hold_for_restart(&mut self, service: &Service, instance: &Instance) {
        let (state, view) = (&self.scheduler.state, self.host.view());
        let backoff = state.services.get(&service.id).and_then(|it| it.backoff);
        let start = backoff.and_then(|it| it.pending(view.now));
        let is_useful = start.is_some_and(|it| it.since_ms(view.now) <= RESTART_DELAY_MAX_MS)
            && instance.reservation.is_none()
            && !self.scheduler.agenda.waiting.is_empty()
            && state.holds.values().filter(|it| it.is_restart).count() < HOLDS_MAX;
        if !is_useful {
            return;
        }
        let (workload, spec) = (Workload::Service(service.id.clone()), &service.current.spec);
        let earlier = state.holds.get(&workload).filter(|it| it.is_restart);
        let mut agents = earlier.map_or_default(|it| it.agents.clone());
        *agents.entry(instance.agent).or_default() += 1;
        let hold = CapacityHold {
            urgency: Urgency { priority: spec.priority, is_replacement: true },
            role: spec.needs.role.clone(),
            amounts: spec.needs.total(),
            tasks: agents.values().sum(),
            agents,
            start,
            is_restart: true,
            since: view.now,
            moved_at: view.now,
            bound: None,
            ports: 0,
        };
        // Each event repeats all agents.
        if hold.agents.len() <= HOLDS_MAX {
            self.record(&Event::CapacityHeld { workload, hold: Arc::new(hold) });
        }
    }

    /// Releases the holds that are no longer useful, and updates the others.
    pub(super) fn review_holds(&mut self, changed: &BTreeSet<AgentId>) {
        let is_periodic = std::mem::take(&mut self.scheduler.agenda.is_review_due);
        for (id, hold) in &self.scheduler.state.holds.clone() {
            let is_kept = match id {
                Workload::Service(service) if hold.is_restart => {
                    let backoff = self.scheduler.state.service(service).and_then(|it| it.backoff);
                    backoff.and_then(|it| it.pending(self.now())).is_some()
                }
                _ if !self.scheduler.state.holds.contains_key(id) => continue,
                _ => self.review(id, hold, (changed, is_periodic)).is_some(),
            };
            if !is_kept {
                self.release_hold(id);
            }
        }
    }

    /// Returns `None` if the hold must be released. The next overtaking then chooses agents again.
    fn review(
        &mut self,
        id: &Workload,
        hold: &CapacityHold,
        (changed, is_periodic): (&BTreeSet<AgentId>, bool),
    ) -> Option<()> {
        let (state, view) = (&self.scheduler.state, self.host.view());
        let (demand, now) = (&self.scheduler.agenda.waiting.get(id)?.demand, view.now);
        let wanted =
            (demand.urgency(), &demand.needs.role, demand.needs.total(), demand.together());
        if demand.count == 0
            || demand.is_preemptible
            || wanted != (hold.urgency, &hold.role, hold.amounts, hold.tasks as usize)
        {
            return None;
        }
        let agents = || hold.agents.keys().filter_map(|it| view.cluster.agents.get(it));
        // After an election, agents are disconnected for a moment.
        if agents().any(|it| it.is_reachable() && !it.connection.is_connected()) {
            return Some(());
        }
        if hold.agents.is_empty() {
            return self.review_limit((id, hold), &demand.clone(), is_periodic);
        }
        // A holder collects what is freed anywhere. A bound role would otherwise get it, and might be slow to return it.
        let bound = hold.bound.as_deref();
        let is_collecting = bound.is_some_and(|roles| !roles.is_empty());
        let mut concerned =
            changed.iter().filter(|it| is_collecting || hold.agents.contains_key(it));
        if !is_periodic && concerned.next().is_none() {
            return Some(());
        }
        let propose_with = |others: &[&Agent]| {
            prefer_bound(bound, hold.start.map(|it| it.max(now)), |awaited| {
                let all = agents().map(|it| &**it).chain(others.iter().copied());
                propose((state, view), demand, all, awaited)
            })
        };
        let mut current = propose_with(&[])?;
        let freed = changed.iter().filter(|it| is_collecting && !hold.agents.contains_key(it));
        let freed = freed.filter_map(|it| view.cluster.agents.get(it)).map(|it| &**it);
        let freed: Vec<&Agent> =
            freed.filter(|it| !self.scheduler.contacts.is_silent(it)).collect();
        if !freed.is_empty() {
            current = propose_with(&freed)
                .filter(|it| {
                    it.is_closer_than(&current) && (hold.start.is_none() || it.wait <= current.wait)
                })
                .unwrap_or(current);
        }
        if hold.start.is_some_and(|it| current.wait > Wait::Until(it.max(now))) {
            return None;
        }
        let is_impatient =
            now.since_ms(hold.moved_at) >= PATIENCE_MS.max(hold.moved_at.since_ms(hold.since));
        let other = is_periodic
            .then(|| demand.clone())
            .and_then(|it| self.seek(&it, hold.bound.as_deref()));
        let better = other
            .filter(|it| it.wait < current.wait && (is_impatient || it.wait.start().is_some()));
        self.update_hold(id, hold, better.unwrap_or(current));
        Some(())
    }

    /// Reviews a hold without agents. It gets some once the quota suffices, unless they are held for earlier work.
    fn review_limit(
        &mut self,
        (id, hold): (&Workload, &CapacityHold),
        demand: &Demand,
        is_periodic: bool,
    ) -> Option<()> {
        if self.is_limited(demand) {
            if is_periodic {
                let proposal = limit_hold((&self.scheduler.state, self.host.view()), demand)?;
                self.update_hold(id, hold, proposal);
            }
            return Some(());
        }
        self.scheduler.agenda.waiting.search_for(id);
        if Some(hold.urgency) > self.protected_urgency(&hold.role) {
            let proposal = self.seek(demand, hold.bound.as_deref())?;
            self.update_hold(id, hold, proposal);
        }
        Some(())
    }

    fn update_hold(&mut self, id: &Workload, hold: &CapacityHold, proposal: Proposal) {
        let (now, start) = (self.now(), proposal.wait.start());
        let has_moved = proposal.agents != hold.agents;
        if has_moved || start.map(|it| it.max(now)) != hold.start.map(|it| it.max(now)) {
            let moved_at = if has_moved { now } else { hold.moved_at };
            self.hold(
                id,
                CapacityHold { agents: proposal.agents, start, moved_at, ..hold.clone() },
            );
        }
    }
}
