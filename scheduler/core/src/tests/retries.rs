//! The delay and the placement of retries, and evictions by workloads that fail.

use statemachine::resources::Scalar;
use statemachine::{AgentId, TaskId, TaskState};

use super::{AGENT, with_needs};
use crate::Event;
use crate::model::{JobSpec, RetryPolicy, RunOutcome, Scale, Spec};
use crate::services::Command;
use crate::testing::{Harness, job_spec, spec};

const BAD: AgentId = AgentId(1);

fn tasks_on(harness: &Harness, filter: impl Fn(AgentId) -> bool) -> Vec<TaskId> {
    let tasks = harness.cluster().tasks.values().filter(|it| filter(it.agent));
    tasks.map(|it| it.key.task.clone()).collect()
}

fn launches(harness: &Harness) -> Vec<AgentId> {
    let agent = |event: &Event| match event {
        Event::InstanceLaunched { instance, .. } => Some(instance.agent),
        Event::AttemptLaunched { attempt, .. } => Some(attempt.agent),
        _ => None,
    };
    harness.host.events.iter().filter_map(agent).collect()
}

#[test]
fn every_kind_of_failure_backs_off_and_moves_the_instance() {
    let ends = [TaskState::Failed, TaskState::Finished, TaskState::Killed, TaskState::Gone];
    let failures = ends.map(|it| (it, None)).into_iter().chain([(TaskState::Running, Some(false))]);
    for ((state, healthy), fails_over) in failures.flat_map(|it| [(it, false), (it, true)]) {
        let mut harness = Harness::new(&[AGENT; 2]);
        let mut checked = spec(1);
        checked.tasks[0].max_health_failures = Some(1);
        harness.deploy("web", checked, Scale::Count(1));
        for (round, delay_ms) in [1000, 1150, 1323].into_iter().enumerate() {
            let task = harness.instances("web")[0].tasks[0].id.clone();
            harness.report(&task, state, healthy);
            if healthy.is_some() {
                harness.report(&task, TaskState::Killed, None);
            }
            if fails_over {
                harness.restart_scheduler();
            }
            harness.pass_ms(delay_ms - 1);
            assert_eq!(launches(&harness).len(), round + 1, "{state:?}");
            harness.pass_ms(1);
            let agents = launches(&harness);
            assert_ne!(agents[round], agents[round + 1], "{state:?}");
        }
    }
}

#[test]
fn a_service_leaves_an_agent_where_it_fails_although_that_one_is_emptiest() {
    let mut harness = Harness::new(&[AGENT; 3]);
    harness.deploy("web", spec(1), Scale::Count(9));
    for task in tasks_on(&harness, |it| it == BAD) {
        harness.report(&task, TaskState::Failed, None);
    }
    harness.run(3, |_| ());
    assert_eq!((harness.serving("web"), tasks_on(&harness, |it| it == BAD).len()), (9, 0));
    harness.pass_ms(60_000);
    harness.deploy("web", spec(1), Scale::Count(10));
    assert_eq!(tasks_on(&harness, |it| it == BAD).len(), 1, "one failure is soon forgotten");
}

#[test]
fn instances_that_fail_everywhere_stay_spread() {
    let mut harness = Harness::new(&[AGENT; 3]);
    harness.deploy("web", spec(1), Scale::Count(6));
    for task in tasks_on(&harness, |_| true) {
        harness.report(&task, TaskState::Failed, None);
    }
    harness.run(3, |_| ());
    assert!(harness.cluster().agents.values().all(|it| it.tasks.len() == 2));
}

#[test]
fn an_agent_where_tasks_fail_at_once_does_not_take_an_array() {
    for retries in [0, 2] {
        let mut harness = Harness::new(&["cpus:2;mem:1024"; 3]);
        let retry = RetryPolicy { retries, delay_ms: Some(1000), factor_permille: 1000 };
        harness.start_job("a", JobSpec { count: 24, parallelism: 24, retry, ..job_spec() });
        for _ in 0..10 {
            while let Some(task) = tasks_on(&harness, |it| it == BAD).pop() {
                harness.report(&task, TaskState::Failed, None);
            }
            harness.pass_ms(2000);
            for task in tasks_on(&harness, |it| it != BAD) {
                harness.report(&task, TaskState::Finished, None);
            }
        }
        let on_bad = launches(&harness).iter().filter(|it| **it == BAD).count();
        let run = harness.state().jobs["a"].history[0].clone();
        assert_eq!((on_bad, run.failed), (3, if retries == 0 { 3 } else { 0 }));
    }
}

#[test]
fn a_job_that_fails_everywhere_uses_its_retries_on_alternating_agents() {
    let mut harness = Harness::new(&[AGENT; 2]);
    let retry = RetryPolicy { retries: 4, delay_ms: Some(1000), factor_permille: 1000 };
    harness.start_job("a", JobSpec { retry, ..job_spec() });
    while let Some(task) = harness.job_tasks("a").pop() {
        harness.report(&task, TaskState::Failed, None);
        harness.restart_scheduler();
        harness.pass_ms(1000);
    }
    let agents = launches(&harness);
    assert!(agents.len() == 5 && agents.windows(2).all(|it| it[0] != it[1]), "{agents:?}");
    assert_eq!(
        harness.state().jobs["a"].history[0].outcome.map(|it| it.1),
        Some(RunOutcome::Failed)
    );
}

/// No capacity is held during such a long launch delay, so the evicted job returns each time.
#[test]
fn a_failing_service_evicts_ever_more_rarely() {
    check_evictions(31_000, &[(55, 2), (60, 3), (180, 3), (60, 4)]);
}

#[test]
fn a_failing_service_evicts_once_while_it_keeps_its_capacity() {
    check_evictions(1000, &[(55, 1), (60, 1)]);
}

/// Lets a service fail for some periods of seconds, and checks the number of evictions after each.
fn check_evictions(delay_ms: u64, periods: &[(u32, usize)]) {
    let mut harness = Harness::new(&["cpus:4;mem:4096"]);
    let command = Command::SetPreemptible { role: "svc".into(), priority: Some(0) };
    harness.request(&command).expect("accepted");
    let large = |priority, fingerprint| {
        let mut large = Spec { priority, ..spec(fingerprint) };
        large.backoff.initial_ms = delay_ms;
        with_needs(large, |it| it.tasks[0].cpus = Scalar(3000))
    };
    harness.start_job("work", JobSpec { task: large(0, 0).into(), ..job_spec() });
    harness.deploy("bad", large(10, 1), Scale::Count(1));
    for &(seconds, evictions) in periods {
        for _ in 0..seconds {
            harness.run(1, |_| ());
            for instance in harness.instances("bad") {
                harness.report(&instance.tasks[0].id, TaskState::Failed, None);
            }
        }
        assert_eq!(harness.state().evictions.len(), evictions);
    }
    harness.deploy("bad", large(10, 2), Scale::Count(1));
    harness.run(2, |_| ());
    assert_eq!(harness.serving("bad"), 1, "a corrected definition evicts at once");
}
