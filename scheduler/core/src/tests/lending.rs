//! Preemptible jobs on revocable CPUs and idle guarantees.

use std::sync::Arc;

use statemachine::agent::Oversubscribe;
use statemachine::quota::{Before, Quota, SetQuotas};
use statemachine::resources::{Name, Scalar};
use statemachine::testing::{resources, revocable};
use statemachine::{AgentId, TaskState};
use task_preparation::Policy;

use super::with_needs;
use crate::model::{Ground, JobSpec, Scale};
use crate::services::Command;
use crate::testing::{Harness, job_spec, spec};

const AGENT: &str = "cpus:4;mem:1000";

fn cluster(agents: usize) -> Harness {
    let mut harness = Harness::new(&[]);
    for number in 0..agents {
        let mut hello = harness.host.world.hello(None, AGENT);
        hello.description.hostname = format!("node-{number}").into();
        hello.description.capabilities.0 |= Policy::denying([]).0;
        harness.call(hello);
    }
    harness
}

fn array(role: &str, count: u32, cpus: i64) -> JobSpec {
    let task = with_needs(spec(0), |needs| {
        (needs.role, needs.tasks[0].cpus) = (role.into(), Scalar(cpus * 1000));
    });
    JobSpec { task: Arc::new(task), count, parallelism: count, ..job_spec() }
}

fn preemptible(mut job: JobSpec) -> JobSpec {
    job.policy.is_preemptible = true;
    job
}

fn estimate(harness: &mut Harness, text: &str) {
    let (agent, estimate) = (AgentId(0), revocable(&resources(text)));
    let session = harness.cluster().agents[&agent].session().expect("connected");
    harness.call(Oversubscribe { agent, session, estimate });
}

fn quota(harness: &mut Harness, role: &str, guarantee: Option<i64>, limit: Option<i64>) {
    let [guarantees, limits] = [guarantee, limit]
        .map(|cpus| cpus.iter().map(|cpus| (Name::Cpus, Scalar(cpus * 1000))).collect());
    harness.call(SetQuotas {
        quotas: vec![(role.into(), Quota { guarantees, limits })],
        force: true,
        before: Before::Any,
    });
}

fn allow(harness: &mut Harness) {
    harness
        .request(&Command::SetPreemptible { role: "lab".into(), priority: Some(0) })
        .expect("accepted");
}

/// Lets the cluster settle, and counts the tasks of some jobs, of which none may have failed.
fn settled<const N: usize>(harness: &mut Harness, jobs: [&str; N]) -> [usize; N] {
    harness.run(3, |_| ());
    assert!(
        harness
            .state()
            .jobs
            .values()
            .flat_map(|job| job.active.values())
            .all(|run| run.failed == 0)
    );
    jobs.map(|name| harness.job_tasks(name).len())
}

fn grounds(harness: &Harness) -> Vec<Option<Ground>> {
    harness
        .state()
        .evictions
        .iter()
        .flat_map(|eviction| &eviction.victims)
        .map(|victim| victim.ground)
        .collect()
}

#[test]
fn only_preemptible_jobs_use_revocable_cpus_and_none_uses_revocable_memory() {
    let mut harness = cluster(1);
    harness.deploy("web", spec(1), Scale::Count(4));
    harness.start_job("plain", array("lab", 30, 1));
    harness.start_job("spare", preemptible(array("lab", 30, 1)));
    for (lent, tasks) in [("cpus:0.5", 0), ("cpus:3", 3), ("cpus:20;mem:5000", 6)] {
        estimate(&mut harness, lent);
        assert_eq!(settled(&mut harness, ["plain", "spare"]), [0, tasks], "{lent}");
    }
    harness.start_job("small", array("bio", 1, 0));
    assert_eq!(
        settled(&mut harness, ["small", "spare"]),
        [1, 5],
        "a borrower returns its memory too"
    );
}

#[test]
fn a_replacement_evicts_jobs_of_its_priority_in_a_preemptible_role() {
    let mut harness = cluster(2);
    allow(&mut harness);
    harness.deploy("web", spec(1), Scale::Count(1));
    harness.start_job("plain", array("lab", 30, 1));
    harness.deploy("new", spec(1), Scale::Count(1));
    assert_eq!(
        (settled(&mut harness, ["plain"]), grounds(&harness)),
        ([7], vec![]),
        "a new service waits"
    );
    harness.deploy("web", spec(2), Scale::Count(1));
    harness.run(10, |_| ());
    assert_eq!(
        (super::fingerprints(&harness, "web"), grounds(&harness)),
        (vec![2], vec![Some(Ground::Replacement)])
    );
}

#[test]
fn a_preemptible_role_borrows_an_idle_guarantee_until_its_owner_returns() {
    let mut harness = cluster(3);
    quota(&mut harness, "svc", Some(8), None);
    harness.start_job("plain", array("lab", 30, 1));
    assert_eq!(settled(&mut harness, ["plain"]), [4]);
    allow(&mut harness);
    assert_eq!((settled(&mut harness, ["plain"]), harness.state().borrowers.len()), ([12], 8));
    harness
        .request(&Command::SetPreemptible { role: "lab".into(), priority: None })
        .expect("accepted");
    harness.deploy("web", spec(1), Scale::Count(8));
    assert_eq!((settled(&mut harness, ["plain"]), harness.serving("web")), ([4], 8));
}

#[test]
fn other_work_gets_exactly_what_it_would_get_without_borrowers() {
    let mut harness = cluster(3);
    quota(&mut harness, "svc", Some(8), None);
    harness.start_job("spare", preemptible(array("lab", 30, 1)));
    assert_eq!(settled(&mut harness, ["spare"]), [12]);
    harness.start_job("plain", array("bio", 30, 1));
    for _ in 0..3 {
        assert_eq!(settled(&mut harness, ["plain", "spare"]), [4, 8]);
        for task in [harness.job_tasks("plain"), harness.job_tasks("spare")].concat() {
            harness.report(&task, TaskState::Finished, None);
        }
    }
    assert_eq!(
        grounds(&harness),
        [Some(Ground::Borrowed); 4],
        "no borrower starts only to be evicted"
    );
}

#[test]
fn borrowers_stay_within_their_limit_and_yield_it() {
    let mut harness = cluster(1);
    quota(&mut harness, "lab", None, Some(3));
    harness.start_job("spare", preemptible(array("lab", 30, 1)));
    assert_eq!(settled(&mut harness, ["spare"]), [3]);
    harness.start_job("plain", array("lab", 1, 2));
    assert_eq!(settled(&mut harness, ["plain", "spare"]), [1, 1]);
}

#[test]
fn small_borrowers_do_not_starve_a_large_one() {
    let mut harness = cluster(1);
    harness.start_job("small", preemptible(array("lab", 30, 1)));
    harness.start_job("large", preemptible(array("bio", 1, 3)));
    for task in harness.job_tasks("small") {
        harness.report(&task, TaskState::Finished, None);
    }
    assert_eq!(settled(&mut harness, ["large", "small"]), [1, 1]);
}

#[test]
fn a_gang_borrows_both_kinds_of_cpus_and_yields_as_a_whole() {
    let (mut harness, mut gang) = (cluster(2), preemptible(array("lab", 8, 1)));
    gang.policy.is_gang = true;
    harness.deploy("web", spec(1), Scale::Count(2));
    harness.start_job("gang", gang);
    assert_eq!(settled(&mut harness, ["gang"]), [0]);
    estimate(&mut harness, "cpus:2");
    assert_eq!(settled(&mut harness, ["gang"]), [8]);
    harness.start_job("plain", array("bio", 1, 1));
    assert_eq!(settled(&mut harness, ["plain", "gang"]), [1, 0]);
    harness.report(&harness.job_tasks("plain")[0], TaskState::Finished, None);
    assert_eq!(settled(&mut harness, ["gang"]), [8]);
}

#[test]
fn an_agent_without_idle_priority_gets_no_preemptible_job() {
    let job = preemptible(array("lab", 1, 1));
    let mut harness = Harness::new(&[AGENT]);
    harness.start_job("spare", job);
    assert_eq!(settled(&mut harness, ["spare"]), [0]);
}
