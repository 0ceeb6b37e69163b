//! Shares of roles and workloads, and placement under a quota. The simulation checks the shares over time.

use std::collections::BTreeSet;

use statemachine::offer::Decline;
use statemachine::quota::{Before, Quota, SetQuotas};
use statemachine::resources::{Name, Scalar};
use statemachine::{AgentId, FrameworkId, TaskKey, TaskState};

use super::gangs::{constrained, gang};
use super::queue::{AGENT, finish, job, running};
use super::with_needs;
use crate::model::{Field, JobSpec, Operator, Scale};
use crate::testing::{Harness, spec};

fn in_role(role: &str, mut spec: JobSpec) -> JobSpec {
    spec.task = with_needs((*spec.task).clone(), |needs| needs.role = role.into()).into();
    spec
}

fn set_quota(harness: &mut Harness, role: &str, quota: Quota) {
    harness.call(SetQuotas {
        quotas: vec![(role.into(), quota)],
        force: true,
        before: Before::Any,
    });
}

fn limit(cpus: i64) -> Quota {
    Quota {
        limits: [(Name::Cpus, Scalar(cpus * 1000)), (Name::Mem, Scalar(1_000_000))].into(),
        ..Quota::default()
    }
}

fn guarantee(cpus: i64) -> Quota {
    Quota { guarantees: [(Name::Cpus, Scalar(cpus * 1000))].into(), ..Quota::default() }
}

/// Declines a framework's offers, and returns their CPUs.
fn decline(harness: &mut Harness, framework: FrameworkId) -> i64 {
    let offers = harness.host.world.offers(framework);
    let cpus: i64 =
        offers.iter().map(|id| harness.cluster().offers[id].resources.scalar(&Name::Cpus).0).sum();
    harness.call(Decline { framework, offers, refuse_seconds: Some(0.0) });
    cpus / 1000
}

#[test]
fn a_large_offer_is_divided_between_roles_and_between_jobs() {
    for (role, priority) in [("svc", 0), ("other", 0), ("other", -1), ("svc/inner", 5)] {
        let mut harness = Harness::new(&[]);
        harness.start_job("a", job(100, 1, 0));
        harness.start_job("b", in_role(role, job(100, 1, priority)));
        harness.add_agent("cpus:12;mem:4096", &[]);
        assert_eq!(running(&harness, ["a", "b"]), [6, 6], "{role} {priority}");
        harness.restart_scheduler();
        for _ in 0..4 {
            finish(&mut harness, "a");
        }
        assert_eq!(running(&harness, ["a", "b"]), [6, 6], "short tasks keep their share");
    }
}

#[test]
fn a_role_holds_nothing_against_one_with_a_smaller_share() {
    let mut harness = Harness::new(&[AGENT]);
    harness.start_job("first", job(1, 2, 0));
    harness.start_job("large", job(1, 4, 9));
    harness.start_job("own", job(9, 1, 0));
    harness.start_job("other", in_role("other", job(9, 1, 0)));
    harness.run(20, |_| ());
    finish(&mut harness, "other");
    assert_eq!(running(&harness, ["own", "other"]), [0, 2]);
}

#[test]
fn a_holder_that_awaits_its_own_role_leaves_another_an_equal_share() {
    let mut harness = Harness::new(&["cpus:12;mem:4096"]);
    harness.start_job("long", job(1, 4, 0));
    harness.start_job("other", in_role("other", job(100, 1, 0)));
    harness.start_job("large", job(1, 10, 0));
    harness.run(20, |_| ());
    for _ in 0..12 {
        finish(&mut harness, "other");
        harness.run(1, |_| ());
        assert!(running(&harness, ["other"])[0] >= 4);
    }
    finish(&mut harness, "long");
    for _ in 0..8 {
        if running(&harness, ["large"]) == [0] {
            finish(&mut harness, "other");
        }
    }
    assert_eq!(running(&harness, ["large"]), [1]);
}

#[test]
fn a_hold_binds_a_framework_whose_tasks_finish() {
    for (role, end, is_held) in [
        ("batch", TaskState::Finished, true),
        ("svc", TaskState::Finished, true),
        ("batch", TaskState::Failed, false),
    ] {
        let mut harness = Harness::new(&[AGENT]);
        let framework = harness.host.world.framework(&[role]);
        for task in ["a", "b", "c", "d"] {
            harness.host.world.launch(framework, task, "cpus:1;mem:100");
        }
        harness.host.world.update(framework, "a", end, 1).expect("accepted");
        harness.host.world.acknowledge(framework, "a", 1);
        harness.start_job("large", job(1, 4, 0));
        for task in ["b", "c", "d"] {
            let task = harness.cluster().tasks[&TaskKey { framework, task: task.into() }].clone();
            harness.report_task(&task, end, None);
            harness.restart_scheduler();
            harness.pass_ms(100);
            if running(&harness, ["large"]) == [0] {
                assert_eq!(decline(&mut harness, framework) == 0, is_held, "{role} {end:?}");
            }
        }
        harness.pass_ms(100);
        assert_eq!(running(&harness, ["large"]), [1]);
    }
}

#[test]
fn a_quota_limits_the_amount_and_not_the_placement() {
    for (role, quota) in [("svc", limit(10)), ("idle", guarantee(38))] {
        let mut harness = Harness::new(&["cpus:16;mem:23000"; 3]);
        set_quota(&mut harness, role, quota);
        harness.deploy("web", spec(1), Scale::Count(3));
        for instances in 1..=3 {
            harness.deploy("grown", spec(1), Scale::Count(instances));
            harness.run(1, |_| ());
        }
        for name in ["web", "grown"] {
            let agents: BTreeSet<AgentId> =
                harness.instances(name).iter().map(|instance| instance.agent).collect();
            assert_eq!(agents.len(), 3, "{name}, with a quota for {role}");
        }
        harness.start_job("mpi", constrained(gang(3, 1, 0), Field::Hostname, Operator::MaxPer(1)));
        harness.start_job("rest", job(9, 1, 0));
        assert_eq!(running(&harness, ["mpi", "rest"]), [3, 1]);
    }
}

#[test]
fn a_gang_that_a_guarantee_keeps_back_takes_no_agent_out_of_turn() {
    let mut harness = Harness::new(&[AGENT; 2]);
    set_quota(&mut harness, "idle", guarantee(6));
    harness.start_job("mpi", gang(3, 1, 0));
    let before = harness.host.world.events.len();
    harness.run(8, |_| ());
    let mut events = harness.host.world.events[before..].iter();
    assert!(!events.any(|event| matches!(event, statemachine::Event::RolesRevived(_))));
    set_quota(&mut harness, "idle", guarantee(5));
    harness.run(6, |_| ());
    assert_eq!(running(&harness, ["mpi"]), [3]);
}

#[test]
fn an_offer_that_a_larger_role_keeps_is_rescinded_for_a_holder() {
    let mut harness = Harness::new(&["cpus:4;mem:400;ports:[31000-31009]"]);
    let framework = harness.host.world.framework(&["batch"]);
    harness.run(1, |_| ());
    let kept = harness.host.world.offers(framework);
    assert_eq!(kept.len(), 1);
    harness.start_job("mpi", gang(2, 1, 0));
    harness.run(4, |_| ());
    assert_eq!((running(&harness, ["mpi"]), harness.host.world.offers(framework)), ([0], kept));
    harness.run(17, |_| ());
    assert_eq!(running(&harness, ["mpi"]), [2]);
    // The framework has no more than its share now.
    let kept = harness.host.world.offers(framework);
    harness.start_job("more", job(1, 1, 0));
    harness.run(60, |_| ());
    assert_eq!((running(&harness, ["more"]), harness.host.world.offers(framework)), ([0], kept));
}

#[test]
fn a_framework_that_has_ignored_an_offer_loses_the_next_at_once() {
    for responds in [false, true] {
        let mut harness = Harness::new(&["cpus:8;mem:800;ports:[31000-31009]"]);
        let framework = harness.host.world.framework(&["batch"]);
        harness.run(1, |_| ());
        harness.start_job("first", job(1, 1, 0));
        let start = (0..21).find(|_| {
            harness.run(1, |_| ());
            running(&harness, ["first"]) == [1]
        });
        assert!(start >= Some(4), "{start:?}");
        harness.run(1, |_| ());
        if responds {
            decline(&mut harness, framework);
            harness.run(1, |_| ());
        }
        harness.start_job("second", job(1, 1, 0));
        harness.run(2, |_| ());
        assert_eq!(running(&harness, ["second"]), [usize::from(!responds)]);
        // It keeps what the holder does not need.
        let kept = harness.host.world.offers(framework);
        harness.run(1, |_| ());
        assert!(!kept.is_empty() && kept == harness.host.world.offers(framework));
    }
}
