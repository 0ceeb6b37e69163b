//! Triggers allocation before the next interval when resources become available or a framework
//! requests offers.

use std::collections::BTreeSet;

use statemachine::allocator::Allocate;
use statemachine::{AgentId, Event, State, Time};

use self::coalescing::Coalescer;
pub(super) use self::delegation::Delegation;

mod coalescing;
mod delegation;

/// Maximum number of declined agents per interval that are reoffered immediately. Without a limit, frameworks that
/// decline every offer would keep the masters busy.
const REOFFERS_MAX: usize = 100;

/// The scope of the next allocation, and whether it may run before the interval ends.
#[derive(Debug)]
pub(super) struct Demand {
    scope: Scope,
    /// How many more declined agents may be reoffered in this interval.
    reoffers_left: usize,
    coalescing: Coalescer,
}

/// See [`Demand::suspend`].
pub(super) struct Suspended(Scope);

impl Demand {
    /// Creates the demand of a new leader, which allocates all agents now and after each interval.
    pub(super) fn new(interval_ms: u64) -> Self {
        let coalescing = Coalescer::new(interval_ms);
        Self { scope: Scope::All, reoffers_left: REOFFERS_MAX, coalescing }
    }

    /// Adds the demand caused by the events of one decision, which are already applied to `state`.
    pub(super) fn add(&mut self, state: &State, events: &[Event]) {
        for event in events {
            let scope = triggered_scope(state, event)
                .filter(|agent| !self.coalescing.is_coalescing(state, agent));
            self.scope.merge(scope);
        }
        for event in events {
            if let Event::OffersFiltered(declined) = event
                && self.reoffers_left > 0
                && !self.scope.covers(declined.agent)
                && !self.coalescing.is_coalescing(state, declined.agent)
            {
                self.reoffers_left -= 1;
                self.scope.merge(Scope::of(declined.agent));
            }
        }
    }

    /// Sets the pending scope aside. [`Self::resume`] restores it, and discards what was added meanwhile.
    pub(super) fn suspend(&mut self) -> Suspended {
        Suspended(std::mem::take(&mut self.scope))
    }

    pub(super) fn resume(&mut self, Suspended(scope): Suspended) {
        self.scope = scope;
    }

    /// Checks whether an allocation is pending.
    pub(super) fn is_pending(&self) -> bool {
        self.scope != Scope::Nothing
    }

    /// Requests a full cycle, because the interval has ended or the last cycle was cut short.
    pub(super) fn add_all(&mut self) {
        self.scope = Scope::All;
    }

    /// Returns the command for the pending allocation, if any.
    pub(super) fn take(&mut self, now: Time) -> Option<Allocate> {
        let mut allocate = std::mem::take(&mut self.scope).into_command()?;
        if allocate.agents.is_none() {
            self.reoffers_left = REOFFERS_MAX;
            allocate.busy = self.coalescing.busy(now);
        }
        Some(allocate)
    }

    /// Clears the demand: the allocator's own events must not trigger another cycle.
    pub(super) fn settle(&mut self) {
        self.scope = Scope::Nothing;
    }
}

/// The agents that the next allocation considers.
#[derive(Debug, Default, PartialEq, Eq)]
enum Scope {
    /// No allocation before the interval ends.
    #[default]
    Nothing,
    Agents(BTreeSet<AgentId>),
    All,
}

impl Scope {
    fn of(agent: AgentId) -> Self {
        Self::Agents(BTreeSet::from([agent]))
    }

    /// Keeps the agents that satisfy the predicate.
    fn filter(mut self, mut predicate: impl FnMut(AgentId) -> bool) -> Self {
        if let Self::Agents(agents) = &mut self {
            agents.retain(|agent| predicate(*agent));
        }
        if self == Self::Agents(BTreeSet::new()) { Self::Nothing } else { self }
    }

    fn covers(&self, agent: AgentId) -> bool {
        match self {
            Self::Nothing => false,
            Self::Agents(agents) => agents.contains(&agent),
            Self::All => true,
        }
    }

    fn into_command(self) -> Option<Allocate> {
        match self {
            Self::Nothing => None,
            Self::Agents(agents) => Some(Allocate::of(agents.into_iter().collect())),
            Self::All => Some(Allocate::default()),
        }
    }

    fn merge(&mut self, other: Self) {
        match (&mut *self, other) {
            (Self::All, _) | (_, Self::Nothing) => {}
            (Self::Agents(agents), Self::Agents(more)) => agents.extend(more),
            (_, other) => *self = other,
        }
    }
}

/// Returns the scope that one event triggers. Offers declined without a filter wait for the interval, because the same
/// framework would receive them again immediately.
fn triggered_scope(state: &State, event: &Event) -> Scope {
    let of = Scope::of;
    match event {
        Event::FrameworkSubscribed(_)
        | Event::FrameworkResubscribed(_)
        | Event::FrameworkDisconnected(_)
        | Event::FrameworkRemoved(_)
        | Event::FrameworkUpdated(_)
        | Event::WeightsUpdated(_)
        | Event::QuotasUpdated(_)
        | Event::RolesRevived(_)
        | Event::MaintenanceScheduled(_)
        | Event::MachinesUpped(_) => Scope::All,
        Event::AgentRegistered(event) => of(event.id),
        Event::AgentReregistered(event) => of(event.id),
        Event::AgentReactivated(event) => of(event.id),
        Event::AgentOversubscribed(event) => of(event.id),
        Event::ResourcesConverted(event) => of(event.agent),
        Event::TaskLaunched(event) => of(event.agent),
        Event::GroupLaunched(event) => of(event.agent),
        Event::ExecutorEnded(event) => of(event.key.agent),
        Event::FrameworkStopped(event) => of(event.agent),
        Event::TaskUpdated(event) if event.latest.is_terminal() => {
            state.tasks.get(&event.key).map_or(Scope::Nothing, |task| of(task.agent))
        }
        _ => Scope::Nothing,
    }
}

#[cfg(test)]
mod tests {
    mod market;

    use statemachine::agent::Deactivate;
    use statemachine::framework::{Disconnect, Revive, Stopped, Suppress, Teardown};
    use statemachine::maintenance::{Machine, Unavailability, UpdateSchedule, Window};
    use statemachine::offer::Decline;
    use statemachine::testing::World;
    use statemachine::{FrameworkId, TaskState};

    use super::*;

    const AGENT: AgentId = AgentId(0);
    const FRAMEWORK: FrameworkId = FrameworkId(0);

    /// Checks the scope that a step triggers.
    fn check(world: &mut World, step: impl FnOnce(&mut World), expected: &Scope) {
        let before = world.events.len();
        step(world);
        let mut demand = Demand::new(1000);
        demand.settle();
        demand.add(&world.state, &world.events[before..]);
        assert_eq!(demand.scope, *expected, "{:?}", &world.events[before..]);
    }

    fn decline(refuse_seconds: f64) -> impl Fn(&mut World) {
        move |world| {
            let (framework, offers) = (FRAMEWORK, world.offers(FRAMEWORK));
            world.must(Decline { framework, offers, refuse_seconds: Some(refuse_seconds) });
        }
    }

    fn reregister(world: &mut World) {
        let hello = world.hello(Some(AGENT), "cpus:4;mem:4096");
        world.must(hello);
    }

    fn schedule(world: &mut World) {
        let machines = vec![Machine::new("node", "127.0.0.1")];
        let unavailability = Unavailability { start_ns: 1, duration_ns: None };
        world.must(UpdateSchedule { windows: vec![Window { machines, unavailability }] });
    }

    /// Unlike in Mesos, the resources of a terminated task are offered immediately too.
    #[test]
    fn new_resources_and_new_demand_trigger_an_allocation() {
        let (nothing, all) = (Scope::Nothing, Scope::All);
        let of = Scope::Agents([AGENT].into());
        let mut world = World::new();
        let world = &mut world;
        check(world, |world| _ = world.agent("cpus:4;mem:4096"), &of);
        check(world, |world| _ = world.framework(&["a"]), &all);
        check(world, World::allocate, &nothing);
        check(world, decline(0.0), &nothing);
        check(world, |world| _ = world.launch(FRAMEWORK, "t", "cpus:1;mem:64"), &of);
        let update = |state, number| {
            move |world: &mut World| _ = world.update(FRAMEWORK, "t", state, number)
        };
        check(world, update(TaskState::Running, 1), &nothing);
        check(world, update(TaskState::Finished, 2), &of);
        let (framework, roles) = (FRAMEWORK, Vec::new);
        check(world, |world| _ = world.must(Suppress { framework, roles: roles() }), &nothing);
        check(world, |world| _ = world.must(Revive { framework, roles: roles() }), &all);
        let session = world.state.frameworks[&FRAMEWORK].session().expect("connected");
        check(world, |world| _ = world.must(Disconnect { framework, session }), &all);
        check(world, |world| world.disconnect(AGENT), &nothing);
        check(world, reregister, &of);
        check(world, schedule, &all);
        check(world, |world| _ = world.must(Deactivate { agent: AGENT }), &nothing);
    }

    /// A declined agent is offered to other frameworks immediately, up to a limit per interval.
    #[test]
    fn declined_resources_are_reoffered_up_to_a_limit() {
        let mut world = World::new();
        world.agent("cpus:4;mem:4096");
        world.framework(&["a"]);
        world.allocate();
        let before = world.events.len();
        decline(5.0)(&mut world);
        let declined = world.events.split_off(before);
        let mut demand = Demand::new(1000);
        demand.settle();
        for _ in 0..REOFFERS_MAX {
            demand.add(&world.state, &declined);
            demand.add(&world.state, &declined); // counts once
            assert_eq!(demand.take(Time(0)), Some(Allocate::of(vec![AGENT])));
        }
        demand.add(&world.state, &declined);
        assert_eq!(demand.take(Time(0)), None);
        demand.add_all();
        assert_eq!(demand.take(Time(0)), Some(Allocate::default()));
        demand.add(&world.state, &declined);
        assert_eq!(demand.take(Time(0)), Some(Allocate::of(vec![AGENT])));
    }

    #[test]
    fn lingering_resources_are_offered_when_released() {
        let mut world = World::new();
        world.agent("cpus:4;mem:4096");
        world.framework(&["a"]);
        world.launch(FRAMEWORK, "t", "cpus:1;mem:64");
        world.must(Teardown { framework: FRAMEWORK });
        let session = world.state.agents[&AGENT].session().expect("connected");
        let stopped = Stopped { agent: AGENT, session, framework: "c-0000".into() };
        let of = Scope::Agents([AGENT].into());
        check(&mut world, |world| _ = world.must(stopped), &of);
    }

    #[test]
    fn scopes_merge_as_a_union() {
        let some = |agents: &[u32]| Scope::Agents(agents.iter().copied().map(AgentId).collect());
        let mut scope = Scope::default();
        assert_eq!(std::mem::take(&mut scope).into_command(), None);
        scope.merge(some(&[2]));
        scope.merge(some(&[1, 2]));
        scope.merge(Scope::Nothing);
        assert_eq!(scope, some(&[1, 2]));
        scope.merge(Scope::All);
        scope.merge(some(&[3]));
        assert_eq!(scope.into_command(), Some(Allocate::default()));
    }
}
