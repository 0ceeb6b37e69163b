//! Derives the next steps for one service from its definition and its instances.
//!
//! The plan depends only on the replicated state, so a new leader continues exactly where the old one stopped.

mod launches;
mod progress;
mod scaling;
mod turns;

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use statemachine::{AgentId, Time};

use super::capacity::{Capacity, has_other_tasks, unreplaced};
use super::dependants::stops_after;
use super::exits::Tally;
use super::preparation::{preparer, successor};
use super::prerequisites::awaits_first_start;
use super::replicas::is_pending;
use super::sidecars::is_cut_off;
use super::stateful::{self, DataHold};
use super::surplus::sort_for_stopping;
use super::survey::{
    Condition, Member, Standing, Timer, is_replaced_in_place, never_surges, rollback_pace, survey,
};
use super::turns::Roster;
use super::versions::{current_failure, is_rescaled, launched_version, was_deployed};
use crate::host::View;
use crate::model::{Path, Scale, Service, State, StopCause, Uuid, Version};
use crate::placement::{Demand, Site, policy};
use crate::volumes::restore::doubtful_until;
use crate::volumes::site;
use crate::volumes::users::is_held;
use crate::waits::Turn;

/// The next steps for one service.
#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent findings")]
pub(crate) struct Plan {
    /// The instances to launch, with their version.
    pub(crate) launch: Option<(Arc<Version>, Demand)>,
    pub(crate) withdraw: Vec<(Uuid, StopCause)>,
    /// Those of `withdraw` that keep running until an agent has prepared their replacement, with that agent if any suits.
    pub(crate) preparers: Vec<(Uuid, Option<AgentId>)>,
    /// The members of a set that are due to stop, each with what it waits for.
    pub(crate) turns: BTreeMap<Uuid, Option<Turn>>,
    /// The withdrawn instances whose delay has passed.
    pub(crate) kill: Vec<Uuid>,
    /// The instances to forget, killing any tasks that return.
    pub(crate) expunge: Vec<Uuid>,
    pub(crate) hold: Option<Hold>,
    /// The service that has no instance whose network namespace it could join.
    pub(crate) absent_owner: Option<Path>,
    pub(crate) desired: usize,
    /// The number of healthy instances of the deployed version that count towards `desired`.
    pub(crate) healthy: usize,
    /// The number of further such instances that were serving when their agent went out of contact.
    pub(crate) unconfirmed: usize,
    /// Whether an update can proceed only by launching, because the minimum keeps all old instances running.
    pub(crate) is_at_minimum: bool,
    /// Whether an instance of a monitored update is ready, but not yet for long enough.
    pub(crate) is_monitoring: bool,
    /// Whether the canaries are healthy, even if `hold` concerns the old instances.
    pub(crate) awaits_promotion: bool,
    /// The number of instances that wait for an agent or for the launch delay.
    pub(crate) waiting: usize,
    /// The number of instances that must leave their agent.
    pub(crate) evacuating: usize,
    pub(crate) is_converged: bool,
    /// The instances that stay stopped.
    pub(crate) ended: Tally,
    /// Where its group volumes are.
    pub(crate) site: Option<Site>,
    /// When the plan may change without any event.
    pub(crate) wake: Option<Time>,
}

/// Why a service does not launch instances that it lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hold {
    /// The deployment has not finished its dependencies.
    Dependencies,
    /// The launch delay runs until this time.
    Backoff(Time),
    /// The canaries are healthy, and wait for promotion.
    Promotion,
    /// The service has the maximum number of instances that an update allows.
    Ceiling(usize),
    /// A new member starts only while the others serve.
    StartOrder,
    /// Starting or restarting an instance would endanger its data.
    Data(DataHold),
    /// An old instance keeps running until this agent has prepared its replacement. With `None`, no agent suits.
    Preparation(Option<AgentId>),
}

/// Plans one service. `is_blocked` says that no agent can take its waiting instances.
pub(crate) fn plan(state: &State, view: View<'_>, service: &Service, is_blocked: bool) -> Plan {
    let launched = launched_version(service);
    let target = match &launched {
        Some(target) => target,
        None if service.is_removed => &service.current,
        None => return Plan { hold: Some(Hold::Dependencies), ..Plan::default() },
    };
    if awaits_first_start(state, view.cluster, service) {
        return Plan { hold: Some(Hold::Dependencies), ..Plan::default() };
    }
    let mut timer = Timer { now: view.now, next: None };
    let members = survey(state, view, service, target, &mut timer);
    let mut planner = Planner {
        state,
        view,
        service,
        target,
        is_blocked,
        has_deferred: false,
        doubtful_until: OnceCell::new(),
        roster: OnceCell::new(),
        timer,
        members,
        plan: Plan::default(),
    };
    if stops_after(state, view.cluster, service).is_some() {
        planner.plan.hold = Some(Hold::Dependencies);
    } else if service.is_removed {
        let running =
            planner.select(|it| it.instance.stopping.is_none() && it.standing != Standing::Stopped);
        let heir = successor(state, service);
        for member in &running {
            planner.withdraw(&[*member], StopCause::Removed);
            if let Some((_, version)) = heir {
                planner.require_preparation(member, version);
            }
        }
    } else {
        planner.follow_network_owner();
        planner.stop_for_transfers();
        planner.converge();
    }
    planner.hold_for(stateful::writer_hold(view, service, &planner.members));
    planner.finish_stopping();
    Plan { wake: planner.timer.next, ..planner.plan }
}

struct Planner<'a> {
    state: &'a State,
    view: View<'a>,
    service: &'a Service,
    target: &'a Arc<Version>,
    is_blocked: bool,
    /// Whether a withdrawal waits until the other instances are known to serve.
    has_deferred: bool,
    doubtful_until: OnceCell<Option<Time>>,
    roster: OnceCell<Option<Roster>>,
    timer: Timer,
    members: Vec<Member<'a>>,
    plan: Plan,
}

impl<'a> Planner<'a> {
    fn count(&self, filter: impl Fn(&Member<'a>) -> bool) -> usize {
        self.members.iter().filter(|it| filter(it)).count()
    }

    fn standing(&self, standing: Standing) -> usize {
        self.count(|it| it.standing == standing)
    }

    /// Returns whether an instance that must leave its agent can never be replaced beforehand. A restart or a silent
    /// agent only delays that.
    fn is_pinned(&self) -> bool {
        never_surges(self.target) || self.service.has_anonymous_data() || self.plan.site.is_some()
    }

    /// Returns the matching instances in the order in which they are stopped.
    fn select(&self, filter: impl Fn(&Member<'a>) -> bool) -> Vec<Member<'a>> {
        let mut selected: Vec<_> = self.members.iter().filter(|it| filter(it)).copied().collect();
        sort_for_stopping(self.view, &self.target.spec, &mut selected);
        selected
    }

    fn withdraw(&mut self, members: &[Member<'a>], cause: StopCause) {
        let needs_others =
            matches!(cause, StopCause::Surplus | StopCause::Outdated | StopCause::Evacuated);
        if needs_others
            && members.iter().any(|it| it.condition != Condition::Staging)
            && let Some(until) = *self
                .doubtful_until
                .get_or_init(|| doubtful_until(self.state, self.view, self.service))
        {
            self.has_deferred = true;
            self.timer.reached(until);
            return;
        }
        for withdrawn in members {
            if needs_others && is_pending(self.view, self.service, withdrawn.instance) {
                self.has_deferred = true;
                self.hold_for(Some(DataHold::Unkept(withdrawn.instance.agent)));
                continue;
            }
            if (needs_others || cause == StopCause::Removed) && self.awaits_turn(withdrawn) {
                self.has_deferred |= cause == StopCause::Surplus;
                continue;
            }
            self.take_turn(withdrawn, cause);
            let id = withdrawn.instance.id;
            self.plan.withdraw.push((id, cause));
            if let Ok(index) = self.members.binary_search_by_key(&id, |it| it.instance.id) {
                self.members[index] = Member {
                    standing: Standing::Leaving,
                    is_serving: false,
                    is_healthy: false,
                    is_unconfirmed: false,
                    ..*withdrawn
                };
            }
        }
    }

    fn hold_for(&mut self, hold: Option<DataHold>) {
        if let Some(hold) = hold {
            self.plan.hold.get_or_insert(Hold::Data(hold.recheck(&mut self.timer)));
        }
    }

    /// Replaces the instances of a sidecar that have lost their network. No event of its own announces that.
    fn follow_network_owner(&mut self) {
        if self.target.spec.template.network.joined().is_some() {
            self.timer.reached(self.view.now.after_ms(stateful::RECHECK_MS));
            let cut_off = self.select(|it| is_cut_off(self.state, it.instance));
            self.withdraw(&cut_off, StopCause::TaskFailed);
        }
    }

    /// Stops the instances whose volumes are about to change their agent or their content.
    fn stop_for_transfers(&mut self) {
        if self.state.platform.backups.active().next().is_some() {
            let held = self.select(|it| {
                it.instance.stopping.is_none()
                    && !it.instance.is_stopped()
                    && is_held(self.state, self.service, it.instance)
            });
            self.withdraw(&held, StopCause::Requested);
            self.note_pending_moves();
        }
    }

    fn converge(&mut self) {
        let (desired, vacant) = match self.target.scale {
            Scale::Count(count) => (count as usize, None),
            Scale::PerAgent => self.cover_agents(),
        };
        let in_place = is_replaced_in_place(self.service, self.target);
        let (floor, ceiling) = match rollback_pace(self.state, self.service, self.target) {
            Some(pace) => pace.limits(desired, in_place),
            None => self.target.spec.update.limits(desired, in_place),
        };
        self.plan.ended = Tally::of(self.state, self.service, &self.target.spec, desired);
        self.plan.site = site(self.state, self.view, &self.target.spec);
        let ceiling = ceiling + usize::from(crate::planted("SurgeExceeded"));
        // A member that is down must return before a surplus one may stop.
        let slots = desired + self.scale_down(desired, in_place);
        let canaries = self.canaries(desired);
        if canaries.is_some() && is_rescaled(self.target) && slots == desired {
            self.scale_down_outdated(desired);
        }
        let retired =
            stateful::retired(self.view, self.service, &self.members, &self.plan.withdraw, slots);
        self.plan.withdraw.extend(retired);
        // An old instance keeps running while its successor could not get its volumes.
        let lacks_volumes = matches!(self.plan.site, Some(Site::Nowhere(_)));
        if lacks_volumes {
            self.timer.reached(self.view.now.after_ms(stateful::RECHECK_MS));
        } else {
            self.replace_outdated(desired, floor, canaries);
        }
        let older = self.members.iter().find(|it| {
            it.standing == Standing::Outdated && is_pending(self.view, self.service, it.instance)
        });
        let hold = older.map(|it| DataHold::Unkept(it.instance.agent));
        self.hold_for(hold);
        self.plan_launches(slots, ceiling, canaries, vacant);
        if lacks_volumes || self.plan.preparers.iter().any(|(_, agent)| agent.is_none()) {
            self.plan.waiting = self.plan.waiting.max(self.standing(Standing::Outdated));
        }
        // After a failed update, new instances get the earlier version, but the service has the minimum of the failed one.
        let declared = current_failure(self.service)
            .map(|_| self.service.current.spec.update.limits(desired, in_place).0);
        self.replace_displaced(desired, floor.max(declared.unwrap_or(0)));
        self.assess(desired.saturating_sub(self.plan.ended.succeeded), canaries);
    }

    /// Returns the number of new instances at which the update pauses, if it does.
    fn canaries(&self, desired: usize) -> Option<usize> {
        let rollout = self.service.active_rollout().filter(|it| !it.is_promoted)?;
        let previous = self.service.versions.get(&self.service.stable.and(rollout.previous)?)?;
        let is_update = previous.spec.fingerprint != self.target.spec.fingerprint
            && previous.scale != Scale::Count(0);
        let canaries = (self.target.spec.update.canaries as usize).min(desired);
        (is_update
            && canaries > 0
            && !was_deployed(self.state, self.service, self.target, previous))
        .then_some(canaries)
    }

    fn replace_outdated(&mut self, desired: usize, floor: usize, canaries: Option<usize>) {
        let mut allowed = match canaries {
            None => usize::MAX,
            Some(canaries) if is_replaced_in_place(self.service, self.target) => {
                let old = self.count(|it| {
                    !it.is_new && !matches!(it.standing, Standing::Leaving | Standing::Stopped)
                });
                let all = self.count(|it| {
                    it.instance.stopping.is_none_or(|it| it.cause != StopCause::Surplus)
                });
                canaries.saturating_sub(all.saturating_sub(old))
            }
            // Canaries run beside the old instances.
            Some(_) => 0,
        };
        // Nothing can replace an unreachable instance of a per-agent service, so it lowers the minimum, and goes last.
        let is_absent = |it: &Member<'_>| {
            matches!(it.condition, Condition::Unreachable(_)) && it.standing != Standing::Leaving
        };
        let absent = if self.target.scale == Scale::PerAgent { self.count(is_absent) } else { 0 };
        let updated = self.count(|it| it.is_new && it.is_healthy);
        let keeps_absent = absent > 0 && (updated == 0 || updated + absent < self.members.len());
        let mut capacity = Capacity::new(&self.members, floor.saturating_sub(absent));
        // A drain stops these whatever the capacity.
        let evacuating =
            self.members.iter().filter(|it| matches!(it.standing, Standing::Evacuating(_)));
        if self.target.scale != Scale::PerAgent && self.is_pinned() {
            evacuating.for_each(|it| capacity.remove(it));
        }
        let mut full = Capacity::new(&self.members, desired);
        for member in self.select(|it| it.standing == Standing::Outdated) {
            if allowed == 0 || !capacity.can_spare(&member) || keeps_absent && is_absent(&member) {
                continue;
            }
            let hold = stateful::resize_hold(self.view, self.service, self.target, member.instance);
            if hold.is_some() || self.awaits_turn(&member) {
                self.hold_for(hold);
                continue;
            }
            allowed -= 1;
            capacity.remove(&member);
            self.withdraw(&[member], StopCause::Outdated);
            if is_replaced_in_place(self.service, self.target) || !full.can_spare(&member) {
                self.require_preparation(&member, self.target);
            }
            full.remove(&member);
        }
    }

    /// Makes the withdrawal of an instance that has served depend on its replacement, if the agents can prepare that.
    fn require_preparation(&mut self, member: &Member<'a>, target: &Version) {
        let (instance, agents) = (member.instance, &self.view.cluster.agents);
        let has_served = member.condition == Condition::Running && instance.ready_at.is_some();
        let is_withdrawn = self.plan.withdraw.last().is_some_and(|(id, _)| *id == instance.id);
        // After a failed update, the replacement is a version that has run.
        let is_deploying = self.service.rollout.is_some();
        if has_served
            && is_withdrawn
            && is_deploying
            && !instance.is_adopted
            && target.scale != Scale::Count(0)
        {
            let chosen = preparer((self.state, self.view), target, instance);
            let own = agents.get(&instance.agent).map(AsRef::as_ref);
            if chosen.or(own).is_some_and(|agent| policy(agent).prepares()) {
                self.plan.preparers.push((instance.id, chosen.map(|agent| agent.id)));
            }
        }
    }

    /// Stops unhealthy and evacuating instances once their replacements exist, or cannot exist.
    fn replace_displaced(&mut self, desired: usize, floor: usize) {
        let in_place = is_replaced_in_place(self.service, self.target);
        if in_place || self.is_blocked || self.plan.launch.is_none() {
            let unhealthy = self.select(|it| it.standing == Standing::Unhealthy);
            self.withdraw(&unhealthy, StopCause::Unhealthy);
        }
        // An update that may not surge any further can replace an old instance only by stopping it first.
        let is_capped = matches!(self.plan.hold, Some(Hold::Ceiling(_)))
            && self.service.active_rollout().is_some();
        let minimum = if in_place || self.is_blocked || is_capped { floor } else { desired };
        let mut capacity = Capacity::new(&self.members, minimum);
        for member in self.select(|it| matches!(it.standing, Standing::Evacuating(_))) {
            let Standing::Evacuating(deadline) = member.standing else { continue };
            let may_stop = if self.target.scale == Scale::PerAgent {
                !has_other_tasks(self.state, self.view.cluster, member.instance.agent)
            } else {
                self.is_pinned()
                    || self.is_given_up(&member)
                    || capacity.can_spare(&member)
                    || self.timer.reached(deadline)
            };
            if may_stop && !self.awaits_turn(&member) {
                capacity.remove(&member);
                self.withdraw(&[member], StopCause::Evacuated);
            } else {
                self.plan.evacuating += 1;
            }
        }
    }

    /// Kills the instances that were withdrawn earlier, and forgets those that will not report a terminal state.
    fn finish_stopping(&mut self) {
        let policy = self
            .target
            .spec
            .unreachable
            .filter(|_| !is_replaced_in_place(self.service, self.target));
        let longest_delay = self.view.now.after_ms(self.service.current.spec.withdrawal_ms);
        let unreplaced = unreplaced(&self.members, self.plan.desired);
        // Clients then have no other instance to turn to, so a delay would only prolong the outage.
        let is_transferred = self.service.current.spec.template.routes.is_empty()
            && self.members.iter().all(|it| is_held(self.state, self.service, it.instance));
        for member in &self.members {
            let instance = member.instance;
            let is_expunged =
                match (stateful::is_expunged(self.view, self.service, member), member.condition) {
                    (Some(is_expunged), _) => is_expunged,
                    (None, Condition::Unreachable(since)) => {
                        instance.stopping.is_some()
                            || policy.is_some_and(|it| {
                                !unreplaced.contains(&instance.id)
                                    && self
                                        .timer
                                        .reached(self.view.timeout(since, it.expunge_after_ms))
                            })
                    }
                    _ => false,
                };
            // A later time than any delay allows was recorded before the clock was set back.
            let is_due = |at: Time, timer: &mut Timer| at > longest_delay || timer.reached(at);
            if is_expunged {
                self.plan.expunge.push(instance.id);
            } else if instance
                .stopping
                .is_some_and(|it| is_transferred || is_due(it.kill_at, &mut self.timer))
            {
                self.plan.kill.push(instance.id);
            }
        }
    }
}
