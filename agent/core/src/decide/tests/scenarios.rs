//! Fixed scenarios for task and executor behaviour that clients rely on.

use std::time::Duration;

use agent_model::check::{CheckKind, CheckResult};
use agent_model::exit::{Exit, KillReason};
use agent_model::launch::RecoveredContainer;
use futures::channel::oneshot;
use protocol::agents::{self, to_agent};
use protocol::v1;
use protocol::v1::TaskState::{TaskFailed, TaskLost, TaskRunning};
use protocol::v1::check_status_info::Command;
use protocol::v1::executor::call::Subscribe;
use protocol::v1::task_status::Reason;

use super::world::World;
use super::{Step, null_outlet};
use crate::decide::live::LiveState;
use crate::decide::{Effect, ExecutorCall, ExecutorRequest, Input, Shortage, Transition};

impl World {
    /// The newest update of a task.
    fn newest(&self, task_id: &str) -> &v1::TaskStatus {
        let mut tasks = self.state.tasks.iter();
        let (_, task) = tasks.find(|(key, _)| key.task_id == task_id).expect("a task");
        task.statuses.last().expect("an update")
    }

    /// A check of the only container that runs finds this; how many updates that makes.
    fn find(&mut self, kind: CheckKind, found: CheckResult) -> usize {
        let (container_id, executor) = self.choose(0, true).expect("a container");
        let count = |world: &Self| world.state.tasks.values().map(|it| it.statuses.len()).sum();
        let before: usize = count(self);
        let (reply, _) = oneshot::channel();
        self.take(Input::Checked { executor, container_id, result: (kind, found), reply });
        count(self) - before
    }
}

/// What becomes of the task of an executor that never subscribes, or not to an agent that was started again.
fn check_silent(is_restarted: bool, state: v1::TaskState, reason: Reason) {
    let mut world = World::new();
    world.run(&Step::Launch { executor: Some(0) });
    world.run(&Step::Started(0));
    if is_restarted {
        world.run(&Step::Restart);
    }
    assert!(world.killed.is_empty(), "it has time");
    world.run(&Step::Wait);
    assert_eq!(world.killed.len(), 1);
    world.run(&Step::Exited(0, 9));
    let told = world.newest("t1");
    assert_eq!((told.state(), told.reason()), (state, reason), "{}", told.message());
}

/// semantics 252, 269
#[test]
fn executors_that_do_not_subscribe_in_time_are_ended() {
    check_silent(false, TaskFailed, Reason::ExecutorRegistrationTimeout);
    check_silent(true, TaskLost, Reason::ExecutorReregistrationTimeout);
}

/// semantics 259
#[test]
fn a_command_task_has_no_executor_that_runs_already() {
    let mut world = World::new();
    world.run(&Step::Launch { executor: Some(0) });
    world.index += 1;
    let command = Some(v1::CommandInfo::default());
    let task = v1::TaskInfo { task_id: "e0".into(), command, ..Default::default() };
    world.launch_task(task, true);
    let told = world.newest("e0");
    assert_eq!((told.state(), told.reason()), (TaskLost, Reason::TaskInvalid));
}

#[test]
fn what_is_refused_for_want_of_room_takes_none_and_never_runs() {
    let mut world = World::new();
    world.run(&Step::Shortage(Some(Shortage::Disk)));
    world.run(&Step::Launch { executor: None });
    world.run(&Step::Unknown);
    world.run(&Step::LaunchGroup { executor: 0, is_default: true, count: 3 });
    let told = world.told.values().flatten().map(v1::TaskStatus::state);
    assert_eq!(told.collect::<Vec<_>>(), [TaskLost; 5]);
    assert!(world.state.tasks.is_empty() && world.state.frameworks.is_empty());
    for step in [Step::Restart, Step::Repeat(0), Step::Repeat(1)] {
        world.run(&step);
    }
    assert!(world.asked.is_empty());
}

/// One volume is destroyed, and another made under its name, beside one that stays.
#[test]
fn resources_wait_for_room_but_what_is_destroyed_goes_at_once() {
    let volume = |id: &str| {
        let text = format!(
            r#"{{"name":"disk","type":"SCALAR","reservations":[{{"role":"r"}}],"disk":{{"persistence":{{"id":"{id}"}}}}}}"#
        );
        protocol::json::from_slice::<v1::Resource>(text.as_bytes()).expect("a volume")
    };
    let total = |index, destroyed| {
        let total = vec![volume("old"), volume("again")];
        to_agent::Message::Resources(agents::Resources { index, total, destroyed })
    };
    let since = |world: &World| {
        let renewed = world.state.renewed.iter();
        renewed.map(|(volume, since)| format!("{} {since}", volume.id)).collect::<Vec<_>>()
    };
    let mut world = World::new();
    world.say(total(1, Vec::new()));
    world.run(&Step::Shortage(Some(Shortage::Disk)));
    let destroyed = agents::DestroyedVolume { role: "r".into(), id: "again".into(), index: 2 };
    world.say(total(3, vec![destroyed]));
    assert_eq!(since(&world), ["old 1"]);
    world.run(&Step::Shortage(None));
    for (id, is_taken) in [("old", true), ("again", false)] {
        world.index += 4;
        let task =
            v1::TaskInfo { task_id: id.into(), resources: vec![volume(id)], ..Default::default() };
        world.launch_task(task, true);
        assert_eq!(world.newest(id).state() != TaskLost, is_taken, "{id}");
    }
    let framework_id = super::FRAMEWORK.to_owned();
    world.say(to_agent::Message::ShutdownFramework(agents::ShutdownFramework {
        framework_id,
        index: 9,
    }));
    assert_eq!(world.state.last_directive_index, 1);
    world.run(&Step::Wait);
    assert_eq!(since(&world), ["old 1", "again 3"]);
}

/// semantics 255
#[test]
fn an_executor_hears_of_a_task_once_there_is_room_for_it() {
    let mut world = World::new();
    world.run(&Step::Launch { executor: Some(0) });
    world.run(&Step::Started(0));
    let (_, executor) = world.choose(0, true).expect("a container");
    let call = ExecutorCall {
        executor,
        ask: ExecutorRequest::Subscribe(Subscribe::default(), null_outlet()),
    };
    let (reply, _answer) = oneshot::channel();
    world.take(Input::Call { call: Box::new(call), reply });
    world.index += 1;
    let executor = Some(v1::ExecutorInfo { executor_id: "e0".into(), ..Default::default() });
    let task = v1::TaskInfo { task_id: "t2".into(), executor, ..Default::default() };
    let launch = world.launch_of(task, false);
    let World { state, live, settings, now, .. } = &mut world;
    let mut turn = Transition::new(state, live, settings, *now, 0.0);
    turn.take(Input::Directive(Box::new(launch)));
    turn.resize();
    let place = |is: fn(&Effect) -> bool| turn.effects.iter().position(is).expect("an effect");
    let resized = place(|effect| matches!(effect, Effect::Update { .. }));
    assert!(resized < place(|effect| matches!(effect, Effect::Tell { .. })));
}

/// A task that runs and has both checks.
fn checked() -> World {
    let mut world = World::new();
    let command = || v1::CommandInfo { value: Some("true".to_owned()), ..Default::default() };
    let health = v1::HealthCheck {
        grace_period_seconds: Some(10.0),
        command: Some(command()),
        ..Default::default()
    };
    let general = v1::CheckInfo {
        r#type: Some(v1::check_info::Type::Command.into()),
        command: Some(v1::check_info::Command { command: command() }),
        ..Default::default()
    };
    world.index += 1;
    let task = v1::TaskInfo {
        task_id: "t".into(),
        command: Some(command()),
        health_check: Some(health),
        check: Some(general),
        ..Default::default()
    };
    world.launch_task(task, true);
    world.run(&Step::Started(0));
    world
}

/// semantics 265
#[test]
fn early_failures_of_health_do_not_count() {
    for was_healthy in [true, false] {
        let mut world = checked();
        for _ in 0..5 {
            assert_eq!(world.find(CheckKind::Health, CheckResult::Exit(1)), 0);
        }
        if was_healthy {
            assert_eq!(world.find(CheckKind::Health, CheckResult::Exit(0)), 1);
        } else {
            world.now += Duration::from_secs(10);
        }
        for _ in 0..2 {
            assert_eq!(world.find(CheckKind::Health, CheckResult::Exit(1)), 1);
        }
        assert!(world.killed.is_empty(), "three are one too many");
        world.find(CheckKind::Health, CheckResult::Exit(1));
        assert_eq!((world.killed.len(), world.newest("t").healthy), (1, Some(false)));
    }
}

/// semantics 264, 265
#[test]
fn what_checks_have_found_outlives_the_agent() {
    let mut world = checked();
    world.find(CheckKind::General, CheckResult::Exit(4));
    world.find(CheckKind::Health, CheckResult::Exit(0));
    for _ in 0..3 {
        assert!(world.killed.is_empty());
        world.run(&Step::Restart);
        assert_eq!(world.find(CheckKind::General, CheckResult::Exit(4)), 0, "it is no news");
        assert_eq!(world.find(CheckKind::Health, CheckResult::Exit(1)), 1, "the grace is over");
    }
    world.run(&Step::Restart);
    assert_eq!(world.killed.len(), 1, "it is killed again");
    let (container_id, executor) = world.choose(0, true).expect("a container");
    world.live = LiveState::default();
    let exit = Exit { status: Some(9), killed: Some(KillReason::Ordered), ..Exit::default() };
    world.decide(|turn| {
        turn.take_up(&executor, &container_id, RecoveredContainer::Gone(exit), Vec::new());
    });
    let told = world.newest("t");
    assert_eq!((told.state(), told.healthy), (v1::TaskState::TaskKilled, Some(false)));
}

/// semantics 256
#[test]
fn an_executor_that_never_had_a_task_is_shut_down_by_the_next_agent_too() {
    for had_it in [false, true] {
        let mut world = World::new();
        for step in
            [Step::Launch { executor: Some(0) }, Step::Started(0), Step::Restart, Step::Kill(1)]
        {
            world.run(&step);
        }
        let (_, executor) = world.choose(0, true).expect("a container");
        let task = had_it.then(|| v1::TaskInfo { task_id: "t1".into(), ..Default::default() });
        let subscribe =
            Subscribe { unacknowledged_tasks: task.into_iter().collect(), ..Default::default() };
        let call = ExecutorCall {
            executor: executor.clone(),
            ask: ExecutorRequest::Subscribe(subscribe, null_outlet()),
        };
        world.take(Input::Call { call: Box::new(call), reply: oneshot::channel().0 });
        assert_eq!(world.state.executors[&executor].is_shut_down, !had_it);
    }
}

/// semantics 266
#[test]
fn results_of_checks_are_told_as_they_change() {
    let mut world = checked();
    let shown = |world: &World| world.newest("t").check_status.and_then(|status| status.command);
    assert_eq!(shown(&world), Some(Command::default()), "no result yet");
    for (code, updates) in [(4, 1), (4, 0), (0, 1)] {
        assert_eq!(world.find(CheckKind::General, CheckResult::Exit(code)), updates);
        assert_eq!(shown(&world), Some(Command { exit_code: Some(code) }));
    }
    let told = world.newest("t");
    assert_eq!((told.state(), told.reason()), (TaskRunning, Reason::TaskCheckStatusUpdated));
}

#[test]
fn only_destroy_removes_a_volume() {
    let text = br#"{"name":"disk","type":"SCALAR","reservations":[{"role":"r"}],"disk":{"persistence":{"id":"v"}}}"#;
    let volume = protocol::json::from_slice::<v1::Resource>(text).expect("a volume");
    let destroy = |index| vec![agents::DestroyedVolume { role: "r".into(), id: "v".into(), index }];
    let mut world = World::new();
    for (index, total, destroyed, generation) in [
        (5, vec![volume.clone()], vec![], Some(5)),
        (6, vec![], vec![], Some(5)),
        (7, vec![], destroy(2), Some(5)),
        (8, vec![volume], vec![], Some(5)),
        (9, vec![], destroy(9), None),
    ] {
        world.say(to_agent::Message::Resources(agents::Resources { index, total, destroyed }));
        assert_eq!(world.state.renewed.first().map(|(_, since)| *since), generation, "{index}");
    }
}
