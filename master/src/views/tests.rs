//! Tests of which tasks, agents and frameworks are listed where.

use prost::Message;
use protocol::media::ContentType;
use protocol::v1::TaskInfo;
use protocol::v1::master::Response;
use protocol::v1::master::response::Type;
use serde_json::Value;
use statemachine::agent::MarkGone;
use statemachine::framework::{Disconnect, Teardown};
use statemachine::offer::Operation;
use statemachine::task::ExecutorSpec;
use statemachine::testing::{World, command_task, resources};
use statemachine::{AgentId, FrameworkId, OperatorMessage, State, TaskState};

use super::cache::ViewCache;
use super::encoded::ResponseEncoder;
use super::selection::{AgentFilter, TaskFilter};
use super::{classic, operator, response};

const AGENT_RESOURCES: &str = "cpus:8;mem:8192";

/// Launches a task with an encoded `TaskInfo` as its payload.
fn launch(world: &mut World, framework: FrameworkId, id: &str) -> AgentId {
    world.allocate();
    let offer = world.state.offers[&world.offers(framework)[0]].clone();
    let info = TaskInfo { task_id: id.into(), name: id.to_owned(), ..TaskInfo::default() };
    let mut task = command_task(id, offer.agent, "cpus:0.1;mem:32");
    task.payload = info.encode_to_vec().into();
    world.accept(framework, &[offer.id], vec![Operation::Launch(vec![task])]);
    offer.agent
}

/// Creates a framework with four tasks: `runs` (running), `ends` (terminal, unacknowledged), `over` (completed) and
/// `away` (unreachable). A completed framework has the task `old`.
fn world() -> (World, FrameworkId) {
    let mut world = World::new();
    let agents = [world.agent(AGENT_RESOURCES), world.agent(AGENT_RESOURCES)];
    let framework = world.framework(&["a"]);
    let away = launch(&mut world, framework, "away");
    world.update(framework, "away", TaskState::Running, 1).expect("accepted");
    world.acknowledge(framework, "away", 1);
    world.disconnect(away);
    world.pass_ms(600_000);
    assert!(agents.contains(&away));
    for (number, id) in (2..).zip(["runs", "ends", "over"]) {
        launch(&mut world, framework, id);
        world.pass_ms(1000);
        let state = if id == "runs" { TaskState::Running } else { TaskState::Finished };
        world.update(framework, id, state, number).expect("accepted");
        if id != "ends" {
            world.acknowledge(framework, id, number);
        }
    }
    world.must(statemachine::framework::Suppress { framework, roles: Vec::new() });
    let ended = world.framework(&["b"]);
    launch(&mut world, ended, "old");
    world.must(Teardown { framework: ended });
    (world, framework)
}

fn ids(tasks: &[protocol::v1::Task]) -> Vec<&str> {
    tasks.iter().map(|task| &*task.task_id.value).collect()
}

/// A terminal task stays in `tasks` until its update is acknowledged.
#[test]
#[expect(deprecated, reason = "fields that stay empty")]
fn tasks_are_listed_by_lifecycle_phase() {
    let (world, _) = world();
    let listing = response::tasks(&world.state, &TaskFilter::default(), true);
    assert_eq!(ids(&listing.tasks), ["ends", "runs"]);
    assert_eq!(listing.tasks[0].state(), protocol::v1::TaskState::TaskFinished);
    assert_eq!(ids(&listing.unreachable_tasks), ["away"]);
    assert_eq!(ids(&listing.completed_tasks), ["over", "old"]);
    assert!(listing.pending_tasks.is_empty() && listing.orphan_tasks.is_empty());
}

/// Unlike in Mesos, completed frameworks survive a failover.
#[test]
#[expect(deprecated, reason = "fields that stay empty")]
fn frameworks_are_listed_whether_or_not_they_are_connected() {
    let (mut world, framework) = world();
    world.lead(2);
    let shown = |world: &World| {
        let listing = response::frameworks(&world.state);
        assert!(listing.recovered_frameworks.is_empty());
        let [known] = &listing.frameworks[..] else { panic!("not one: {listing:?}") };
        let [over] = &listing.completed_frameworks[..] else { panic!("not one: {listing:?}") };
        assert!(!over.active && !over.connected && over.unregistered_time.is_some());
        (known.connected, known.active, known.recovered)
    };
    assert_eq!(shown(&world), (false, false, true), "it is awaited");
    let again = world.subscription(Some("c-0000"), &["a"]);
    world.subscribe(again);
    assert_eq!(shown(&world), (true, true, false));
    let session = world.state.frameworks[&framework].session().expect("connected");
    world.must(Disconnect { framework, session });
    assert_eq!(shown(&world), (false, false, false));
}

#[test]
fn agents_are_listed_while_reachable() {
    let (mut world, _) = world();
    let listed = |world: &World| {
        let listing = response::agents(&world.state);
        (listing.agents.len(), listing.recovered_agents.len())
    };
    assert_eq!(listed(&world), (1, 0), "the other is unreachable");
    world.lead(2);
    assert_eq!(listed(&world), (0, 1));
    let active_agent = world.state.agents.values().find(|agent| agent.is_active()).expect("one").id;
    let mut back = world.hello(Some(active_agent), AGENT_RESOURCES);
    back.last_launch = world.state.cluster.events;
    world.must(back);
    assert_eq!(listed(&world), (1, 0));
    world.must(MarkGone { agent: active_agent });
    assert_eq!(listed(&world), (0, 0));
}

/// A reader's snapshot is unaffected by later decisions.
#[test]
fn a_snapshot_is_immutable() {
    let (mut world, framework) = world();
    let snapshot = world.state.clone();
    let before = response::state(&snapshot);
    world.must(Teardown { framework });
    assert_eq!(response::state(&snapshot), before);
    assert_ne!(response::state(&world.state), before);
}

#[test]
fn events_show_a_framework_without_its_offers() {
    let (mut world, framework) = world();
    world.must(statemachine::framework::Revive { framework, roles: Vec::new() });
    world.allocate();
    assert!(!response::frameworks(&world.state).frameworks[0].offers.is_empty());
    for message in
        [OperatorMessage::FrameworkAdded(framework), OperatorMessage::FrameworkUpdated(framework)]
    {
        let event = operator::event(&world.state, &message).expect("an event");
        let added = event.framework_added.map(|it| it.framework);
        let shown = added.or(event.framework_updated.map(|it| it.framework)).expect("a framework");
        assert!(shown.offers.is_empty() && shown.inverse_offers.is_empty());
        assert!(shown.offered_resources.is_empty() && shown.offer_constraints.is_none());
    }
}

#[test]
fn tasks_are_selected_by_the_start_of_their_id_and_by_agent() {
    let (world, _) = world();
    let listed = |id_prefix: &str, agent_id: Option<&str>| {
        let filter = TaskFilter {
            id_prefix: id_prefix.into(),
            agent_id: agent_id.map(Into::into),
            ..TaskFilter::default()
        };
        let listing = response::tasks(&world.state, &filter, true);
        [listing.tasks, listing.unreachable_tasks, listing.completed_tasks].concat()
    };
    let all = listed("", None);
    for (prefix, count) in [("o", 2), ("runs", 1), ("aw", 1), ("x", 0)] {
        let selected = listed(prefix, None);
        assert_eq!(selected.len(), count, "{prefix}");
        assert!(
            selected
                .iter()
                .all(|task| task.task_id.value.starts_with(prefix) && all.contains(task))
        );
    }
    for task in &all {
        let expected: Vec<_> =
            all.iter().filter(|other| other.agent_id == task.agent_id).cloned().collect();
        assert_eq!(listed("", Some(task.agent_id.value.as_str())), expected);
    }
    assert_eq!(listed("", Some("unknown")).len(), 0);
}

#[test]
fn agents_and_their_tasks_are_selected_by_id_and_by_hostname() {
    let (World { state, .. }, _) = &world();
    for agent in state.agents.values() {
        let (id, hostname) =
            (state.agent_text(agent.id), agent.description.hostname.to_uppercase());
        let by_id = AgentFilter { ids: vec![id.clone(), "unknown".into()], name: None };
        assert!(by_id.narrow(state).agents.keys().eq([&agent.id]));
        let own = response::tasks(
            state,
            &TaskFilter { agent_id: Some(id.clone()), ..TaskFilter::default() },
            false,
        );
        assert!(own.completed_tasks.is_empty());
        for name in [id, hostname, format!("S{}", agent.id.0)] {
            assert!(
                AgentFilter { ids: Vec::new(), name: Some(name.clone()) }
                    .narrow(state)
                    .agents
                    .contains_key(&agent.id)
            );
            let named = response::tasks(
                state,
                &TaskFilter { agent: Some(name), ..TaskFilter::default() },
                false,
            );
            assert!(own.tasks.iter().all(|task| named.tasks.contains(task)));
        }
    }
    assert!(
        AgentFilter { ids: Vec::new(), name: Some("unknown".into()) }
            .narrow(state)
            .agents
            .is_empty()
    );
    let of_other = TaskFilter { workload: Some("other".into()), ..TaskFilter::default() };
    assert!(response::tasks(state, &of_other, true).tasks.is_empty());
}

fn check_page(world: &World, change: impl FnOnce(&mut classic::Page), expected: &[&str]) {
    let (limit, offset, ascending, framework_id, task_id) = (100, 0, false, None, None);
    let mut page = classic::Page { limit, offset, ascending, framework_id, task_id };
    change(&mut page);
    let shown = serde_json::to_value(classic::tasks(&world.state, &page)).expect("JSON");
    let shown = shown["tasks"].as_array().expect("tasks").iter();
    let shown: Vec<_> = shown.map(|task| task["id"].as_str().unwrap_or_default()).collect();
    assert_eq!(shown, expected);
}

/// The default order is newest first, across active, unreachable and completed tasks.
#[test]
fn tasks_are_paged_in_the_order_of_their_first_status() {
    let (world, _) = world();
    let (mut newest, oldest) =
        (["old", "over", "ends", "runs", "away"], ["away", "runs", "ends", "over", "old"]);
    check_page(&world, |_| {}, &newest);
    check_page(&world, |page| page.ascending = true, &oldest);
    check_page(&world, |page| (page.limit, page.offset) = (2, 1), &newest[1..3]);
    check_page(&world, |page| page.offset = 9, &[]);
    newest.rotate_left(1);
    check_page(&world, |page| page.framework_id = Some("c-0000".to_owned()), &newest[..4]);
    check_page(&world, |page| page.task_id = Some("ends".to_owned()), &["ends"]);
    let of_unknown_framework =
        |page: &mut classic::Page| page.framework_id = Some("unknown".to_owned());
    check_page(&world, of_unknown_framework, &[]);
}

/// A command task has an empty `executor_id`.
#[test]
fn a_classic_task_has_the_mesos_keys() {
    let (world, _) = world();
    let all =
        classic::frameworks(&world.state, &ViewCache::default().renderer(String::new()), None);
    let all: Value = serde_json::from_slice(&all.into_chunks().concat()).expect("JSON");
    let task = &all["frameworks"][0]["completed_tasks"][0];
    for key in ["id", "name", "framework_id", "executor_id", "slave_id", "state", "role"] {
        assert!(task[key].is_string(), "{key} of {task}");
    }
    assert_eq!(task["executor_id"], "");
    assert!(task["resources"]["cpus"].is_f64(), "{task}");
    let status = &task["statuses"][0];
    assert!(status["state"] == "TASK_FINISHED" && status["timestamp"].is_f64(), "{task}");
    assert_eq!(task.get("limits"), None::<&Value>);
}

/// This matches `used_resources`, which omits unreachable agents.
#[test]
fn executors_are_listed_while_their_agent_is_reachable() {
    let mut world = World::new();
    let agent = world.agent(AGENT_RESOURCES);
    let framework = world.framework(&["a"]);
    world.allocate();
    let mut task = command_task("t", agent, "cpus:0.1;mem:32");
    let resources = resources("cpus:0.1;mem:32");
    let payload = protocol::v1::ExecutorInfo::default().encode_to_vec().into();
    task.executor = Some(ExecutorSpec { id: "x".into(), resources, payload });
    let offers = world.offers(framework);
    world.accept(framework, &offers, vec![Operation::Launch(vec![task])]);
    let listed = |world: &World| response::executors(&world.state).executors.len();
    assert_eq!(listed(&world), 1);
    world.disconnect(agent);
    world.pass_ms(600_000);
    assert_eq!(listed(&world), 0);
}

#[test]
fn cached_responses_equal_uncached_ones_after_every_event() {
    let (mut world, framework) = world();
    world.must(statemachine::framework::Revive { framework, roles: Vec::new() });
    world.allocate();
    let offers = world.offers(framework);
    let mut task = command_task("custom", world.state.offers[&offers[0]].agent, "cpus:0.1;mem:32");
    task.executor = Some(ExecutorSpec {
        id: "x".into(),
        resources: resources("cpus:1"),
        payload: Vec::new().into(),
    });
    world.accept(framework, &offers, vec![Operation::Launch(vec![task])]);
    assert_eq!(world.state.executors.len(), 1);
    world.lead(2);
    world.pass_ms(600_000);
    let (mut state, cache) = (State::default(), ViewCache::default());
    for event in &world.events {
        statemachine::apply(&mut state, world.now, event, &mut Vec::new());
        check_cache(&state, &cache);
    }
}

fn check_cache(state: &State, cache: &ViewCache) {
    let (renderer, empty) = (&cache.renderer(String::new()), ViewCache::default());
    for view in [classic::slaves, classic::frameworks] {
        let expected = view(state, &empty.renderer(String::new()), None).into_chunks().concat();
        assert_eq!(view(state, renderer, None).into_chunks().concat(), expected);
    }
    let all = response::state(state);
    let of_type = |it: Type| Response { r#type: Some(it as i32), ..Response::default() };
    let expected = [
        Response { get_state: Some(all.clone()), ..of_type(Type::GetState) },
        Response { get_tasks: all.get_tasks, ..of_type(Type::GetTasks) },
        Response { get_agents: all.get_agents, ..of_type(Type::GetAgents) },
        Response { get_executors: all.get_executors, ..of_type(Type::GetExecutors) },
        Response { get_frameworks: all.get_frameworks, ..of_type(Type::GetFrameworks) },
    ];
    let [json, protobuf] = [ContentType::Json, ContentType::Protobuf].map(|encoding| {
        let it = ResponseEncoder { state, renderer, encoding };
        [
            it.get_state(),
            it.get_tasks(&TaskFilter::default(), true),
            it.get_agents(),
            it.get_executors(),
            it.get_frameworks(),
        ]
        .map(|document| document.into_chunks().concat())
    });
    assert_eq!(protobuf.map(|bytes| Response::decode(&bytes[..]).expect("valid")), expected);
    assert_eq!(
        json.map(String::from_utf8),
        expected.map(|it| String::from_utf8(protocol::json::to_vec(&it)))
    );
}
