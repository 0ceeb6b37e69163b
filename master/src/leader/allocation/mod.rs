//! Triggers allocation before the next interval when resources become available or a framework
//! requests offers.

use std::collections::BTreeSet;

use statemachine::allocator::Allocate;
use statemachine::{AgentId, Event, State, Time};

pub(super) use self::delegation::Delegation;
use self::pieces::Pieces;

mod delegation;
mod pieces;

/// How many refused agents are offered to others before the interval is over. The rest waits for it: frameworks that refuse
/// all they get would keep the masters busy otherwise.
const PASSED_ON_MAX: usize = 100;

/// What the next allocation is to look at, and when it need not wait for the interval.
#[derive(Debug)]
pub(super) struct Demand {
    wanted: Wanted,
    /// How many refused agents may yet be passed on.
    passes: usize,
    pieces: Pieces,
}

impl Demand {
    /// Of a new leader, who looks at everything, and does so again after each interval.
    pub(super) fn new(interval_ms: u64) -> Self {
        let pieces = Pieces::new(interval_ms);
        Self { wanted: Wanted::All, passes: PASSED_ON_MAX, pieces }
    }

    /// What the events of one decision ask for; `state` has them folded in already.
    pub(super) fn add(&mut self, state: &State, events: &[Event]) {
        for event in events {
            let wanted = asked(state, event).filter(|agent| !self.pieces.add_up(state, agent));
            self.wanted.merge(wanted);
        }
        for event in events {
            if let Event::OffersFiltered(refused) = event
                && self.passes > 0
                && !self.wanted.covers(refused.agent)
                && !self.pieces.add_up(state, refused.agent)
            {
                self.passes -= 1;
                self.wanted.merge(Wanted::of(refused.agent));
            }
        }
    }

    /// Whether something waits to be looked at.
    pub(super) fn is_there(&self) -> bool {
        self.wanted != Wanted::Nothing
    }

    /// The interval is over, or the last cycle ended before its time.
    pub(super) fn add_all(&mut self) {
        self.wanted = Wanted::All;
    }

    /// The command that does it; none for no allocation at all.
    pub(super) fn take(&mut self, now: Time) -> Option<Allocate> {
        let mut allocate = std::mem::take(&mut self.wanted).into_command()?;
        if allocate.agents.is_none() {
            self.passes = PASSED_ON_MAX;
            allocate.busy = self.pieces.busy(now);
        }
        Some(allocate)
    }

    /// What the allocator itself did is no reason to run it again.
    pub(super) fn settle(&mut self) {
        self.wanted = Wanted::Nothing;
    }
}

/// What the next allocation is to look at.
#[derive(Debug, Default, PartialEq, Eq)]
enum Wanted {
    /// Nothing: no allocation before the interval is over.
    #[default]
    Nothing,
    /// These agents.
    Agents(BTreeSet<AgentId>),
    /// All of them.
    All,
}

impl Wanted {
    fn of(agent: AgentId) -> Self {
        Self::Agents(BTreeSet::from([agent]))
    }

    /// The same of agents for which this holds.
    fn filter(mut self, mut holds: impl FnMut(AgentId) -> bool) -> Self {
        if let Self::Agents(agents) = &mut self {
            agents.retain(|agent| holds(*agent));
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

/// What one event asks for. Offers given back without a filter wait for the interval: who gives them
/// back would get them again at once.
fn asked(state: &State, event: &Event) -> Wanted {
    let of = Wanted::of;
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
        | Event::MachinesUpped(_) => Wanted::All,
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
            state.tasks.get(&event.key).map_or(Wanted::Nothing, |task| of(task.agent))
        }
        _ => Wanted::Nothing,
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

    /// What a step of the world asks for.
    fn check(world: &mut World, step: impl FnOnce(&mut World), expected: &Wanted) {
        let before = world.events.len();
        step(world);
        let mut demand = Demand::new(1000);
        demand.settle();
        demand.add(&world.state, &world.events[before..]);
        assert_eq!(demand.wanted, *expected, "{:?}", &world.events[before..]);
    }

    fn decline(refuse_seconds: f64) -> impl Fn(&mut World) {
        move |world| {
            let (framework, offers) = (FRAMEWORK, world.offers(FRAMEWORK));
            world.must(Decline { framework, offers, refuse_seconds: Some(refuse_seconds) });
        }
    }

    fn come_back(world: &mut World) {
        let hello = world.hello(Some(AGENT), "cpus:4;mem:4096");
        world.must(hello);
    }

    fn schedule(world: &mut World) {
        let machines = vec![Machine::new("node", "127.0.0.1")];
        let unavailability = Unavailability { start_ns: 1, duration_ns: None };
        world.must(UpdateSchedule { windows: vec![Window { machines, unavailability }] });
    }

    /// semantics 109, 170; bettered by gaps 59: what becomes free by itself is offered at once,
    /// too.
    #[test]
    fn whoever_brings_or_wants_resources_is_served_at_once() {
        let (nothing, all) = (Wanted::Nothing, Wanted::All);
        let of = Wanted::Agents([AGENT].into());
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
        check(world, come_back, &of);
        check(world, schedule, &all);
        check(world, |world| _ = world.must(Deactivate { agent: AGENT }), &nothing);
    }

    /// gaps 59: what one framework refuses is another's at once, as long as that is not all that the masters do.
    #[test]
    fn what_is_refused_is_passed_on() {
        let mut world = World::new();
        world.agent("cpus:4;mem:4096");
        world.framework(&["a"]);
        world.allocate();
        let before = world.events.len();
        decline(5.0)(&mut world);
        let refused = world.events.split_off(before);
        let mut demand = Demand::new(1000);
        demand.settle();
        for _ in 0..PASSED_ON_MAX {
            demand.add(&world.state, &refused);
            demand.add(&world.state, &refused); // counts once
            assert_eq!(demand.take(Time(0)), Some(Allocate::of(vec![AGENT])));
        }
        demand.add(&world.state, &refused);
        assert_eq!(demand.take(Time(0)), None);
        demand.add_all();
        assert_eq!(demand.take(Time(0)), Some(Allocate::default()));
        demand.add(&world.state, &refused);
        assert_eq!(demand.take(Time(0)), Some(Allocate::of(vec![AGENT])));
    }

    /// gaps 51
    #[test]
    fn what_lingered_is_offered_at_once() {
        let mut world = World::new();
        world.agent("cpus:4;mem:4096");
        world.framework(&["a"]);
        world.launch(FRAMEWORK, "t", "cpus:1;mem:64");
        world.must(Teardown { framework: FRAMEWORK });
        let session = world.state.agents[&AGENT].session().expect("connected");
        let stopped = Stopped { agent: AGENT, session, framework: "c-0000".into() };
        let of = Wanted::Agents([AGENT].into());
        check(&mut world, |world| _ = world.must(stopped), &of);
    }

    /// semantics 171
    #[test]
    fn all_swallows_some_and_some_add_up() {
        let some = |agents: &[u32]| Wanted::Agents(agents.iter().copied().map(AgentId).collect());
        let mut wanted = Wanted::default();
        assert_eq!(std::mem::take(&mut wanted).into_command(), None);
        wanted.merge(some(&[2]));
        wanted.merge(some(&[1, 2]));
        wanted.merge(Wanted::Nothing);
        assert_eq!(wanted, some(&[1, 2]));
        wanted.merge(Wanted::All);
        wanted.merge(some(&[3]));
        assert_eq!(wanted.into_command(), Some(Allocate::default()));
    }
}
