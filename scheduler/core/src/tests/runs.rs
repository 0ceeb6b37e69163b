//! A run keeps its definition and parameters, waits in its job's queue, and can be repeated.

use std::sync::Arc;

use statemachine::task::Update;
use statemachine::{Reason, Source, Status, TaskId, TaskState, UpdateId};

use super::jobs::{end_all, job, outcomes};
use super::{AGENT, with_needs};
use crate::jobs::{ACTIVE_RUNS_MAX, Command};
use crate::model::{
    HISTORY_MAX, JobSpec, JobTask, Overlap, Parameters, RetryPolicy, RunCause, RunOutcome,
    RunPolicy,
};
use crate::services::Rejection;
use crate::testing::{Harness, job_spec, spec};

pub(super) fn start(name: &str, parameters: &[(&str, &str)]) -> Command {
    let parameters: Parameters =
        parameters.iter().map(|(a, b)| ((*a).into(), (*b).into())).collect();
    Command::Start { job: name.into(), arguments: None, parameters }
}

pub(super) fn repeat(name: &str, run: u64) -> Command {
    Command::Repeat { job: name.into(), run, uses_latest: false }
}

fn rejection(harness: &mut Harness, command: &Command) -> String {
    let result: Result<(), Rejection> =
        harness.commit(|scheduler, host| scheduler.decide_jobs(host, command));
    result.expect_err("it is rejected").to_string()
}

fn with_cpus(cpus: i64) -> JobSpec {
    let task = with_needs(spec(0), |it| it.tasks[0].cpus.0 = cpus * 1000);
    JobSpec { task: Arc::new(task), ..job_spec() }
}

/// Returns the CPUs of each running task.
fn cpus(harness: &Harness) -> Vec<i64> {
    let cpus = |id: TaskId| {
        let task = harness.state().task(harness.cluster(), &id).expect("it is launched");
        task.resources.scalar(&statemachine::resources::Name::Cpus).0 / 1000
    };
    harness.job_tasks("a").into_iter().map(cpus).collect()
}

/// Ends tasks until none is left, and returns their indexes.
fn work(harness: &mut Harness, fails: impl Fn(u32) -> bool) -> Vec<u32> {
    let mut indexes = Vec::new();
    while let Some(task) = harness.job_tasks("a").first().cloned() {
        let index = JobTask::parse(&task).expect("a job's task").index;
        harness.report(
            &task,
            if fails(index) { TaskState::Failed } else { TaskState::Finished },
            None,
        );
        indexes.push(index);
    }
    indexes
}

#[test]
fn queued_runs_and_retries_keep_their_definition() {
    let mut harness = Harness::new(&[AGENT]);
    let retry = RetryPolicy { retries: 1, delay_ms: Some(0), factor_permille: 1000 };
    for cpus in 1..=3 {
        let spec = Arc::new(JobSpec { retry, ..with_cpus(cpus) });
        harness.request_jobs(&Command::Submit {
            job: "a".into(),
            spec,
            parameters: Parameters::new(),
        });
    }
    harness.define_job("a", with_cpus(7));
    harness.restart_scheduler();
    let mut seen = Vec::new();
    for state in [TaskState::Failed, TaskState::Finished, TaskState::Finished, TaskState::Finished]
    {
        seen.extend(cpus(&harness));
        end_all(&mut harness, "a", state);
    }
    assert_eq!(seen, [1, 1, 2, 3]);
    assert_eq!((job(&harness, "a").specs().count(), job(&harness, "a").active_bytes), (1, 0));
}

#[test]
fn concurrent_runs_get_their_own_resources() {
    let mut harness = Harness::new(&[]);
    for cpus in [1, 1, 3, 2] {
        harness.start_job("a", JobSpec { overlap: Overlap::Allow, ..with_cpus(cpus) });
    }
    harness.add_agent(AGENT, &[]);
    harness.pass_ms(1000);
    assert_eq!(cpus(&harness), [1, 1, 3, 2]);
}

#[test]
fn a_full_queue_is_rejected_and_runs_start_in_order() {
    let mut harness = Harness::new(&[AGENT]);
    let policy = RunPolicy { concurrent_runs: Some(3), ..RunPolicy::default() };
    harness.define_job("a", JobSpec { policy, overlap: Overlap::Queue, ..job_spec() });
    harness.commit(|scheduler, host| {
        for _ in 0..ACTIVE_RUNS_MAX {
            scheduler.decide_jobs(host, &start("a", &[])).expect("the queue has room");
        }
    });
    assert!(rejection(&mut harness, &start("a", &[])).contains("is full"));
    harness.request_jobs(&Command::StopRun { job: "a".into(), run: 4 });
    let second = harness.job_tasks("a")[1].clone();
    harness.report(&second, TaskState::Finished, None);
    let found = job(&harness, "a");
    assert_eq!(found.started().map(|it| it.number).collect::<Vec<_>>(), [1, 3, 5]);
    assert_eq!(found.queued_count(), ACTIVE_RUNS_MAX - 5);
}

#[test]
fn parameters_are_checked_and_completed_at_the_start() {
    let mut harness = Harness::new(&[AGENT]);
    let parameters = [("FILE".into(), None), ("SIZE".into(), Some("9".into()))].into();
    harness.define_job(
        "a",
        JobSpec { policy: RunPolicy { parameters, ..RunPolicy::default() }, ..job_spec() },
    );
    assert!(rejection(&mut harness, &start("a", &[])).contains("'FILE' is required"));
    let unknown = rejection(&mut harness, &start("a", &[("FILE", "x"), ("file", "x")]));
    assert!(unknown.contains("unknown parameter 'file'; the job declares FILE, SIZE"), "{unknown}");
    harness.request_jobs(&start("a", &[("FILE", "x")]));
    let run = job(&harness, "a").run(1).expect("it is active");
    assert_eq!(
        format!("{:?}", run.round().expect("a round").parameters),
        r#"{"FILE": "x", "SIZE": "9"}"#
    );
}

#[test]
fn a_repeat_runs_what_a_stopped_run_left() {
    let mut harness = Harness::new(&[AGENT]);
    let policy = RunPolicy { max_failures: Some(2), ..RunPolicy::default() };
    harness.start_job("a", JobSpec { count: 8, parallelism: 1, policy, ..job_spec() });
    assert!(rejection(&mut harness, &repeat("a", 1)).contains("has not ended"));
    assert_eq!(work(&mut harness, |it| it == 1 || it == 4), [0, 1, 2, 3, 4]);
    harness.define_job("a", with_cpus(5));
    harness.request_jobs(&repeat("a", 1));
    harness.restart_scheduler();
    assert_eq!(cpus(&harness), [1]);
    assert_eq!(work(&mut harness, |it| it == 6), [1, 4, 5, 6, 7]);
    harness.request_jobs(&repeat("a", 2));
    assert_eq!(work(&mut harness, |_| false), [6]);
    assert_eq!(
        outcomes(&harness, "a"),
        [RunOutcome::Failed, RunOutcome::Failed, RunOutcome::Succeeded]
    );
    assert!(rejection(&mut harness, &repeat("a", 3)).contains("has succeeded"));
}

#[test]
fn a_fatal_exit_code_is_not_retried() {
    for (message, attempts) in
        [("Command exited with status 3", 0), ("Command exited with status 30", 1)]
    {
        let mut harness = Harness::new(&[AGENT]);
        let retry = RetryPolicy { retries: 1, delay_ms: Some(0), factor_permille: 1000 };
        let policy = RunPolicy { fatal_exit_codes: [3].into(), ..RunPolicy::default() };
        harness.start_job("a", JobSpec { retry, policy, ..job_spec() });
        let (id, cluster) = (harness.job_tasks("a").remove(0), harness.cluster());
        let task = harness.state().task(cluster, &id).expect("it is launched");
        let status = Status {
            source: Source::Executor,
            reason: None,
            update: Some(UpdateId([1; 16])),
            ..Status::by_master(TaskState::Failed, Reason(0), message, harness.host.world.now)
        };
        let update = Update {
            agent: task.agent,
            session: cluster.agents[&task.agent].session().unwrap_or_default(),
            framework: cluster.frameworks[&task.key.framework].wire_id.clone(),
            task: id,
            executor: None,
            status: Arc::new(status),
            latest: TaskState::Failed,
        };
        harness.call(update);
        assert_eq!(harness.job_tasks("a").len(), attempts, "{message}");
    }
}

#[test]
fn attempts_are_found_after_their_run_has_left_the_history() {
    let mut harness = Harness::new(&[AGENT]);
    let retry = RetryPolicy { retries: 1, delay_ms: Some(0), factor_permille: 1000 };
    harness.start_job("a", JobSpec { count: 2, retry, ..job_spec() });
    let first = harness.job_tasks("a").remove(0);
    work(&mut harness, |it| it == 0);
    let run_others = |harness: &mut Harness, count| {
        for _ in 0..count {
            harness.start_job("a", job_spec());
            work(harness, |_| false);
        }
    };
    run_others(&mut harness, HISTORY_MAX);
    let found = |it: &Harness, task: &str| it.state().find_attempt(task).map(|(_, it)| it.count);
    let attempt = |number: u32| first.replace("~0~a", &format!("~{number}~a"));
    assert_eq!([0, 1, 2].map(|it| found(&harness, &attempt(it))), [Some(2), Some(2), None]);
    assert_eq!(job(&harness, "a").run(1).expect("archived").failed_indexes().to_string(), "0");

    harness.pass_ms(8 * 86_400_000);
    run_others(&mut harness, 1);
    assert_eq!((found(&harness, &first), harness.state().archived_run_bytes), (None, 0));
    assert_eq!(job(&harness, "a").revisions.len(), 1);
}

/// Creates a job's first run as a stored event without the optional `input` does.
pub(super) fn start_without_input(harness: &mut Harness, name: &str) {
    let event = crate::Event::RunCreated {
        job: name.into(),
        run: 1,
        cause: RunCause::Manual,
        due: harness.host.world.now,
        arguments: None,
        next: None,
        input: None,
    };
    harness.commit(|scheduler, host| scheduler.assume(host, &event));
}

#[test]
fn a_run_without_an_input_has_chronoss_task_ids_and_cannot_be_repeated() {
    let mut harness = Harness::new(&[AGENT]);
    let retry = RetryPolicy { retries: 1, delay_ms: Some(0), factor_permille: 1000 };
    harness.define_job("a", JobSpec { retry, ..job_spec() });
    start_without_input(&mut harness, "a");
    assert!(harness.job_tasks("a")[0].starts_with("ct:"));
    work(&mut harness, |_| true);
    assert!(rejection(&mut harness, &repeat("a", 1)).contains("has no recorded input"));
}

#[test]
fn a_run_is_repeated_once() {
    let mut harness = Harness::new(&[AGENT]);
    let retry = RetryPolicy { retries: 0, delay_ms: None, factor_permille: 1000 };
    harness.start_job("a", JobSpec { retry, ..job_spec() });
    work(&mut harness, |_| true);
    harness.request_jobs(&repeat("a", 1));
    for _ in ["active", "ended"] {
        assert!(rejection(&mut harness, &repeat("a", 1)).contains("already repeated by run 2"));
        work(&mut harness, |_| false);
    }
}
