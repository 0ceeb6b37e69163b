//! Runs whose tasks start, fail and are preempted together.

use statemachine::TaskState;
use statemachine::offer::Decline;

use super::queue::{AGENT, entries, finish, job, running};
use super::with_needs;
use crate::jobs::Command;
use crate::model::{Constraint, Field, JobSpec, Operator, RunOutcome, Verdict};
use crate::services;
use crate::testing::Harness;

pub(super) fn gang(count: u32, cpus: i64, priority: i32) -> JobSpec {
    let mut spec = job(count, cpus, priority);
    spec.policy.is_gang = true;
    spec
}

pub(super) fn constrained(mut spec: JobSpec, field: Field, operator: Operator) -> JobSpec {
    let task = (*spec.task).clone();
    spec.task = with_needs(task, |it| it.constraints.push(Constraint { field, operator })).into();
    spec
}

fn finish_all(harness: &mut Harness, name: &str) {
    for task in harness.job_tasks(name) {
        harness.report(&task, TaskState::Finished, None);
    }
}

fn outcome(harness: &Harness, name: &str) -> Option<RunOutcome> {
    Some(harness.state().jobs[name].history.last()?.outcome?.1)
}

fn allow(harness: &mut Harness) {
    let command = services::Command::SetPreemptible { role: "svc".into(), priority: Some(0) };
    harness.request(&command).expect("accepted");
}

#[test]
fn two_gangs_in_two_roles_run_one_after_the_other() {
    let mut harness = Harness::new(&["cpus:2;mem:4096"; 3]);
    harness.start_job("first", job(3, 2, 0));
    harness.start_job("a", gang(4, 1, 0));
    let mut other = gang(4, 1, 0);
    other.task = with_needs((*other.task).clone(), |it| it.role = "other".into()).into();
    harness.start_job("b", other);
    finish(&mut harness, "first");
    assert_eq!(running(&harness, ["a", "b"]), [0, 0]);
    assert!(entries(&harness)[0].reason.starts_with("its gang does not fit on the 1 suitable"));
    finish_all(&mut harness, "first");
    assert_eq!(running(&harness, ["a", "b"]), [0, 4], "DRF prefers the role without tasks");
    finish_all(&mut harness, "b");
    assert_eq!(
        (running(&harness, ["a"]), outcome(&harness, "b")),
        ([4], Some(RunOutcome::Succeeded))
    );
}

#[test]
fn an_array_does_not_starve_a_gang() {
    let mut harness = Harness::new(&["cpus:2;mem:4096"; 3]);
    harness.start_job("sweep", job(100, 1, 0));
    harness.start_job("mpi", constrained(gang(3, 2, 1), Field::Hostname, Operator::MaxPer(1)));
    (0..6).for_each(|_| finish(&mut harness, "sweep"));
    assert_eq!(running(&harness, ["mpi", "sweep"]), [3, 0]);
}

#[test]
fn one_failure_repeats_all_ranks_with_one_retry() {
    let mut harness = Harness::new(&[AGENT]);
    let mut spec = gang(3, 1, 0);
    (spec.retry.retries, spec.retry.delay_ms) = (1, Some(2000));
    harness.start_job("mpi", spec);
    for attempt in 0..2 {
        let tasks = harness.job_tasks("mpi");
        let run = &harness.state().jobs["mpi"].active[&1];
        assert_eq!(run.running.values().map(|it| it.number).collect::<Vec<_>>(), [attempt; 3]);
        harness.report(&tasks[0], TaskState::Finished, None);
        harness.report(&tasks[1], TaskState::Failed, None);
        harness.restart_scheduler();
        assert_eq!(harness.due_reports(), [(tasks[2].clone(), TaskState::Killed)]);
        harness.run(1, |it| assert_eq!(running(it, ["mpi"]), [0]));
        harness.run(2, |_| ());
    }
    let run = harness.state().jobs["mpi"].run(1).expect("retained");
    assert_eq!(
        (outcome(&harness, "mpi"), run.succeeded, run.failed),
        (Some(RunOutcome::Failed), 0, 3)
    );
}

#[test]
fn an_evicted_gang_stops_together_and_keeps_its_retries() {
    let mut harness = Harness::new(&["cpus:1;mem:4096"; 3]);
    allow(&mut harness);
    harness.start_job("mpi", gang(3, 1, 0));
    harness.start_job("urgent", job(1, 1, 5));
    let victim = harness.state().victims.keys().next().expect("a victim").task.clone();
    // A peer notices the signal to the victim, and fails first.
    let peer = harness.job_tasks("mpi").into_iter().find(|it| *it != victim).expect("a peer");
    harness.report(&peer, TaskState::Failed, None);
    harness.run(1, |_| ());
    let run = &harness.state().jobs["mpi"].active[&1];
    let verdicts: Vec<_> =
        run.retries.values().filter_map(|it| Some(it.end.as_ref()?.verdict)).collect();
    assert_eq!(
        (verdicts, running(&harness, ["urgent", "mpi"])),
        (vec![Verdict::Displaced; 3], [1, 0])
    );
    finish(&mut harness, "urgent");
    finish_all(&mut harness, "mpi");
    assert_eq!(outcome(&harness, "mpi"), Some(RunOutcome::Succeeded));
}

#[test]
fn a_gang_evicts_only_if_all_of_it_then_fits() {
    for (count, victims, started) in [(3, 1, 3), (4, 0, 0)] {
        let mut harness = Harness::new(&["cpus:1;mem:4096"; 4]);
        allow(&mut harness);
        harness.start_job("high", job(1, 1, 9));
        harness.start_job("low", job(1, 1, 0));
        harness.start_job("mpi", gang(count, 1, 5));
        harness.start_job("small", job(1, 1, 1));
        harness.run(2, |_| ());
        assert_eq!(
            (harness.state().victims.len(), running(&harness, ["mpi"])),
            (victims, [started])
        );
    }
}

#[test]
fn a_gang_finds_the_rack_that_is_large_enough() {
    let mut harness = Harness::new(&[]);
    for rack in ["a", "b", "c", "b", "d"] {
        harness.add_agent(AGENT, &[("rack", rack)]);
    }
    let rack = Field::Attribute("rack".into());
    harness.start_job("mpi", constrained(gang(2, 4, 0), rack, Operator::Cluster));
    let mut agents: Vec<u32> = harness.cluster().tasks.values().map(|it| it.agent.0).collect();
    agents.sort_unstable();
    assert_eq!(agents, [1, 3]);
}

#[test]
fn a_gang_collects_agents_that_another_framework_declines_without_a_filter() {
    let mut harness = Harness::new(&[AGENT; 3]);
    let framework = harness.host.world.framework(&["other"]);
    harness.start_job("mpi", gang(3, 4, 0));
    assert_eq!(running(&harness, ["mpi"]), [0]);
    let offers = harness.host.world.offers(framework);
    harness.call(Decline { framework, offers, refuse_seconds: Some(0.0) });
    assert_eq!(running(&harness, ["mpi"]), [3]);
}

#[test]
fn a_gang_that_can_never_fit_is_rejected() {
    let mut harness = Harness::new(&[AGENT; 2]);
    let unique = constrained(gang(3, 1, 0), Field::Hostname, Operator::MaxPer(1));
    for (spec, fitting) in [(gang(3, 3, 0), 2), (gang(2, 5, 0), 0), (unique, 2)] {
        let command =
            Command::Change { defined: vec![("mpi".into(), spec.into())], deleted: Vec::new() };
        let error =
            harness.commit(|it, host| it.decide_jobs(host, &command)).expect_err("rejected");
        assert!(error.to_string().contains(&format!("constraints for {fitting};")), "{error}");
    }
}

#[test]
fn a_gang_ends_with_its_leader_unless_a_peer_has_failed() {
    for (has_failure, expected) in [(false, RunOutcome::Succeeded), (true, RunOutcome::Failed)] {
        let mut harness = Harness::new(&[AGENT]);
        let mut spec = gang(3, 1, 0);
        spec.policy.ends_with_leader = true;
        harness.start_job("dask", spec);
        let tasks = harness.job_tasks("dask");
        if has_failure {
            harness.report(&tasks[1], TaskState::Failed, None);
        }
        harness.report(&tasks[0], TaskState::Finished, None);
        harness.restart_scheduler();
        harness.run(1, |_| ());
        assert_eq!(outcome(&harness, "dask"), Some(expected));
    }
}

#[test]
fn a_gang_waits_until_each_rank_has_a_port() {
    let mut harness = Harness::new(&["cpus:4;mem:4096;ports:[31000-31002]"]);
    harness.start_job("a", gang(2, 1, 0));
    harness.start_job("b", gang(2, 1, 0));
    assert_eq!(running(&harness, ["a", "b"]), [2, 0]);
    finish_all(&mut harness, "a");
    assert_eq!(running(&harness, ["b"]), [2]);
}
