//! Keeps holds and task slots within the shares of roles and workloads.
//!
//! The allocator decides which role gets free resources. A hold only lets them accumulate for a role that the allocator
//! would prefer if its task were smaller.

use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::sync::Arc;

use statemachine::{AgentId, Role};

use super::holds::{HOLD_SEARCHES_MAX, HOLDS_MAX};
use super::queue::{Class, ClassId, Position, Waiting};
use super::{Scheduler, Step};
use crate::event::Event;
use crate::model::{Amounts, CapacityHold, State, Urgency, Workload};
use crate::placement::{Demand, binds};
use crate::queue::{
    Awaited, Shares, eventual_copies, propose, shared_total, used_by, waiting_since,
};

/// How long work waits before it binds a role whose share its own would reach by starting.
const OVERSHOOT_DELAY_MS: u64 = 10_000;
/// The number of a role's blocked classes, and of its others, that are checked for a better claim on an agent.
const RIVALS_MAX: usize = 32;

/// Returns whether work precedes that of another role whatever their shares: it replaces an instance that its role had,
/// or it could evict the other.
pub(super) fn outranks(state: &State, urgency: Urgency, (role, other): (&Role, Urgency)) -> bool {
    urgency > other
        && (urgency.is_replacement
            || state.preemptible_priority(role).is_some()
            || crate::planted("PriorityCrossesRoles"))
}

/// Counts the tasks that remain of a job's gangs that have begun to end. The next gang replaces them, so it adds only the rest
/// to its role's share. Other roles would otherwise take what the first tasks free.
fn ending_tasks(state: &State, workload: &Workload) -> usize {
    let Workload::Job(name) = workload else { return 0 };
    let runs = state.jobs.get(name).into_iter().flat_map(|job| job.started());
    let ending = runs.filter(|run| !run.gang_ends.is_empty());
    ending.fold(0, |sum, run| sum + run.active_tasks())
}

impl Step<'_> {
    /// Moves a workload that was just planned to the position that its tasks give it.
    pub(super) fn note_usage(&mut self, workload: &Workload) {
        let Scheduler { state, agenda, .. } = &mut *self.scheduler;
        if agenda.waiting.get(workload).is_some() {
            agenda.waiting.set_capacity(Amounts::of(&shared_total(self.host.view())));
            agenda.waiting.set_used(workload, used_by(state, workload));
        }
    }

    /// Lets each role's first blocked or crowded work hold capacity against the roles with larger shares, before those are offered it.
    pub(super) fn hold_against_roles(&mut self) {
        let crowded = self.crowded_classes();
        let (state, queue) = (&self.scheduler.state, &self.scheduler.agenda.waiting);
        if queue.blocked().next().is_none() && crowded.is_empty() && state.holds.is_empty() {
            return;
        }
        let (view, foreign) = (self.host.view(), self.foreign_roles());
        if foreign.is_empty() && queue.roles().nth(1).is_none() {
            return;
        }
        let shares =
            Shares::with_offers_up_to(state, view, self.scheduler.agenda.offer_ages.overdue);
        let mut extended = Vec::new();
        for (id, hold) in state.holds.iter().filter(|(_, hold)| !hold.is_restart) {
            let mut bound = self.larger_roles(&shares, &foreign, id);
            bound.extend(self.still_bound(id, hold));
            if hold.bound.as_deref() != Some(&bound) {
                let hold = Arc::new(CapacityHold {
                    bound: Some(Arc::new(bound)),
                    ..CapacityHold::clone(hold)
                });
                extended.push(Event::CapacityHeld { workload: id.clone(), hold });
            }
        }
        let new = self.new_holders(&shares, &foreign, &crowded);
        if !extended.is_empty() || !new.is_empty() {
            self.scheduler.agenda.waiting.search_ready();
        }
        for event in &extended {
            self.record(event);
        }
        for (class, bound) in new {
            self.hold_for(class, bound);
        }
    }

    /// Returns the roles that stay bound while their tasks end. They would otherwise take back what has accumulated.
    /// A holder that also awaits other tasks may wait for hours, and keeps no role below its own share meanwhile.
    fn still_bound(&self, id: &Workload, hold: &CapacityHold) -> BTreeSet<Role> {
        let (state, view) = (&self.scheduler.state, self.host.view());
        let mut bound = hold.bound.as_deref().cloned().unwrap_or_default();
        let Some(waiting) = self.scheduler.agenda.waiting.get(id) else { return bound };
        if bound.is_empty()
            || hold.agents.is_empty()
            || view.now.since_ms(waiting_since(state, view.now, id)) < OVERSHOOT_DELAY_MS
        {
            return bound;
        }
        let agents = hold.agents.keys().filter_map(|it| view.cluster.agents.get(it));
        let awaited = Awaited { roles: Some(&bound), includes_offers: false };
        if propose((state, view), &waiting.demand, agents.map(|it| &**it), awaited).is_none() {
            let shares = Shares::with_whole_offers(state, view);
            bound.retain(|role| shares.compare(&hold.role, Amounts::default(), role).is_le());
        }
        bound
    }

    /// Returns the roles in which other frameworks accept or have offers.
    pub(super) fn foreign_roles(&self) -> BTreeSet<Role> {
        let mut roles = BTreeSet::new();
        for other in self.host.view().cluster.frameworks.values() {
            if Some(other.id) != self.scheduler.state.framework && other.session().is_some() {
                roles.extend(
                    other
                        .description
                        .roles
                        .iter()
                        .filter(|role| !other.suppressed.contains(*role))
                        .cloned(),
                );
                // A framework can suppress its roles, and keep their offers.
                let offers = other.offers.iter().filter(|_| !other.suppressed.is_empty());
                let offers = offers.filter_map(|id| self.host.view().cluster.offers.get(id));
                roles.extend(offers.map(|offer| offer.role.clone()));
            }
        }
        roles
    }

    /// Returns the classes that need a hold against other roles, lowest share first.
    fn new_holders(
        &self,
        shares: &Shares<'_>,
        foreign: &BTreeSet<Role>,
        crowded: &BTreeSet<ClassId>,
    ) -> Vec<(ClassId, BTreeSet<Role>)> {
        let queue = &self.scheduler.agenda.waiting;
        let firsts = queue.roles().filter_map(|role| {
            let ready = queue.first_ready(role);
            let blocked = self.frontier(role).filter(|it| ready.is_none_or(|ready| *it < ready));
            let first = blocked.or(ready.filter(|it| crowded.contains(&it.class)))?;
            Some((shares.at_depth(role, 0, Amounts::default()), first))
        });
        let mut firsts: Vec<(f64, Position)> = firsts.collect();
        firsts.sort_by(|one, other| one.0.total_cmp(&other.0).then(one.1.cmp(&other.1)));
        let holders = firsts.into_iter().take(HOLDS_MAX).filter_map(|(_, first)| {
            let (id, Waiting { demand, .. }) = queue.head(first.class)?;
            let bound = self.larger_roles(shares, foreign, id);
            let is_needed = bound.iter().any(|role| !self.has_turn(shares, demand, role));
            let has_precedence = first.urgency.0.is_replacement
                && queue.roles().nth(1).is_some()
                && !crowded.contains(&first.class);
            (has_precedence || is_needed).then_some((first.class, bound))
        });
        holders.take(HOLD_SEARCHES_MAX).collect()
    }

    /// Returns the roles that want resources, and must let a workload's next task or gang go first.
    fn larger_roles(
        &self,
        shares: &Shares<'_>,
        foreign: &BTreeSet<Role>,
        id: &Workload,
    ) -> BTreeSet<Role> {
        let (state, queue, now) =
            (&self.scheduler.state, &self.scheduler.agenda.waiting, self.now());
        let Some(Waiting { demand, .. }) = queue.get(id) else { return BTreeSet::new() };
        if crate::planted("LargerRoleUnbound") {
            return [demand.needs.role.clone()].into();
        }
        let (own, none) = (&demand.needs.role, Amounts::default());
        let is_overdue = now.since_ms(waiting_since(state, now, id)) >= OVERSHOOT_DELAY_MS;
        let whole = LazyCell::new(|| Shares::with_whole_offers(state, self.host.view()));
        // A framework may be keeping the memory or disk space that the workload waits for.
        let counts_offers =
            !foreign.is_empty() && (is_overdue || !shares.is_cpu_bound(demand.needs.total()));
        let shares = if counts_offers { &*whole } else { shares };
        let more = if is_overdue || shares.is_idle(own) {
            none
        } else {
            let tasks = demand.together().saturating_sub(ending_tasks(state, id)).max(1);
            none.plus(tasks as i64, demand.needs.total())
        };
        // A preemptible job is evicted instead.
        let competes = |role: &Role| {
            let mut classes = queue
                .ready_in(role)
                .chain(queue.blocked_in(role))
                .filter_map(|position| queue.class(position.class));
            role != own && classes.any(|class| !class.shape.is_preemptible)
        };
        let rivals = queue.roles().filter(|role| competes(role)).chain(foreign);
        // What an unresponsive framework keeps is due to the waiting role with the smallest share.
        let is_first = || {
            queue
                .roles()
                .filter(|role| competes(role))
                .all(|role| shares.compare(own, none, role).is_le())
        };
        let larger = rivals.filter(|role| {
            let keeps_offers =
                self.scheduler.agenda.offer_ages.keeps_offers(self.host.view(), role);
            let shares = if keeps_offers && is_first() { &*whole } else { shares };
            shares.compare(own, more, role).is_lt() && !shares.is_guaranteed(role, own)
                || crate::planted("HoldsIgnoreShares") && demand.duration_ms.is_some()
        });
        let larger: BTreeSet<Role> = larger.cloned().collect();
        // What is withheld from a role must not go to one that the allocator ranks behind it.
        let behind = foreign.iter().filter(|role| {
            !larger.contains(*role)
                && larger
                    .iter()
                    .any(|bound| bound != *role && whole.compare(bound, none, role).is_lt())
                && !whole.is_guaranteed(role, own)
        });
        behind.chain(&larger).cloned().collect()
    }

    /// Returns whether another service or job would get the resources that one task of a workload frees on an agent.
    /// Between equal shares the workload keeps them, unless the other has nothing, or has smaller tasks and has had less.
    pub(super) fn is_contested(
        &self,
        workload: &Workload,
        agent: AgentId,
        is_preemptible: bool,
    ) -> bool {
        let (state, view) = (&self.scheduler.state, self.host.view());
        let queue = &self.scheduler.agenda.waiting;
        let Some((agent, spec)) = view.cluster.agents.get(&agent).zip(state.spec_of(workload))
        else {
            return true;
        };
        let (own, urgency) =
            (&spec.needs.role, Urgency { priority: spec.priority, is_replacement: false });
        let is_held = state.holds.iter().any(|(holder, hold)| {
            holder != workload
                && hold.agents.contains_key(&agent.id)
                && (is_preemptible || binds(state, hold, (own, urgency), true))
        });
        let freed = Amounts::default().plus(-1, spec.needs.total());
        let shares = LazyCell::new(|| Shares::new(state, view));
        let usage = LazyCell::new(|| queue.usage(used_by(state, workload).plus(1, freed)));
        let goes_first = |rival: &Waiting| {
            let (role, other) = (&rival.demand.needs.role, rival.demand.urgency());
            // Other work evicts a preemptible job if it needs to.
            if rival.demand.is_preemptible != is_preemptible {
                return false;
            }
            if role == own {
                return other > urgency
                    || other == urgency && queue.usage(rival.used) < (*usage).max(1);
            }
            let is_behind = || {
                !is_preemptible
                    && self.scheduler.agenda.mean_shares.leads(own, role)
                    && shares.cmp_tasks(spec.needs.total(), rival.demand.needs.total()).is_gt()
                    && shares.compare(own, Amounts::default(), role).is_gt()
                    && !shares.is_guaranteed(own, role)
            };
            let is_preferred = shares.is_idle(role)
                || is_behind()
                || shares.compare(own, freed, role).is_gt()
                || shares.is_guaranteed(role, own)
                || outranks(state, other, (own, urgency));
            let may_share_quota = role.split('/').next() == own.split('/').next();
            is_preferred && (may_share_quota || !self.is_limited(&rival.demand))
        };
        let could_run = |rival: &Demand| {
            // A borrower also fits beside the services that stay.
            if is_preemptible {
                rival.copies(view, agent, &agent.total) > 0
            } else {
                eventual_copies((state, view), rival, agent) > 0
            }
        };
        let mut classes = queue.roles().flat_map(|role| {
            queue.blocked_in(role).take(RIVALS_MAX).chain(queue.ready_in(role).take(RIVALS_MAX))
        });
        is_held
            || state.is_excluded(agent.id)
            || classes.any(|position| {
                let members = queue.class(position.class).into_iter().flat_map(Class::members);
                let rival = members.take(2).find(|id| *id != workload).and_then(|id| queue.get(id));
                rival.is_some_and(|rival| goes_first(rival) && could_run(&rival.demand))
            })
    }
}
