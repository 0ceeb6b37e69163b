//! Classifies the instances of a service by the state of their tasks and agents.

use statemachine::{TaskState, Time};

use super::exits::is_rolling_back;
use super::health::exceeds_health_failures;
use super::monitor::{doubt, probation_ms};
use super::versions::replaces_outdated;
use crate::host::View;
use crate::model::{Instance, Scale, Service, State, StopCause, Version};
use crate::placement::maintenance_period;
use crate::template::Pace;

/// How long an instance on a machine that is down for maintenance waits for its replacement.
const MAINTENANCE_GRACE_MS: u64 = 30_000;

/// The least advanced state among an instance's tasks. Instances are stopped in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Condition {
    /// A stateful instance without tasks.
    Stopped,
    /// Its agent has been unreachable since this time.
    Unreachable(Time),
    /// A task is being killed, or its terminal update is on its way.
    Terminating,
    Staging,
    Starting,
    Running,
}

/// Returns the condition of an instance.
pub fn condition(state: &State, cluster: &statemachine::State, instance: &Instance) -> Condition {
    let conditions = instance.tasks.iter().filter(|it| it.ended.is_none()).map(|it| {
        let Some(task) = state.task(cluster, &it.id) else { return Condition::Terminating };
        match task.state {
            TaskState::Unreachable => {
                let agent = cluster.agents.get(&task.agent);
                Condition::Unreachable(
                    agent.and_then(|it| it.unreachable_since).unwrap_or_default(),
                )
            }
            _ if task.kill.is_some() => Condition::Terminating,
            TaskState::Staging => Condition::Staging,
            TaskState::Starting => Condition::Starting,
            TaskState::Running => Condition::Running,
            _ => Condition::Terminating,
        }
    });
    conditions.min().unwrap_or(Condition::Stopped)
}

/// Returns whether the agent of an instance is connected and responds, so that the state of its tasks is current.
pub fn is_in_contact(cluster: &statemachine::State, instance: &Instance) -> bool {
    instance.silence.is_none()
        && cluster.agents.get(&instance.agent).is_some_and(|it| it.connection.is_connected())
}

/// What the plan must do about an instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Standing {
    /// It counts towards the desired number.
    Current,
    /// The running deployment replaces it.
    Outdated,
    /// It must leave its agent, at the latest at this time.
    Evacuating(Time),
    /// It failed too many health checks.
    Unhealthy,
    /// It is withdrawn or terminating, and still occupies resources.
    Leaving,
    /// It has been out of contact for long enough to be replaced.
    Lost,
    Stopped,
}

/// One instance, classified.
#[derive(Clone, Copy, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the plan filters by each")]
pub(super) struct Member<'a> {
    pub(super) instance: &'a Instance,
    pub(super) condition: Condition,
    pub(super) standing: Standing,
    /// Whether it runs the target's definition.
    pub(super) is_new: bool,
    /// Whether it is ready, and running according to its latest update.
    pub(super) is_serving: bool,
    /// Whether it counts towards the minimum: it is known to be alive, and has been ready for a while.
    pub(super) is_healthy: bool,
    /// Whether it was serving when its agent went out of contact.
    pub(super) is_unconfirmed: bool,
}

impl Member<'_> {
    /// Returns whether it was scaled down.
    pub(super) fn is_surplus(&self) -> bool {
        self.instance.stopping.is_some_and(|it| it.cause == StopCause::Surplus)
    }

    /// Returns whether it has a place in its service, whether or not it runs.
    pub(super) fn has_slot(&self, view: View<'_>, service: &Service) -> bool {
        !self.is_surplus() && !super::stateful::is_discarded(view, service, self.instance)
    }

    /// Returns whether it is a stateful instance that was scaled down, but cannot be stopped until its agent returns.
    pub(super) fn is_stranded(&self) -> bool {
        self.is_surplus()
            && self.instance.reservation.is_some()
            && matches!(self.condition, Condition::Unreachable(_))
    }
}

/// The earliest future time at which a plan may change by itself.
#[derive(Clone, Copy, Debug)]
pub(super) struct Timer {
    pub(super) now: Time,
    pub(super) next: Option<Time>,
}

impl Timer {
    /// Returns whether `at` has passed, and otherwise schedules it.
    pub(super) fn reached(&mut self, at: Time) -> bool {
        if at > self.now && at != Time(u64::MAX) {
            self.next = Some(self.next.map_or(at, |next| next.min(at)));
        }
        at <= self.now
    }
}

/// Returns whether an old instance must stop before its successor can start.
pub(super) fn is_replaced_in_place(service: &Service, version: &Version) -> bool {
    never_surges(version) || is_handed_over(service, version)
}

/// Returns whether the definition itself requires replacement in place.
pub(super) fn never_surges(version: &Version) -> bool {
    version.spec.needs.is_stateful()
        || version.spec.is_exclusive && !crate::planted("ExclusiveVolumeSurges")
        || version.scale == Scale::PerAgent
        || version.spec.lifecycle.step
        || version.spec.has_homes()
}

/// Returns whether any instance must stop before its successor can have its data or its container.
fn is_handed_over(service: &Service, version: &Version) -> bool {
    service.replicas().any(|(instance, _)| {
        instance.has_anonymous_volumes()
            || !instance.is_stopped()
                && service.is_outdated(instance, version)
                && service.keeps_container(instance, version)
    })
}

/// Returns what replaces the update policy of a service's target now.
pub(super) fn rollback_pace(state: &State, service: &Service, target: &Version) -> Option<Pace> {
    target.spec.lifecycle.rollback.filter(|_| is_rolling_back(state, service))
}

pub(super) fn survey<'a>(
    state: &State,
    view: View<'_>,
    service: &'a Service,
    target: &Version,
    timer: &mut Timer,
) -> Vec<Member<'a>> {
    let is_deploying = replaces_outdated(service);
    let in_place = is_replaced_in_place(service, target);
    let unreachable = target.spec.unreachable.filter(|_| !in_place);
    let is_pinned = in_place || target.spec.template.has_group_volumes();
    let pace = rollback_pace(state, service, target);
    let delay_ms = pace.map_or(target.spec.update.minimum_ready_ms, |it| it.minimum_ready.ms);
    let member = |instance: &'a Instance| {
        let condition = condition(state, view.cluster, instance);
        let is_new = !service.is_outdated(instance, target);
        let is_lost = unreachable.is_some_and(|policy| match (instance.silence, condition) {
            (Some(silence), _) => silence.is_lost,
            // The task is unreachable, although no silence of its agent is recorded.
            (None, Condition::Unreachable(since)) => {
                timer.reached(since.after_ms(policy.replace_after_ms))
            }
            (None, _) => false,
        });
        // A per-agent instance can stay on a draining agent for long, and must not delay an update.
        let is_outdated = is_deploying && !is_new;
        let may_evacuate = !is_outdated || target.scale != Scale::PerAgent;
        let standing = if condition == Condition::Stopped {
            Standing::Stopped
        } else if is_lost {
            Standing::Lost
        } else if instance.stopping.is_some() {
            Standing::Leaving
        } else if exceeds_health_failures(state, view, service, instance) {
            Standing::Unhealthy
        } else if let Some(deadline) =
            evacuation(view, (service, instance), is_pinned, timer).filter(|_| may_evacuate)
        {
            Standing::Evacuating(deadline)
        } else if service.rollout.is_none()
            && state.moves.get(&service.id).is_some_and(|moving| moving.instance == instance.id)
        {
            Standing::Evacuating(if crate::planted("MoveStopsFirst") {
                view.now
            } else {
                Time(u64::MAX)
            })
        } else if is_outdated {
            Standing::Outdated
        } else {
            Standing::Current
        };
        let is_serving = condition == Condition::Running && instance.is_ready();
        let is_unconfirmed = is_serving && !is_in_contact(view.cluster, instance)
            || instance.is_ready() && matches!(condition, Condition::Unreachable(_));
        // The instance of a superseded update may still crash, and must not stand in for those that it was to replace.
        let delay_ms =
            probation_ms(state, service, instance).max(if is_outdated { 0 } else { delay_ms });
        let is_healthy = is_serving
            && !is_unconfirmed
            && doubt(state, view, service, instance).is_none()
            && instance
                .ready_at
                .is_some_and(|at| at > timer.now || timer.reached(at.after_ms(delay_ms)));
        Member { instance, condition, standing, is_new, is_serving, is_healthy, is_unconfirmed }
    };
    service.instances.values().map(AsRef::as_ref).map(member).collect()
}

/// Returns the deadline of an instance that must leave its agent.
fn evacuation(
    view: View<'_>,
    (service, instance): (&Service, &Instance),
    is_pinned: bool,
    timer: &mut Timer,
) -> Option<Time> {
    let agent = view.cluster.agents.get(&instance.agent)?;
    if let Some(drain) = agent.drain.as_ref().filter(|drain| drain.runs()) {
        let limit_ms = drain.max_grace_ns.map_or(u64::MAX, |it| it / 1_000_000);
        let limit_ms = if view.cluster.is_in_maintenance(agent.id) {
            limit_ms.min(MAINTENANCE_GRACE_MS)
        } else {
            limit_ms
        };
        return Some(view.timeout(drain.started_at, limit_ms));
    }
    // The host has the time limit, because that must also hold without a leader.
    if service.shutdowns.contains_key(&agent.id) {
        return Some(Time(u64::MAX));
    }
    // An instance that cannot move keeps running until the machine goes down.
    let period = maintenance_period(view, agent.id).filter(|_| !is_pinned)?;
    (timer.reached(period.start) && !timer.reached(period.end)).then_some(Time(u64::MAX))
}
