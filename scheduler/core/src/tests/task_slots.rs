//! Indexes that are committed to task slots, their results, and their return.

use std::sync::Arc;

use bytes::Bytes;
use statemachine::{Reason, TaskId, TaskState};
use task_orders::Notice;
use task_slots::{Accounting, Progress, Report, Usage};

use crate::Event;
use crate::model::{JobSpec, Run, RunOutcome, Scale, Spec};
use crate::services::Command;
use crate::testing::{Harness, job_spec, spec};

/// Starts an array of 100 on an agent with room for one task, and returns that task.
fn started(job: JobSpec) -> (Harness, TaskId) {
    let mut harness = Harness::new(&["cpus:1;mem:4096"]);
    harness.start_job("a", JobSpec { count: 100, parallelism: 100, ..job });
    let [task] = &harness.job_tasks("a")[..] else { panic!("one task fits") };
    let task = task.clone();
    harness.report(&task, TaskState::Running, None);
    (harness, task)
}

fn usage(position: u32) -> Usage {
    Usage { cpu_us: position.into(), memory_kb: 1000 - u64::from(position) }
}

fn progress(harness: &mut Harness, task: &TaskId, position: u32, queued: u32, is_closed: bool) {
    let progress = Progress { position, queued, wanted: 5, is_closed, ..Progress::default() };
    let known = harness.state().task(harness.cluster(), task).expect("a task").clone();
    let earlier = (0..position).map(usage).collect();
    let reports = vec![Report { task: task.to_string(), progress, earlier }];
    harness.notify(known.agent, |framework| Notice::SlotsProgressed { framework, reports });
}

fn end(harness: &mut Harness, task: &TaskId, state: TaskState, position: Option<u8>) {
    let known = harness.state().task(harness.cluster(), task).expect("a task").clone();
    let mut payload = Vec::from_iter(position);
    if let Some(last) = position.map(u32::from) {
        let earlier = (0..last).map(usage).collect();
        let accounting = Accounting { exit_code: None, usage: Some(usage(last)), earlier };
        payload.extend(rmp_serde::to_vec_named(&accounting).expect("it encodes"));
    }
    harness.report_payload(&known, state, None, payload.into());
}

fn run(harness: &Harness) -> Arc<Run> {
    harness.state().jobs["a"].run(1).expect("a run")
}

/// Returns the running index with its attempt, and the indexes that are queued behind it.
fn running(harness: &Harness) -> (u32, u32, Vec<u32>) {
    let attempt = run(harness).running.values().next().expect("an attempt").clone();
    (attempt.index, attempt.number, attempt.slot.map_or_default(|it| it.queued.clone()))
}

#[test]
fn one_task_runs_an_array_across_failovers_and_repeated_reports() {
    let (mut harness, task) = started(job_spec());
    for position in (0..100).step_by(3) {
        progress(&mut harness, &task, position, 0, false);
        let events = harness.host.events.len();
        harness.restart_scheduler();
        progress(&mut harness, &task, position, 0, false);
        progress(&mut harness, &task, position.saturating_sub(3), 0, false);
        assert_eq!((harness.host.events.len(), run(&harness).succeeded), (events, position));
    }
    end(&mut harness, &task, TaskState::Finished, Some(99));
    let run = run(&harness);
    assert_eq!((run.succeeded, run.outcome.map(|it| it.1)), (100, Some(RunOutcome::Succeeded)));
    assert!((0..100).all(|index| run.agent_of(index, 0).is_some()));
    assert!((0..100).all(|index| run.trail.measurement(index, 0).unzip().1 == Some(usage(index))));
    let totals = harness.state().jobs["a"].totals.usage;
    assert_eq!(
        (totals.attempts, totals.usage, totals),
        (100, Usage { cpu_us: 4950, memory_kb: 1000 }, run.trail.usage)
    );
}

#[test]
fn a_failure_ends_one_index_and_returns_the_rest() {
    let (mut harness, task) = started(job_spec());
    progress(&mut harness, &task, 0, 0, false);
    end(&mut harness, &task, TaskState::Failed, Some(2));
    assert_eq!(
        (run(&harness).succeeded, run(&harness).failed_indexes().to_string()),
        (2, "2".into())
    );
    assert_eq!(running(&harness), (3, 0, vec![]));
    let next = harness.job_tasks("a").remove(0);
    progress(&mut harness, &next, 0, 0, false);
    assert_eq!(running(&harness), (3, 0, vec![4, 5, 6, 7, 8]));
}

#[test]
fn queued_indexes_of_a_lost_slot_may_have_run_and_do_not_stop_the_run() {
    let mut job = job_spec();
    job.policy.max_failures = Some(2);
    let (mut harness, task) = started(job);
    progress(&mut harness, &task, 0, 0, false);
    progress(&mut harness, &task, 2, 3, false);
    end(&mut harness, &task, TaskState::Failed, None);
    assert_eq!(
        (run(&harness).succeeded, run(&harness).failed_indexes().to_string()),
        (2, "2-7".into())
    );
    assert_eq!(running(&harness), (8, 0, vec![]));
}

#[test]
fn a_waiting_service_gets_the_resources_of_a_slot() {
    let (mut harness, task) = started(job_spec());
    progress(&mut harness, &task, 0, 0, false);
    harness.deploy("web", Spec { priority: 1, ..spec(1) }, Scale::Count(1));
    progress(&mut harness, &task, 2, 3, false);
    assert_eq!(running(&harness), (2, 0, vec![3, 4, 5]), "they return once the agent confirms");
    progress(&mut harness, &task, 3, 0, true);
    assert_eq!(run(&harness).unstarted().take(3).collect::<Vec<_>>(), [4, 5, 6]);
    end(&mut harness, &task, TaskState::Finished, Some(3));
    assert_eq!((harness.instances("web").len(), run(&harness).succeeded), (1, 4));
}

#[test]
fn a_time_limit_counts_from_the_start_of_the_last_index() {
    let (mut harness, task) = started(JobSpec { time_limit_ms: Some(3000), ..job_spec() });
    let is_killed =
        |it: &Harness| it.state().task(it.cluster(), &task).is_some_and(|it| it.kill.is_some());
    progress(&mut harness, &task, 0, 0, false);
    harness.pass_ms(5000);
    progress(&mut harness, &task, 4, 0, true);
    harness.pass_ms(2000);
    assert!(!is_killed(&harness));
    harness.pass_ms(1000);
    assert!(is_killed(&harness));
}

#[test]
fn a_slot_that_is_ahead_of_a_restored_journal_interrupts_its_run() {
    let (mut harness, task) = started(job_spec());
    end(&mut harness, &task, TaskState::Failed, Some(40));
    let run = run(&harness);
    assert_eq!(
        (run.succeeded, run.failed, run.outcome.map(|it| it.1)),
        (1, 0, Some(RunOutcome::Cancelled))
    );
    let launches =
        harness.host.events.iter().filter(|it| matches!(it, Event::AttemptLaunched { .. }));
    assert_eq!(launches.count(), 1);
}

#[test]
fn successes_in_a_slot_separate_the_failures_on_its_agent() {
    let mut harness = Harness::new(&["cpus:1;mem:4096"; 2]);
    harness.start_job("a", JobSpec { count: 100, parallelism: 100, ..job_spec() });
    for _ in 0..3 {
        let task = harness.job_tasks("a").remove(1);
        harness.report(&task, TaskState::Running, None);
        progress(&mut harness, &task, 0, 0, false);
        end(&mut harness, &task, TaskState::Failed, Some(2));
        assert_eq!(harness.job_tasks("a").len(), 2, "the agent is not excluded");
    }
}

fn reject(harness: &mut Harness, task: &TaskId) {
    let known = harness.state().task(harness.cluster(), task).expect("a task").clone();
    harness.report_reason(&known, (TaskState::Dropped, Some(Reason(20))), None, Bytes::new());
}

#[test]
fn a_run_waits_for_disk_space_without_a_failure() {
    let mut harness = Harness::new(&["cpus:1;mem:4096"]);
    harness.start_job("a", JobSpec { count: 100, parallelism: 100, ..job_spec() });
    for (attempt, pause_ms) in [(0, 5000), (1, 10_000), (2, 20_000)] {
        assert_eq!(running(&harness), (0, attempt, vec![]));
        let task = harness.job_tasks("a").remove(0);
        reject(&mut harness, &task);
        harness.pass_ms(pause_ms - 1000);
        assert!(harness.job_tasks("a").is_empty());
        harness.restart_scheduler();
        harness.pass_ms(500);
        assert!(harness.job_tasks("a").is_empty());
        harness.pass_ms(500);
    }
    assert_eq!((run(&harness).failed, run(&harness).running[&0].failures), (0, 0));
}

#[test]
fn an_eviction_names_the_index_that_its_kill_has_reached() {
    let (mut harness, task) = started(job_spec());
    let role = harness.state().task(harness.cluster(), &task).expect("a task").role.clone();
    harness.request(&Command::SetPreemptible { role, priority: Some(0) }).expect("accepted");
    progress(&mut harness, &task, 0, 0, false);
    progress(&mut harness, &task, 2, 3, false);
    harness.deploy("web", Spec { priority: 1, ..spec(1) }, Scale::Count(1));
    harness.pass_ms(5000);
    let named = |harness: &Harness| harness.state().evictions[0].victims[0].task_id();
    assert_eq!(named(&harness), task_slots::task_of_index(&task, 2));
    end(&mut harness, &task, TaskState::Killed, Some(4));
    assert_eq!(named(&harness), task_slots::task_of_index(&task, 4));
}
