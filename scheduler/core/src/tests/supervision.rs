//! Failures, health checks, unreachable agents and drains.

use statemachine::agent::DrainAgent;
use statemachine::maintenance::{Unavailability, UpdateSchedule, Window};
use statemachine::task::Kill;
use statemachine::{AgentId, TaskId, TaskState};

use super::{AGENT, with_needs};
use crate::model::{Amounts, Kind, Scale, Spec};
use crate::placement::MAINTENANCE_LEAD_MS;
use crate::template::{Command, Container, HealthCheck, Probe, Seconds, Template};
use crate::testing::{Harness, path, spec};

fn running(spec: Spec, agents: usize) -> (Harness, TaskId, AgentId) {
    let mut harness = Harness::new(&vec![AGENT; agents]);
    harness.deploy("web", spec, Scale::Count(1));
    harness.run(1, |_| ());
    let instance = harness.instances("web")[0].clone();
    (harness, instance.tasks[0].id.clone(), instance.agent)
}

#[test]
fn failures_back_off_and_requested_kills_do_not() {
    let (mut harness, task, _) = running(spec(1), 1);
    let framework = harness.state().framework.expect("subscribed");
    harness.call(Kill { framework, task: task.clone(), agent: None, policy: bytes::Bytes::new() });
    harness.report(&task, TaskState::Killed, None);
    for delay_ms in [1000, 1150] {
        let task = harness.instances("web")[0].tasks[0].id.clone();
        harness.report(&task, TaskState::Failed, None);
        harness.pass_ms(delay_ms - 1);
        assert!(harness.instances("web").is_empty());
        harness.pass_ms(1);
    }
    assert_eq!(harness.instances("web").len(), 1);
}

#[test]
fn unhealthy_instance_is_withheld_at_once_and_replaced_after_its_limit() {
    let mut checked = spec(1);
    checked.tasks[0].max_health_failures = Some(2);
    let (mut harness, task, _) = running(checked, 1);
    assert_eq!(harness.serving("web"), 0);
    for (healthy, serving, instances) in
        [(true, 1, 1), (false, 0, 1), (true, 1, 1), (false, 0, 1), (false, 0, 1)]
    {
        harness.report(&task, TaskState::Running, Some(healthy));
        assert_eq!((harness.serving("web"), harness.instances("web").len()), (serving, instances));
    }
    harness.run(1, |_| ());
    assert_ne!(harness.instances("web")[0].tasks[0].id, task);
    let failure = harness.state().services[&path("web")].last_failure.clone().expect("recorded");
    assert_eq!(&*failure.message, "Killed after 2 failed health checks: reported");
}

#[test]
fn unreachable_instance_is_replaced_and_killed_if_it_returns() {
    let (mut harness, task, agent) = running(spec(1), 2);
    harness.host.world.disconnect(agent);
    harness.pass_ms(600_000);
    harness.run(1, |_| ());
    assert_eq!(harness.instances("web").len(), 1);
    assert_ne!(harness.instances("web")[0].agent, agent);
    assert!(harness.state().task(harness.cluster(), &task).is_some_and(|it| it.kill.is_some()));
}

#[test]
fn drain_starts_the_replacement_first() {
    let (mut harness, _, agent) = running(spec(1), 1);
    harness.call(DrainAgent { agent, max_grace_ns: None, mark_gone: false });
    harness.run(30, |it| assert_eq!(it.serving("web"), 1));
    assert!(harness.cluster().agents[&agent].is_draining());
    harness.add_agent(AGENT, &[]);
    harness.run(4, |it| assert!(it.serving("web") >= 1));
    assert!(!harness.cluster().agents[&agent].is_draining());
}

#[test]
fn drain_with_a_maximum_grace_period_does_not_wait_longer() {
    let (mut harness, _, agent) = running(spec(1), 1);
    harness.call(DrainAgent { agent, max_grace_ns: Some(5_000_000_000), mark_gone: false });
    harness.run(9, |_| ());
    assert!(!harness.cluster().agents[&agent].is_draining());
}

#[test]
fn instances_move_before_a_maintenance_window() {
    let (mut harness, _, agent) = running(spec(1), 2);
    let start_ms = harness.host.world.now.0 + MAINTENANCE_LEAD_MS + 10_000;
    let unavailability =
        Unavailability { start_ns: start_ms as i64 * 1_000_000, duration_ns: None };
    let machines = vec![harness.cluster().agents[&agent].machine()];
    harness.call(UpdateSchedule { windows: vec![Window { machines, unavailability }] });
    harness.run(9, |it| assert_eq!(it.cluster().tasks.len(), 1));
    harness.run(5, |it| assert!(it.serving("web") >= 1));
    assert!(harness.cluster().agents[&agent].tasks.is_empty());
}

#[test]
fn pod_is_replaced_when_one_task_fails_but_not_when_it_finishes() {
    let mut pod = with_needs(spec(1), |it| {
        it.tasks = vec![it.tasks[0]; 3];
        it.executor = Some(Amounts { cpus: it.tasks[0].cpus, ..Amounts::default() });
    });
    pod.kind = Kind::Pod;
    pod.tasks = ["a", "b", "c"]
        .map(|name| crate::model::TaskPolicy { name: name.into(), ..pod.tasks[0].clone() })
        .into();
    let (mut harness, first, _) = running(pod, 2);
    let instance = harness.instances("web")[0].clone();
    harness.report(&first, TaskState::Finished, None);
    assert_eq!(harness.serving("web"), 1);
    harness.report(&instance.tasks[1].id, TaskState::Failed, None);
    harness.run(3, |_| ());
    assert_eq!((harness.serving("web"), harness.cluster().tasks.len()), (1, 3));
    assert_ne!(harness.instances("web")[0].id, instance.id);
}

#[test]
fn other_schedulers_cannot_take_over_or_remove_the_framework() {
    let (mut harness, ..) = running(spec(1), 1);
    let own = harness.cluster().frameworks.values().next().expect("subscribed").clone();
    let subscribe = harness.host.world.subscription(Some(&own.wire_id), &["*"]);
    for command in
        [subscribe.into(), statemachine::framework::Teardown { framework: own.id }.into()]
    {
        assert!(harness.scheduler.protect(harness.cluster(), &command).is_err());
    }
}

#[test]
fn each_health_check_has_its_own_limit() {
    let check = |max_failures| HealthCheck {
        probe: Probe::Command(Command::Shell("true".into())),
        delay: Seconds::default(),
        interval: Seconds::default(),
        timeout: Seconds::default(),
        grace_period: Seconds::default(),
        max_failures,
        ignores_informational: false,
        start_interval: None,
        retries: None,
    };
    let mut checked = spec(1);
    checked.tasks[0].max_health_failures = Some(2);
    let container =
        Container { health_checks: [2, 0, 3].map(check).into(), ..Container::default() };
    checked.template = Template { containers: vec![container], ..Template::default() }.into();
    let (mut harness, task, _) = running(checked, 1);
    for (failures, instances) in [([1, 0, 0], 1), ([1, 9, 0], 1), ([0, 9, 2], 1), ([0, 9, 3], 2)] {
        let known = harness.state().task(harness.cluster(), &task).expect("a task").clone();
        harness.report_payload(
            &known,
            TaskState::Running,
            Some(false),
            Vec::<u8>::from(failures).into(),
        );
        // A replacement waits for the launch delay.
        harness.pass_ms(1500);
        assert_eq!(harness.instances("web").len(), instances, "{failures:?}");
    }
}
