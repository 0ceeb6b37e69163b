//! Schedules, retries, arrays and dependencies.

use std::sync::Arc;

use statemachine::{TaskId, TaskState, Time};

use super::AGENT;
use crate::Event;
use crate::jobs::{Calendar, Command, count_from_latest_slot, parse_interval};
use crate::model::{Job, JobSpec, Missed, Overlap, RetryPolicy, RunOutcome, Trigger};
use crate::services::Rejection;
use crate::testing::{Harness, job_spec};

pub(super) fn every(harness: &Harness, period: &str) -> JobSpec {
    let schedule = parse_interval(&format!("R//{period}"), None, harness.host.world.now);
    JobSpec { trigger: Trigger::Schedule(schedule.expect("valid")), ..job_spec() }
}

pub(super) fn after(parents: &[&str]) -> JobSpec {
    JobSpec {
        trigger: Trigger::After(parents.iter().map(|it| (*it).into()).collect()),
        ..job_spec()
    }
}

pub(super) fn job(harness: &Harness, name: &str) -> Arc<Job> {
    harness.state().jobs[name].clone()
}

pub(super) fn outcomes(harness: &Harness, name: &str) -> Vec<RunOutcome> {
    job(harness, name).history.iter().filter_map(|it| Some(it.outcome?.1)).collect()
}

pub(super) fn end_all(harness: &mut Harness, name: &str, state: TaskState) {
    for task in harness.job_tasks(name) {
        harness.report(&task, state, None);
    }
}

/// Returns the slots that got a run, in seconds after the first.
fn slots(harness: &Harness) -> Vec<u64> {
    let due =
        |event: &Event| if let Event::RunCreated { due, .. } = event { Some(due.0) } else { None };
    let all: Vec<u64> = harness.host.events.iter().filter_map(due).collect();
    all.iter().map(|it| (it - all[0]) / 1000).collect()
}

#[test]
fn each_slot_runs_once_across_failovers_and_redefinitions() {
    let mut harness = Harness::new(&[AGENT]);
    let spec = every(&harness, "PT10S");
    for second in 0..31 {
        harness.define_job("a", JobSpec { time_limit_ms: Some(1000 + second), ..spec.clone() });
        harness.restart_scheduler();
        end_all(&mut harness, "a", TaskState::Finished);
        harness.pass_ms(1000);
    }
    assert_eq!(slots(&harness), [0, 10, 20, 30]);
    assert_eq!(outcomes(&harness, "a"), [RunOutcome::Succeeded; 4]);
}

#[test]
fn an_overdue_start_runs_at_once_and_uses_one_repetition() {
    let cases: [(_, _, &[u64]); 4] = [
        ("R3", Missed::Latest, &[0, 100, 200]),
        ("R", Missed::Latest, &[0, 100, 200, 300]),
        ("R", Missed::Skip, &[0, 100, 200]),
        ("R0", Missed::Latest, &[]),
    ];
    for (count, missed, expected) in cases {
        let mut harness = Harness::new(&[AGENT]);
        harness.pass_ms(2_000_000);
        let now = harness.host.world.now;
        let utc =
            Calendar::new(&parse_interval("R//P1D", None, now).expect("valid")).expect("valid");
        let text = format!("{count}/{}/PT100S", utc.format(Time(now.0 - 1_070_000)));
        let mut schedule = parse_interval(&text, None, now).expect("valid");
        count_from_latest_slot(&mut schedule, now, Time(0));
        let spec = JobSpec { trigger: Trigger::Schedule(schedule), missed, ..job_spec() };
        for _ in 0..30 {
            harness.define_job("a", spec.clone());
            end_all(&mut harness, "a", TaskState::Finished);
            harness.pass_ms(10_000);
        }
        assert_eq!(slots(&harness), expected, "{count} {missed:?}");
    }
}

#[test]
fn missed_slots_follow_the_policy() {
    let cases: [(_, &[u64], _); 3] = [
        (Missed::Skip, &[0], 3),
        (Missed::Latest, &[0, 10_800], 2),
        (Missed::All, &[0, 3600, 7200, 10_800], 0),
    ];
    for (missed, expected, skipped) in cases {
        let mut harness = Harness::new(&[AGENT]);
        let spec = JobSpec { missed, overlap: Overlap::Queue, ..every(&harness, "PT1H") };
        harness.define_job("a", spec);
        harness.pass_ms(12_000_000);
        assert_eq!(
            (&*slots(&harness), job(&harness, "a").totals.missed),
            (expected, skipped),
            "{missed:?}"
        );
    }
}

#[test]
fn overlapping_slots_follow_the_policy() {
    // The policy, and the active runs, tasks and skips after the second slot.
    let cases = [
        (Overlap::Skip, 1, 1, 1),
        (Overlap::Queue, 2, 1, 0),
        (Overlap::Allow, 2, 2, 0),
        (Overlap::Replace, 1, 1, 0),
    ];
    for (overlap, runs, tasks, skips) in cases {
        let mut harness = Harness::new(&[AGENT]);
        let spec = JobSpec { overlap, ..every(&harness, "PT10S") };
        harness.define_job("a", spec);
        harness.run(12, |_| ());
        let found = job(&harness, "a");
        assert_eq!(
            (found.active.len(), harness.job_tasks("a").len(), found.totals.overlaps),
            (runs, tasks, skips),
            "{overlap:?}"
        );
        assert_eq!(outcomes(&harness, "a") == [RunOutcome::Replaced], overlap == Overlap::Replace);
    }
}

#[test]
fn retries_back_off_and_survive_a_failover() {
    let mut harness = Harness::new(&[AGENT]);
    let retry = RetryPolicy { retries: 2, delay_ms: None, factor_permille: 2000 };
    harness.start_job("a", JobSpec { retry, ..job_spec() });
    for delay_ms in [60_000, 120_000] {
        end_all(&mut harness, "a", TaskState::Failed);
        harness.restart_scheduler();
        harness.pass_ms(delay_ms - 1);
        assert_eq!(harness.job_tasks("a").len(), 0);
        harness.pass_ms(1);
        assert_eq!(harness.job_tasks("a").len(), 1);
    }
    end_all(&mut harness, "a", TaskState::Failed);
    assert_eq!(
        (outcomes(&harness, "a"), job(&harness, "a").totals.errors),
        (vec![RunOutcome::Failed], 1)
    );
}

#[test]
fn an_array_limits_its_parallelism_and_repeats_only_failed_indexes() {
    let mut harness = Harness::new(&[AGENT]);
    let retry = RetryPolicy { retries: 1, delay_ms: Some(0), factor_permille: 1000 };
    harness.start_job("a", JobSpec { count: 7, parallelism: 3, retry, ..job_spec() });
    let mut launched: Vec<TaskId> = Vec::new();
    while let Some(task) = harness.job_tasks("a").first().cloned() {
        assert!(harness.job_tasks("a").len() <= 3);
        let fails = task.ends_with("~0~a~1.4");
        harness.report(&task, if fails { TaskState::Failed } else { TaskState::Finished }, None);
        launched.push(task);
    }
    assert_eq!((launched.len(), launched.iter().filter(|it| it.ends_with(".4")).count()), (8, 2));
    assert_eq!(outcomes(&harness, "a"), [RunOutcome::Succeeded]);
}

#[test]
fn a_time_limit_and_an_unreachable_agent_fail_the_attempt() {
    let mut harness = Harness::new(&[AGENT]);
    harness.start_job("slow", JobSpec { time_limit_ms: Some(2000), ..job_spec() });
    harness.start_job("lost", job_spec());
    harness.run(4, |_| ());
    assert_eq!(outcomes(&harness, "slow"), [RunOutcome::Failed]);
    harness.host.world.disconnect(statemachine::AgentId(0));
    harness.pass_ms(700_000);
    assert_eq!(outcomes(&harness, "lost"), []);
    harness.pass_ms(900_000);
    assert_eq!(outcomes(&harness, "lost"), [RunOutcome::Failed]);
}

#[test]
fn a_job_runs_once_all_parents_have_succeeded() {
    let mut harness = Harness::new(&[AGENT]);
    harness.start_job("a", job_spec());
    harness.start_job("b", JobSpec { is_soft_error: true, ..job_spec() });
    harness.define_job("c", after(&["a", "b"]));
    end_all(&mut harness, "a", TaskState::Finished);
    harness.restart_scheduler();
    assert_eq!(job(&harness, "c").totals.runs, 0);
    end_all(&mut harness, "b", TaskState::Failed);
    end_all(&mut harness, "c", TaskState::Finished);
    assert_eq!(
        (outcomes(&harness, "c"), job(&harness, "c").totals.runs),
        (vec![RunOutcome::Succeeded], 1)
    );
}

#[test]
fn cycles_and_missing_parents_change_nothing() {
    let mut harness = Harness::new(&[AGENT]);
    harness.define_job("a", job_spec());
    harness.define_job("b", after(&["a"]));
    let before = harness.state().clone();
    let define =
        |spec| Command::Change { defined: vec![("a".into(), Arc::new(spec))], deleted: Vec::new() };
    let delete = Command::Change { defined: Vec::new(), deleted: vec!["a".into()] };
    for (command, expected) in [
        (define(after(&["b"])), "a -> b -> a"),
        (define(after(&["x"])), "'x' does not exist"),
        (delete, "'a' does not exist"),
    ] {
        let result = harness.commit(|scheduler, host| scheduler.decide_jobs(host, &command));
        assert!(
            matches!(&result, Err(Rejection::InvalidJob { cause, .. }) if cause.contains(expected)),
            "{result:?}"
        );
    }
    assert_eq!(*harness.state(), before);
}

#[test]
fn deleting_a_job_kills_its_tasks_and_leaves_nothing() {
    let mut harness = Harness::new(&[AGENT]);
    harness.start_job("a", JobSpec { count: 20, parallelism: 20, ..job_spec() });
    harness.request_jobs(&Command::Change { defined: Vec::new(), deleted: vec!["a".into()] });
    harness.run(2, |_| ());
    assert!(
        harness.state().jobs.is_empty()
            && harness.state().owners.is_empty()
            && harness.cluster().tasks.is_empty()
    );
}
