//! Violates each invariant and checks that both the full and the incremental check detect it.

use std::sync::Arc;

use crate::agent::{Agent, DrainAgent, Lingering};
use crate::framework::Framework;
use crate::task::Task;
use crate::testing::{World, resources};
use crate::types::resources::{Quantities, Resources};
use crate::{
    AgentId, Deadline, EventNumber, FrameworkId, OfferId, OperationKey, State, TaskKey, Time,
};

const FRAMEWORK: FrameworkId = FrameworkId(0);

/// Creates two agents, and a framework with a task on the first and an offer of the second.
fn world() -> World {
    let mut world = World::new();
    world.agent("cpus:4;mem:64;cpus(a):1");
    let framework = world.framework(&["a"]);
    assert_eq!(framework, FRAMEWORK);
    world.run(framework, "cpus:1;mem:32");
    world.agent("cpus:4;mem:64");
    world.allocate();
    world
}

fn task() -> TaskKey {
    TaskKey { framework: FRAMEWORK, task: "t".into() }
}

fn agent(state: &mut State, id: u32) -> &mut Agent {
    state.agent_mut(AgentId(id)).expect("an agent")
}

fn framework(state: &mut State) -> &mut Framework {
    state.framework_mut(FRAMEWORK).expect("a framework")
}

fn change_task(state: &mut State, change: impl FnOnce(&mut Task)) {
    change(Arc::make_mut(state.tasks.get_mut(&task()).expect("a task")));
}

fn check(invariant: &str, corrupt: impl FnOnce(&mut State)) {
    let before = world().state;
    let mut after = before.clone();
    corrupt(&mut after);
    for found in [super::check(&after), super::check_change(&before, &after)] {
        assert!(found.iter().any(|it| it.invariant == invariant), "{invariant}: {found:?}");
    }
}

#[test]
fn stale_and_missing_deadlines_are_detected() {
    check("deadlines", |state| {
        state.deadlines.insert((Time(1), Deadline::FrameworkAbsent(FRAMEWORK)));
    });
    check("deadlines", |state| {
        let until = Time(1);
        agent(state, 0).connection = crate::Connection::Disconnected { until };
    });
}

#[test]
fn inconsistent_drains_are_detected() {
    check("drains", |state| _ = state.emptied.insert(AgentId(0)));
    check("drains", |state| _ = state.emptied.insert(AgentId(9)));
    check("drains", |state| {
        let mut world = world();
        world.must(DrainAgent { agent: AgentId(0), max_grace_ns: None, mark_gone: false });
        agent(state, 0).drain = agent(&mut world.state, 0).drain.clone();
    });
}

#[test]
fn lingering_resources_of_a_live_framework_are_detected() {
    check("lingering", |state| {
        let wire_id = framework(state).wire_id.clone();
        let lingering = Lingering { wire_id, holds: Vec::new() };
        agent(state, 0).lingering.insert(FRAMEWORK, Arc::new(lingering));
    });
}

#[test]
fn an_inconsistent_maintenance_index_is_detected() {
    check("maintenance", |state| _ = state.maintenance.agents.insert(AgentId(0)));
}

#[test]
fn inconsistent_offer_lists_are_detected() {
    let first = |state: &State| *state.agents[&AgentId(1)].offers.iter().next().expect("an offer");
    check("offers", |state| {
        let id = first(state);
        framework(state).offers.remove(&id);
    });
    check("offers", |state| {
        let id = first(state);
        state.offers.remove(&id);
    });
    check("offers", |state| _ = framework(state).offers.insert(OfferId(99)));
    check("offers", |state| _ = agent(state, 1).offers.insert(OfferId(99)));
    check("offers", |state| {
        let id = first(state);
        agent(state, 0).offers.insert(id);
    });
    check("offers", |state| agent(state, 1).deactivated = true);
    check("offers", |state| state.cluster.offers = 0);
    check("offers", |state| _ = state.agents.remove(&AgentId(1)));
}

#[test]
fn inconsistent_operation_lists_are_detected() {
    check("operations", |state| {
        let key = OperationKey { framework: FRAMEWORK, operation: "o".into() };
        agent(state, 0).operations.insert(key);
    });
}

#[test]
fn resource_accounting_errors_are_detected() {
    check("resources", |state| agent(state, 0).used = Resources::default());
    check("resources", |state| agent(state, 0).offered = resources("cpus:9"));
    check("resources", |state| agent(state, 0).total = resources("cpus:1"));
    check("resources", |state| change_task(state, |task| task.resources = resources("cpus:2")));
    check("resources", |state| state.book.total = Quantities::default());
    check("resources", |state| state.book.reserved.clear());
    check("resources", |state| _ = state.book.free.insert(AgentId(1), Quantities::default()));
    check("resources", |state| state.book.special.clear());
    check("resources", |state| {
        state.book.charge(&(FRAMEWORK, "a".into()), AgentId(0), &resources("cpus:1"));
    });
    check("resources", |state| _ = framework(state).suppressed.insert("a".into()));
}

#[test]
fn inconsistent_task_lists_are_detected() {
    check("tasks", |state| _ = agent(state, 0).tasks.remove(&task()));
    check("tasks", |state| _ = agent(state, 1).tasks.insert(task()));
    check("tasks", |state| _ = state.tasks.remove(&task()));
    check("tasks", |state| _ = state.frameworks.remove(&FRAMEWORK));
    check("tasks", |state| _ = state.agents.remove(&AgentId(0)));
    check("tasks", |state| change_task(state, |task| task.agent = AgentId(1)));
    check("tasks", |state| change_task(state, |task| task.pending = task.statuses.last().cloned()));
    check("tasks", |state| {
        let twin = TaskKey { framework: FRAMEWORK, task: "twin".into() };
        let mut task = state.tasks.get(&task()).expect("a task").as_ref().clone();
        task.key = twin.clone();
        agent(state, task.agent.0).tasks.insert(twin.clone());
        state.tasks.insert(twin, Arc::new(task));
    });
}

/// A new launch cannot have the number of an earlier event.
#[test]
fn launches_are_not_repeated() {
    let before = world().state;
    let mut after = before.clone();
    change_task(&mut after, |task| task.launched = EventNumber(1));
    let found = super::check_change(&before, &after);
    assert!(found.iter().any(|it| it.invariant == "tasks"), "{found:?}");
}
