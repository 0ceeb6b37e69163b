//! Tests of the state that survives a leader change.

use bytes::Bytes;

use crate::agent::{Deactivate, DrainAgent, MarkGone};
use crate::framework::Teardown;
use crate::maintenance::{Machine, StartMaintenance, Unavailability, UpdateSchedule, Window};
use crate::offer::{Decline, Operation};
use crate::operation::Request;
use crate::quota::{Before, Quota, SetQuotas};
use crate::task::{ExecutorSpec, Kill};
use crate::testing::{World, command_task, reserved, resources};
use crate::types::resources::{Name, Scalar};
use crate::{Connection, State, TaskState};

/// Creates a cluster that uses every kind of state.
fn busy() -> World {
    let mut world = World::new();
    let agents = ["a", "b", "c", "d", "e", "f"].map(|host| {
        let mut hello = world.hello(None, "cpus:8;mem:8192;disk:100");
        hello.description.hostname = host.into();
        let crate::Reply::Registered(agent) = world.must(hello) else { panic!("not registered") };
        agent
    });
    let [busy, drained, deactivated, gone, lost, down] = agents;
    let removed = world.framework(&["old"]);
    world.must(Teardown { framework: removed });
    let framework = world.framework(&["eng", "ops"]);
    world.must(crate::framework::Suppress { framework, roles: vec!["ops".into()] });
    world.launch(framework, "ended", "cpus:1;mem:64");
    world.update(framework, "ended", TaskState::Finished, 1).expect("accepted");
    world.acknowledge(framework, "ended", 1);
    work(&mut world, framework);
    world.must(DrainAgent { agent: drained, max_grace_ns: Some(5), mark_gone: false });
    world.must(Deactivate { agent: deactivated });
    world.must(MarkGone { agent: gone });
    world.disconnect(lost);
    world.pass_ms(600_000);
    let machine = Machine::new("f", "127.0.0.1");
    let unavailability = Unavailability { start_ns: 1, duration_ns: None };
    let mut windows = vec![Window { machines: vec![machine.clone()], unavailability }];
    world.must(UpdateSchedule { windows: windows.clone() });
    world.must(StartMaintenance { machines: vec![machine] });
    assert!(!world.state.agents.contains_key(&down));
    let machines = vec![Machine::new("a", "127.0.0.1")];
    windows.push(Window { machines, unavailability });
    world.must(UpdateSchedule { windows });
    world.allocate();
    assert!(!world.state.maintenance.offers.is_empty(), "an inverse offer is outstanding");
    assert!(world.state.agents.contains_key(&busy));
    let limits = [(Name::Cpus, Scalar(100_000))].into();
    let quotas = vec![("eng".into(), Quota { limits, ..Quota::default() })];
    world.must(SetQuotas { quotas, force: false, before: Before::Any });
    world.must(crate::cluster::Weigh { weights: vec![("ops".into(), 3000)] });
    world.allocate();
    world
}

/// Gives a framework tasks, an executor, an operation, offers and offer filters.
fn work(world: &mut World, framework: crate::FrameworkId) {
    world.allocate();
    let mut offers = world.offers(framework);
    offers.sort_by_key(|offer| world.state.offers[offer].agent);
    let agent = world.state.offers[&offers[0]].agent;
    let mut custom = command_task("custom", agent, "cpus:1;mem:64");
    let (id, needs, payload) = ("e".into(), resources("cpus:1;mem:32"), Bytes::new());
    custom.executor = Some(ExecutorSpec { id, resources: needs, payload });
    let reserve = Request::Reserve(Ok(reserved(&resources("cpus:1"), "eng")));
    let operations = vec![
        Operation::Launch(vec![command_task("t", agent, "cpus:1;mem:64"), custom]),
        Operation::Convert(reserve, Some("o".into())),
    ];
    world.accept(framework, &offers[..1], operations);
    world.must(Kill { framework, task: "t".into(), agent: None, policy: Bytes::new() });
    world.update(framework, "custom", TaskState::Running, 2).expect("accepted");
    world.must(Decline { framework, offers: offers[1..2].to_vec(), refuse_seconds: Some(1e6) });
}

/// Returns the state without the leader's identity and the connection states that an election changes.
fn without_leader(state: &State) -> State {
    let mut state = state.clone();
    state.cluster.term = 0;
    state.cluster.leader = 0;
    state.cluster.elected_at = crate::Time(0);
    state.cluster.events = crate::EventNumber(0);
    (state.cluster.offers, state.cluster.epochs) = Default::default();
    let reachable = state.agents.values().filter(|agent| agent.unreachable_since.is_none());
    let reachable: Vec<_> = reachable.map(|agent| agent.id).collect();
    let frameworks: Vec<_> = state.frameworks.keys().copied().collect();
    let placeholder = Connection::Connected(crate::Session(0));
    for agent in reachable {
        state.connect_agent(agent, placeholder);
    }
    for framework in frameworks {
        state.connect_framework(framework, placeholder);
    }
    state
}

/// This includes much that Mesos loses in a failover.
#[test]
fn a_failover_preserves_all_state() {
    let mut world = busy();
    let before = without_leader(&world.state);
    let is_empty = [
        before.tasks.is_empty(),
        before.executors.is_empty(),
        before.operations.is_empty(),
        before.offers.is_empty(),
        before.book.filters.is_empty(),
        before.gone_agents.is_empty(),
        before.completed_frameworks.is_empty(),
        before.quotas.is_empty(),
        before.weights.is_empty(),
        before.maintenance.inverse.is_empty(),
        before.frameworks.values().all(|it| it.suppressed.is_empty()),
        before.frameworks.values().all(|it| it.completed.is_empty()),
        before.agents.values().all(|it| it.unreachable_since.is_none()),
        before.agents.values().all(|it| it.drain.is_none()),
    ];
    assert_eq!(is_empty, [false; 14], "the fixture uses every kind of state");
    for term in 2..5 {
        world.lead(term);
        assert_eq!(without_leader(&world.state), before, "term {term}");
    }
    let known = &world.state.frameworks[&crate::FrameworkId(1)];
    assert_eq!(known.registered_at, crate::Time(1_000_000));
}

/// Unlike in Mesos, ids derive from the cluster id and continue after a failover
/// (`docs/internals/decisions/state-machine.md#ids`).
#[test]
fn ids_remain_valid_and_unique_after_a_failover() {
    let mut world = World::new();
    let first = world.agent("cpus:1;mem:64");
    world.framework(&["a"]);
    world.allocate();
    let offer = *world.state.offers.keys().next().expect("an offer");
    world.lead(2);
    let second = world.agent("cpus:1;mem:64");
    let framework = world.framework(&["a"]);
    world.allocate();
    let later = world.offers(framework)[0];
    let text = |id| world.state.agent_text(id);
    let tag = world.state.cluster.epochs.last().expect("an epoch").1.tag;
    assert_eq!((text(first), text(second)), ("c-S0".to_owned(), format!("c-{tag:08x}-S1")));
    assert_eq!(*world.state.frameworks[&framework].wire_id, format!("c-{tag:08x}-0001"));
    assert_eq!(world.state.parse_offer(&world.state.offer_text(offer)), Some(offer));
    assert!(later > offer, "no id is given twice");
}
