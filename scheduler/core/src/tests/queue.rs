//! The order of the queue, holds, backfill and the listing.

use statemachine::agent::DrainAgent;
use statemachine::quota::{Before, Quota, SetQuotas};
use statemachine::resources::{Name, Scalar};
use statemachine::{TaskState, Time};

use super::with_needs;
use crate::model::{JobSpec, Scale, Spec, Workload};
use crate::queue::{Cause, Entry, list};
use crate::testing::{Harness, job_spec, spec};
use crate::{Event, Host};

pub(super) const AGENT: &str = "cpus:4;mem:4096";

/// Builds a job whose tasks all wait at once.
pub(super) fn job(count: u32, cpus: i64, priority: i32) -> JobSpec {
    let task =
        with_needs(Spec { priority, ..spec(0) }, |it| it.tasks[0].cpus = Scalar(cpus * 1000));
    JobSpec { task: task.into(), count, parallelism: count, ..job_spec() }
}

fn limited(seconds: u64, spec: JobSpec) -> JobSpec {
    JobSpec { time_limit_ms: Some(seconds * 1000), ..spec }
}

/// Lets the task with the lowest index finish.
pub(super) fn finish(harness: &mut Harness, name: &str) {
    let task = harness.job_tasks(name).remove(0);
    harness.report(&task, TaskState::Finished, None);
}

pub(super) fn running<const N: usize>(harness: &Harness, names: [&str; N]) -> [usize; N] {
    names.map(|it| harness.job_tasks(it).len())
}

pub(super) fn entries(harness: &Harness) -> Vec<Entry> {
    list(harness.state(), harness.host.view(), &|_| true).entries
}

fn holders(harness: &Harness) -> Vec<String> {
    harness.state().holds.keys().map(Workload::to_string).collect()
}

#[test]
fn a_crashed_service_keeps_its_capacity_from_an_array() {
    let mut harness = Harness::new(&[AGENT]);
    harness.deploy("web", spec(1), Scale::Count(1));
    harness.run(1, |_| ());
    harness.start_job("sweep", job(100, 1, 0));
    let task = harness.instances("web")[0].tasks[0].id.clone();
    harness.report(&task, TaskState::Failed, None);
    assert_eq!(
        (running(&harness, ["sweep"]), holders(&harness)),
        ([3], vec!["service /web".into()])
    );
    harness.run(2, |_| ());
    assert_eq!((harness.serving("web"), holders(&harness).len()), (1, 0));
}

#[test]
fn a_replacement_precedes_older_work_of_its_priority() {
    let mut harness = Harness::new(&[AGENT]);
    let backoff = crate::model::BackoffPolicy { initial_ms: 40_000, ..spec(1).backoff };
    harness.deploy("web", Spec { backoff, ..spec(1) }, Scale::Count(1));
    harness.run(1, |_| ());
    harness.start_job("sweep", job(100, 1, 0));
    let task = harness.instances("web")[0].tasks[0].id.clone();
    harness.report(&task, TaskState::Failed, None);
    harness.deploy("new", spec(1), Scale::Count(1));
    harness.run(41, |_| ());
    assert_eq!(running(&harness, ["sweep"]), [4], "a long delay holds nothing");
    assert_eq!(entries(&harness)[0].workload.to_string(), "service /web");
    finish(&mut harness, "sweep");
    assert_eq!((harness.instances("web").len(), harness.instances("new").len()), (1, 0));
}

#[test]
fn equal_priorities_take_turns_without_holds() {
    let mut harness = Harness::new(&["cpus:1;mem:4096"]);
    for name in ["z", "b", "a"] {
        harness.start_job(name, job(10, 1, 0));
        harness.pass_ms(10);
    }
    let mut order = String::new();
    for step in 0..7 {
        let name = ["a", "b", "z"].into_iter().find(|it| running(&harness, [it]) == [1]);
        order += name.expect("a task runs");
        if step == 3 {
            harness.restart_scheduler();
        }
        harness.pass_ms(10);
        finish(&mut harness, name.expect("a task runs"));
    }
    assert_eq!(order, "zzbazba");
    assert!(!harness.host.events.iter().any(|it| matches!(it, Event::CapacityHeld { .. })));
}

#[test]
fn large_work_gets_the_capacity_that_small_tasks_free() {
    for (priority, role) in [(0, "svc"), (100, "svc"), (0, "other")] {
        let mut harness = Harness::new(&[AGENT]);
        harness.start_job("sweep", job(100, 1, 0));
        let mut large = job(1, 4, priority);
        large.task = with_needs((*large.task).clone(), |it| it.role = role.into()).into();
        harness.start_job("large", large);
        for step in 0..4 {
            assert_eq!(running(&harness, ["large"]), [0]);
            finish(&mut harness, "sweep");
            if step == 2 {
                harness.restart_scheduler();
            }
        }
        assert_eq!(running(&harness, ["large", "sweep"]), [1, 0], "{priority} {role}");
        finish(&mut harness, "large");
        assert_eq!((running(&harness, ["sweep"]), holders(&harness).len()), ([4], 0));
    }
}

#[test]
fn only_work_that_cannot_delay_the_holder_is_backfilled() {
    let mut harness = Harness::new(&["cpus:5;mem:4096"]);
    let began = harness.host.world.now;
    harness.start_job("first", limited(100, job(1, 2, 0)));
    harness.start_job("large", limited(50, job(1, 4, 0)));
    // One CPU is not needed even then.
    harness.start_job("endless", job(3, 1, 0));
    harness.start_job("long", limited(101, job(1, 1, 0)));
    harness.start_job("short", limited(100, job(1, 1, 0)));
    assert_eq!(running(&harness, ["large", "endless", "long", "short"]), [0, 1, 0, 1]);
    let listed: Vec<(String, Cause, Option<Time>)> = entries(&harness)
        .into_iter()
        .map(|it| (it.workload.to_string(), it.cause, it.start))
        .collect();
    assert_eq!(listed[0], ("job large".into(), Cause::Resources, Some(began.after_ms(103_000))));
    assert_eq!((listed[1].1, listed[1].2), (Cause::Held, Some(began.after_ms(156_000))));
    harness.start_job("urgent", job(1, 1, 1));
    assert_eq!(running(&harness, ["urgent"]), [1], "a higher priority ignores the hold");
    finish(&mut harness, "urgent");
    harness.run(101, |_| ());
    assert_eq!(running(&harness, ["large", "long"]), [1, 0]);
}

#[test]
fn nothing_is_held_for_work_that_waiting_cannot_help() {
    let mut harness = Harness::new(&[AGENT]);
    harness.deploy("web", spec(1), Scale::Count(1));
    harness.start_job("huge", job(1, 5, 9));
    harness.start_job("large", job(1, 4, 9));
    harness.start_job("sweep", job(100, 1, 0));
    finish(&mut harness, "sweep");
    assert_eq!((running(&harness, ["sweep"]), holders(&harness).len()), ([3], 0));
    let causes: Vec<_> = entries(&harness).iter().map(|it| (it.cause, it.start)).collect();
    assert_eq!(causes[..2], [(Cause::Unsatisfiable, None), (Cause::Resources, None)]);
    harness.start_job("medium", job(1, 3, 1));
    (0..3).for_each(|_| finish(&mut harness, "sweep"));
    assert_eq!(running(&harness, ["medium"]), [1]);
}

#[test]
fn a_replacement_waits_since_the_drain_and_for_an_agent() {
    let mut harness = Harness::new(&[AGENT]);
    harness.deploy("web", spec(1), Scale::Count(1));
    harness.run(60, |_| ());
    let (agent, began) = (harness.instances("web")[0].agent, harness.host.view().now);
    harness.call(DrainAgent { agent, max_grace_ns: None, mark_gone: false });
    harness.run(5, |_| ());
    let entry = entries(&harness).remove(0);
    assert_eq!(entry.cause, Cause::Agents);
    assert!(entry.since >= began, "{entry:?}");
}

#[test]
fn a_hold_leaves_an_agent_whose_task_does_not_end() {
    let mut harness = Harness::new(&["cpus:2;mem:4096"]);
    harness.start_job("stuck", job(1, 1, 0));
    harness.start_job("large", job(1, 2, 1));
    harness.start_job("sweep", job(1000, 1, 0));
    assert_eq!(entries(&harness)[0].held_on, [statemachine::AgentId(0)]);
    // More urgent work takes a part of the new agent, and the array the rest.
    let mut blocker = job(1, 1, 2);
    blocker.task =
        with_needs((*blocker.task).clone(), |it| it.tasks[0].mem = Scalar(5_000_000)).into();
    harness.start_job("blocker", blocker);
    harness.add_agent("cpus:2;mem:8192", &[]);
    finish(&mut harness, "blocker");
    assert_eq!(running(&harness, ["large", "sweep"]), [0, 2]);
    for _ in 0..40 {
        harness.run(3, |_| ());
        if running(&harness, ["large"]) == [1] {
            return;
        }
        finish(&mut harness, "sweep");
    }
    panic!("the large job still waits, with {:?}", harness.state().holds);
}

#[test]
fn a_quota_limit_is_held_too() {
    let mut harness = Harness::new(&[AGENT; 3]);
    let quota = Quota { limits: [(Name::Cpus, Scalar(4000))].into(), ..Quota::default() };
    harness.call(SetQuotas {
        quotas: vec![("svc".into(), quota)],
        force: true,
        before: Before::Any,
    });
    harness.start_job("sweep", job(100, 1, 0));
    harness.run(3, |_| ());
    harness.start_job("large", job(1, 4, 1));
    assert_eq!((running(&harness, ["sweep"]), entries(&harness)[0].cause), ([4], Cause::Quota));
    (0..4).for_each(|_| finish(&mut harness, "sweep"));
    assert_eq!(running(&harness, ["large", "sweep"]), [1, 0]);
}

#[test]
fn queued_runs_are_listed_with_their_expected_start() {
    let mut harness = Harness::new(&[AGENT]);
    let began = harness.host.world.now;
    for name in ["a", "a", "a", "hidden", "hidden"] {
        harness.start_job(name, limited(7, job(1, 1, 0)));
    }
    let listing = list(harness.state(), harness.host.view(), &|it| it.to_string() == "job a");
    let listed: Vec<_> = listing.entries.iter().map(|it| (it.run, it.cause, it.start)).collect();
    let expected = |run, ms| (Some(run), Cause::Concurrency, Some(began.after_ms(ms)));
    assert_eq!((listing.total, listed), (2, vec![expected(2, 10_000), expected(3, 20_000)]));
}

#[test]
fn a_run_that_can_never_start_does_not_block_its_correction() {
    let mut harness = Harness::new(&[AGENT]);
    harness.start_job("a", job(1, 5, 0));
    harness.start_job("a", job(1, 6, 0));
    assert_eq!(harness.state().jobs["a"].active.len(), 2, "a larger agent may still join");
    for cpus in [4, 3, 2] {
        harness.start_job("a", job(1, cpus, 0));
    }
    let active: Vec<u64> = harness.state().jobs["a"].active.keys().copied().collect();
    assert_eq!((active, running(&harness, ["a"])), (vec![3, 4, 5], [1]));
}
