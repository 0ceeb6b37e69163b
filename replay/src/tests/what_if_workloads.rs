//! Compares what a simulation predicts with a second run of the same requests on the changed cluster.

use platform_state::network::{self, Host};
use scheduler_core::Event;
use scheduler_core::model::{JobSpec, Scale, Spec, Trigger};
use scheduler_core::template::{ClusterNetwork, Container, Network, Template};
use scheduler_core::testing::{Harness, job_spec, spec};
use statemachine::agent::Oversubscribe;
use statemachine::testing::{resources, revocable};
use statemachine::{AgentId, LeaderSettings, TaskState};
use tempfile::TempDir;

use super::workloads::Recording;
use crate::{Changes, Journal, Moment, Outlook, Scenario, Waits};

fn array(role: &str, count: u32) -> JobSpec {
    let mut task: Spec = spec(0);
    std::sync::Arc::make_mut(&mut task.needs).role = role.into();
    let network = Network::Cluster(ClusterNetwork::default());
    task.template =
        Template { containers: vec![Container::default()], network, ..Template::default() }.into();
    JobSpec { task: task.into(), count, parallelism: count, ..job_spec() }
}

/// Completes the hosts, and puts all on the cluster network.
fn add_hosts(harness: &mut Harness, count: usize) {
    for _ in 1..count {
        harness.add_agent("cpus:2;mem:4096", &[]);
    }
    for agent in harness.cluster().agents.clone().keys() {
        let host = Host {
            subnet: "10.209.0.0/22".parse().expect("a subnet"),
            address: [10, 0, 0, 1].into(),
            public_key: None,
        };
        let joined =
            Event::Platform(platform_state::Event::Network(network::Event::SubnetAssigned {
                agent: *agent,
                host,
            }));
        harness.commit(|scheduler, leader| scheduler.assume(leader, &joined));
    }
}

/// Lets each task of a job run for two to five seconds, depending on its index.
fn run_tasks(harness: &mut Harness, seed: u32) {
    let (state, now) = (harness.state().clone(), harness.host.world.now);
    for attempt in
        state.jobs.values().flat_map(|job| job.started()).flat_map(|run| run.running.values())
    {
        if now.since_ms(attempt.launched_at)
            >= u64::from(2 + (attempt.index + 1) * (seed + 3) % 7 % 4) * 1000
        {
            harness.report(&attempt.task, TaskState::Finished, None);
        }
    }
    harness.pass_ms(0);
    while let Some((task, state)) = harness.due_reports().pop() {
        harness.report(&task, state, None);
    }
}

/// Records a service and two teams' arrays, one of them with a child, on hosts with two CPUs.
fn record(seed: u32, hosts: usize, seconds: u32) -> (TempDir, Journal) {
    let mut recording = Recording::new();
    for second in 0..seconds {
        recording.step(|harness| {
            harness.checks_snapshots = false;
            match second {
                0 => add_hosts(harness, hosts),
                1 => _ = harness.deploy("web", spec(1), Scale::Count(2)),
                2 => harness.start_job("first", array("lab", 30 + seed)),
                3 => harness.define_job(
                    "child",
                    JobSpec { trigger: Trigger::After(vec!["first".into()]), ..array("lab", 1) },
                ),
                5 => harness.start_job("second", array("shop", 24)),
                _ => {}
            }
            run_tasks(harness, seed);
        });
    }
    recording.finish()
}

fn predict(journal: &Journal, from: u64, copies: usize, removed: &[&str]) -> Outlook {
    let changes = Changes {
        without_agents: removed.iter().map(|&host| host.into()).collect(),
        ..Changes::default()
    };
    let mut scenario = Scenario::new(changes, LeaderSettings::default());
    scenario.copied_agents.push((copies, "node-0".into()));
    let outlook =
        scenario.simulate(journal, (Moment::Index(from), Moment::Now), None).expect("an outlook");
    assert_eq!(outlook.rejected_requests, [""; 0]);
    outlook
}

#[track_caller]
fn assert_close(predicted: &Waits, real: &Waits) {
    let figures = |waits: &Waits| [waits.launched as u64, waits.median_ms, waits.p90_ms];
    let mut pairs = figures(predicted).into_iter().zip(figures(real));
    assert!(
        pairs.all(|(predicted, real)| predicted.abs_diff(real) * 100 <= real * 15),
        "{predicted:?} against {real:?}"
    );
}

#[test]
fn predicted_waits_match_a_second_run_with_more_or_fewer_hosts() {
    for seed in 0..2 {
        let ((_small_dir, small), (_large_dir, large)) =
            (record(seed, 2, 120), record(seed, 4, 50));
        let (grown, shrunk) = (
            predict(&small, 1, 2, &[]).forecast,
            predict(&large, 1, 0, &["node-2", "node-3"]).forecast,
        );
        assert!(grown.happened.waits.median_ms > 2 * shrunk.happened.waits.median_ms);
        assert_close(&grown.would_have.waits, &shrunk.happened.waits);
        assert_close(&shrunk.would_have.waits, &grown.happened.waits);
        let unchanged = predict(&small, 20, 0, &[]).forecast;
        assert_close(&unchanged.would_have.waits, &unchanged.happened.waits);
    }
}

#[test]
fn tasks_that_never_left_the_queue_are_demand() {
    let ((_small_dir, small), (_large_dir, large)) = (record(0, 2, 26), record(0, 4, 26));
    let grown = predict(&small, 1, 2, &[]);
    assert!(grown.forecast.happened.waits.waiting > 30 && grown.estimated_tasks > 10, "{grown}");
    assert_close(
        &grown.forecast.would_have.waits,
        &predict(&large, 1, 0, &[]).forecast.happened.waits,
    );
}

#[test]
fn a_service_that_loses_its_hosts_waits() {
    let (_dir, journal) = record(0, 2, 16);
    let outlook = predict(&journal, 10, 0, &["node-0", "node-1"]);
    let web =
        outlook.workloads.iter().find(|workload| workload.name == "/web").expect("it is listed");
    assert_eq!((web.happened.waiting, web.would_have.waiting), (0, 2), "{outlook}");
}

#[test]
fn lent_cpus_count_once_and_omitted_memory_is_reported() {
    let (mut recording, agent) = (Recording::new(), AgentId(1));
    recording.step(|harness| {
        let mut hello = harness.host.world.hello(None, "cpus:2;mem:4096");
        hello.description.hostname = "lender".into();
        hello.description.capabilities.0 |= task_preparation::Policy::denying([]).0;
        harness.call(hello);
        add_hosts(harness, 1);
    });
    recording.step(|harness| harness.start_job("owner", array("shop", 4)));
    recording.step(|harness| {
        let session = harness.cluster().agents[&agent].session().expect("connected");
        harness.call(Oversubscribe { agent, session, estimate: revocable(&resources("cpus:2")) });
        let overuse = platform_state::usage::Overuse { millicpus: 0, memory_mb: 64 };
        let measured =
            platform_state::usage::Command::RecordOveruse { agent, role: "shop".into(), overuse };
        harness
            .request(&scheduler_core::services::Command::Platform(measured.into()))
            .expect("accepted");
        let mut job = array("lab", 2);
        job.policy.is_preemptible = true;
        harness.start_job("borrower", job);
    });
    for _ in 0..12 {
        recording.step(|harness| harness.pass_ms(0));
    }
    recording.step(|harness| harness.define_job("last", job_spec()));
    let (_dir, journal) = recording.finish();
    let forecast = predict(&journal, 1, 0, &[]).forecast;
    for measures in [&forecast.happened, &forecast.would_have] {
        let lab = measures.shares.iter().find(|share| share.role == "lab").expect("it is listed");
        assert!(
            lab.waits.launched == 2 && lab.end < 0.2 && measures.usage[0].mean <= 1.0,
            "{forecast}"
        );
    }
    assert_eq!(predict(&journal, 1, 0, &["lender"]).omitted_memory_mb, 64);
}
