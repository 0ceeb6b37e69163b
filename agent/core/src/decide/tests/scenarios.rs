//! Fixed scenarios for task and executor behaviour that clients rely on.

use std::time::Duration;

use agent_model::check::{CheckDetails, CheckKind, CheckResult};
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
    /// Returns the latest update of a task.
    fn newest(&self, task_id: &str) -> &v1::TaskStatus {
        let mut tasks = self.state.tasks.iter();
        let (_, task) = tasks.find(|(key, _)| key.task_id == task_id).expect("a task");
        task.statuses.last().expect("an update")
    }

    /// Delivers a check result for the only running container, and returns the number of new updates.
    fn find(&mut self, kind: CheckKind, found: CheckResult) -> usize {
        let (container_id, executor) = self.choose(0, true).expect("a container");
        let count = |world: &Self| world.state.tasks.values().map(|it| it.statuses.len()).sum();
        let before: usize = count(self);
        let (reply, _) = oneshot::channel();
        self.take(Input::Checked {
            executor,
            container_id,
            result: (kind, found, CheckDetails::default()),
            reply,
        });
        count(self) - before
    }
}

/// Checks the task's status when its executor never subscribes, or never resubscribes after a restart.
fn check_subscription_timeout(is_restarted: bool, state: v1::TaskState, reason: Reason) {
    let mut world = World::new();
    world.run(&Step::Launch { executor: Some(0) });
    world.run(&Step::Started(0));
    if is_restarted {
        world.run(&Step::Restart);
    }
    assert!(world.killed.is_empty(), "the timeout has not expired");
    world.run(&Step::Wait);
    assert_eq!(world.killed.len(), 1);
    world.run(&Step::Exited(0, 9));
    let reported = world.newest("t1");
    assert_eq!((reported.state(), reported.reason()), (state, reason), "{}", reported.message());
}

#[test]
fn executor_is_killed_after_its_registration_timeout() {
    check_subscription_timeout(false, TaskFailed, Reason::ExecutorRegistrationTimeout);
    check_subscription_timeout(true, TaskLost, Reason::ExecutorReregistrationTimeout);
}

#[test]
fn command_task_cannot_reuse_a_running_executor_id() {
    let mut world = World::new();
    world.run(&Step::Launch { executor: Some(0) });
    world.index += 1;
    let command = Some(v1::CommandInfo::default());
    let task = v1::TaskInfo { task_id: "e0".into(), command, ..Default::default() };
    world.launch_task(task, true);
    let reported = world.newest("e0");
    assert_eq!((reported.state(), reported.reason()), (TaskLost, Reason::TaskInvalid));
}

#[test]
fn launch_rejected_on_a_full_disk_is_not_stored_or_rerun() {
    let mut world = World::new();
    world.run(&Step::Shortage(Some(Shortage::Disk)));
    world.run(&Step::Launch { executor: None });
    world.run(&Step::Unknown);
    world.run(&Step::LaunchGroup { executor: 0, is_default: true, count: 3 });
    let reported = world.reported.values().flatten().map(v1::TaskStatus::state);
    assert_eq!(reported.collect::<Vec<_>>(), [TaskLost; 5]);
    assert!(world.state.tasks.is_empty() && world.state.frameworks.is_empty());
    for step in [Step::Restart, Step::Repeat(0), Step::Repeat(1)] {
        world.run(&step);
    }
    assert!(world.launched.is_empty());
}

/// One volume is destroyed and recreated under the same name, while another stays.
#[test]
fn full_disk_postpones_resource_changes_but_not_destroy() {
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
    world.direct(total(1, Vec::new()));
    world.run(&Step::Shortage(Some(Shortage::Disk)));
    let destroyed = agents::DestroyedVolume { role: "r".into(), id: "again".into(), index: 2 };
    world.direct(total(3, vec![destroyed]));
    assert_eq!(since(&world), ["old 1"]);
    world.run(&Step::Shortage(None));
    for (id, is_accepted) in [("old", true), ("again", false)] {
        world.index += 4;
        let task =
            v1::TaskInfo { task_id: id.into(), resources: vec![volume(id)], ..Default::default() };
        world.launch_task(task, true);
        assert_eq!(world.newest(id).state() != TaskLost, is_accepted, "{id}");
    }
    let framework_id = super::FRAMEWORK.to_owned();
    world.direct(to_agent::Message::ShutdownFramework(agents::ShutdownFramework {
        framework_id,
        index: 9,
    }));
    assert_eq!(world.state.last_directive_index, 1);
    world.run(&Step::Wait);
    assert_eq!(since(&world), ["old 1", "again 3"]);
}

#[test]
fn task_is_delivered_after_the_container_is_resized() {
    let mut world = World::new();
    world.run(&Step::Launch { executor: Some(0) });
    world.run(&Step::Started(0));
    let (_, executor) = world.choose(0, true).expect("a container");
    let call = ExecutorCall {
        executor,
        request: ExecutorRequest::Subscribe(Subscribe::default(), null_outlet()),
    };
    let (reply, _answer) = oneshot::channel();
    world.take(Input::Call { call: Box::new(call), reply });
    world.index += 1;
    let executor = Some(v1::ExecutorInfo { executor_id: "e0".into(), ..Default::default() });
    let task = v1::TaskInfo { task_id: "t2".into(), executor, ..Default::default() };
    let launch = world.launch_of(task, false);
    let World { state, live, settings, now, .. } = &mut world;
    let mut transition = Transition::new(state, live, settings, *now, 0.0);
    transition.take(Input::Directive(Box::new(launch)));
    transition.resize();
    let position =
        |is: fn(&Effect) -> bool| transition.effects.iter().position(is).expect("an effect");
    let resized = position(|effect| matches!(effect, Effect::Update { .. }));
    assert!(resized < position(|effect| matches!(effect, Effect::SendToExecutor { .. })));
}

/// Creates a world with a running task that has both kinds of check.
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

#[test]
fn health_failures_in_the_grace_period_are_ignored() {
    for was_healthy in [true, false] {
        let mut world = checked();
        for _ in 0..5 {
            assert_eq!(world.find(CheckKind::Health(0), CheckResult::Exit(1)), 0);
        }
        if was_healthy {
            assert_eq!(world.find(CheckKind::Health(0), CheckResult::Exit(0)), 1);
        } else {
            world.now += Duration::from_secs(10);
        }
        for _ in 0..2 {
            assert_eq!(world.find(CheckKind::Health(0), CheckResult::Exit(1)), 1);
        }
        assert!(world.killed.is_empty(), "the third failure kills");
        world.find(CheckKind::Health(0), CheckResult::Exit(1));
        assert_eq!((world.killed.len(), world.newest("t").healthy), (1, Some(false)));
    }
}

#[test]
fn the_latest_update_is_repeated_on_request_once_it_is_acknowledged() {
    let mut world = checked();
    world.find(CheckKind::Health(0), CheckResult::Exit(0));
    let reconcile = |world: &mut World| {
        world.direct(to_agent::Message::Reconcile(agents::Reconcile {
            tasks: vec![v1::TaskStatus { task_id: "t".into(), ..Default::default() }],
            framework_id: super::FRAMEWORK.to_owned(),
            partition_aware: true,
        }));
        world.newest("t").clone()
    };
    let original = world.newest("t").clone();
    assert_eq!(reconcile(&mut world), original);
    for _ in 0..3 {
        world.run(&Step::Acknowledge(0));
    }
    let repeated = reconcile(&mut world);
    assert_ne!(repeated.uuid, original.uuid);
    assert_eq!(
        (repeated.state(), repeated.healthy, repeated.reason()),
        (TaskRunning, Some(true), Reason::Reconciliation)
    );
}

#[test]
fn a_mesos_check_adds_no_label_and_repeats_no_success_after_a_restart() {
    let mut world = checked();
    for (code, updates) in [(0, 1), (0, 0), (1, 1), (0, 1)] {
        assert_eq!(world.find(CheckKind::Health(0), CheckResult::Exit(code)), updates);
        let newest = world.newest("t");
        assert_eq!((newest.healthy, &newest.labels), (Some(code == 0), &None));
        world.run(&Step::Restart);
    }
}

#[test]
fn check_results_survive_an_agent_restart() {
    let mut world = checked();
    world.find(CheckKind::General, CheckResult::Exit(4));
    world.find(CheckKind::Health(0), CheckResult::Exit(0));
    for _ in 0..3 {
        assert!(world.killed.is_empty());
        world.run(&Step::Restart);
        assert_eq!(
            world.find(CheckKind::General, CheckResult::Exit(4)),
            0,
            "the result is unchanged"
        );
        assert_eq!(
            world.find(CheckKind::Health(0), CheckResult::Exit(1)),
            1,
            "the grace period has ended"
        );
    }
    world.run(&Step::Restart);
    assert_eq!(world.killed.len(), 1, "it is killed again");
    let (container_id, executor) = world.choose(0, true).expect("a container");
    world.live = LiveState::default();
    let exit = Exit { status: Some(9), killed: Some(KillReason::Ordered), ..Exit::default() };
    world.decide(|transition| {
        transition.recover_container(
            &executor,
            &container_id,
            RecoveredContainer::Gone(exit),
            Vec::new(),
        );
    });
    let reported = world.newest("t");
    assert_eq!((reported.state(), reported.healthy), (v1::TaskState::TaskKilled, Some(false)));
}

#[test]
fn executor_without_tasks_is_shut_down_after_a_restart() {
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
            request: ExecutorRequest::Subscribe(subscribe, null_outlet()),
        };
        world.take(Input::Call { call: Box::new(call), reply: oneshot::channel().0 });
        assert_eq!(world.state.executors[&executor].is_shut_down, !had_it);
    }
}

#[test]
fn check_results_are_reported_on_change() {
    let mut world = checked();
    let shown = |world: &World| world.newest("t").check_status.and_then(|status| status.command);
    assert_eq!(shown(&world), Some(Command::default()), "no result yet");
    for (code, updates) in [(4, 1), (4, 0), (0, 1)] {
        assert_eq!(world.find(CheckKind::General, CheckResult::Exit(code)), updates);
        assert_eq!(shown(&world), Some(Command { exit_code: Some(code) }));
    }
    let reported = world.newest("t");
    assert_eq!(
        (reported.state(), reported.reason()),
        (TaskRunning, Reason::TaskCheckStatusUpdated)
    );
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
        world.direct(to_agent::Message::Resources(agents::Resources { index, total, destroyed }));
        assert_eq!(world.state.renewed.first().map(|(_, since)| *since), generation, "{index}");
    }
}

#[test]
fn a_leaving_agent_keeps_its_updates_until_the_master_confirms() {
    let mut world = World::new();
    for _ in 0..3 {
        world.run(&Step::Launch { executor: None });
        world.run(&Step::Started(0));
    }
    world.exited(0, 0);
    world.take(Input::Disconnected);
    world.take(Input::Unregister);
    assert_eq!(world.killed.len(), 2);
    world.exited(0, 512);
    world.restart();
    world.exited(0, 512);
    let mut states: Vec<_> = ["t1", "t2", "t3"].map(|it| world.newest(it).state()).into();
    states.sort_by_key(v1::TaskState::as_str_name);
    assert_eq!(states, [v1::TaskState::TaskFinished, v1::TaskState::TaskKilled, TaskLost]);
    world.leave();
    assert!(world.state.tasks.is_empty());
}
