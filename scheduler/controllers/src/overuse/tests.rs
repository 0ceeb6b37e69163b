//! Measurements pass through the controller to placement, offers and shares.

use std::sync::Arc;

use platform_state::usage::Overuse;
use scheduler_core::model::{JobSpec, Scale, Spec, Workload};
use scheduler_core::testing::{Harness, job_spec, path, spec};
use statemachine::AgentId;
use statemachine::allocator::Allocate;
use statemachine::quota::{Before, Quota, SetQuotas};
use statemachine::resources::{Name, Scalar};

use super::{FALL_DELAY_MS, OveruseRecorder};
use crate::testing::Rig;

const AGENT: AgentId = AgentId(0);

fn sized(role: &str, millicpus: i64, memory_mb: i64) -> Spec {
    let mut spec = spec(0);
    let needs = Arc::make_mut(&mut spec.needs);
    needs.role = role.into();
    (needs.tasks[0].cpus, needs.tasks[0].mem) = (Scalar(millicpus), Scalar(memory_mb * 1000));
    spec
}

fn array(role: &str, millicpus: i64, memory_mb: i64) -> JobSpec {
    JobSpec {
        task: sized(role, millicpus, memory_mb).into(),
        count: 20,
        parallelism: 20,
        ..job_spec()
    }
}

/// Starts a service of the role `shop` that declares nothing.
fn rig() -> Rig<OveruseRecorder> {
    let mut harness = Harness::new(&["cpus:2;mem:2048"]);
    harness.deploy("/db", sized("shop", 5, 8), Scale::Count(1));
    harness.run(2, |_| ());
    Rig::new(harness)
}

/// Reports the service's excess, and returns the recorded megabytes.
fn report(rig: &mut Rig<OveruseRecorder>, millicpus: u64, memory_mb: u64) -> u64 {
    let excess = (Workload::Service(path("/db")), Overuse { millicpus, memory_mb });
    rig.settle(&[(AGENT, vec![excess])].into());
    rig.harness.state().overused_mb(AGENT)
}

#[test]
fn jobs_stay_out_of_used_memory_until_it_has_been_free_for_a_minute() {
    let mut rig = rig();
    assert_eq!(report(&mut rig, 0, 600), 640);
    rig.harness.start_job("sweep", array("lab", 100, 500));
    rig.fail_over();
    rig.harness.restart_scheduler();
    assert_eq!((report(&mut rig, 0, 0), rig.harness.job_tasks("sweep").len()), (640, 2));
    rig.pass_ms(FALL_DELAY_MS);
    assert_eq!((report(&mut rig, 0, 0), rig.harness.job_tasks("sweep").len()), (0, 4));
}

#[test]
fn jobs_leave_the_used_part_of_their_quota_to_the_services() {
    let mut rig = rig();
    let quota = Quota { limits: [(Name::Mem, Scalar(1_000_000))].into(), ..Quota::default() };
    rig.harness.call(SetQuotas {
        quotas: vec![("shop".into(), quota)],
        force: true,
        before: Before::Any,
    });
    report(&mut rig, 0, 600);
    rig.harness.start_job("sweep", array("shop", 100, 150));
    rig.harness.run(15, |_| ());
    assert_eq!(rig.harness.job_tasks("sweep").len(), 2);
}

#[test]
fn a_framework_loses_its_offer_of_used_memory_and_gets_the_rest() {
    let mut rig = rig();
    rig.harness.host.world.framework(&["spark"]);
    for (used_mb, expected_mb) in [(0, 2040), (600, 1400), (u64::MAX, 0)] {
        report(&mut rig, 0, used_mb);
        rig.harness.call(Allocate::default());
        let offered = rig.harness.cluster().agents[&AGENT].offered.scalar(&Name::Mem);
        assert_eq!(offered, Scalar(expected_mb * 1000));
    }
}

#[test]
fn busy_services_count_for_the_share_of_their_role() {
    let mut rig = rig();
    for _ in 0..2 {
        report(&mut rig, 2000, 0);
        rig.pass_ms(20_000);
    }
    for role in ["shop", "lab"] {
        rig.harness.start_job(role, array(role, 2000, 32));
    }
    rig.harness.add_agent("cpus:18;mem:2048", &[]);
    assert_eq!(["shop", "lab"].map(|job| rig.harness.job_tasks(job).len()), [4, 5]);
}

#[test]
fn idle_containers_fit_whatever_is_in_use() {
    let mut rig = rig();
    report(&mut rig, 0, 2000);
    rig.harness.checks_snapshots = false;
    rig.harness.deploy("/idle", sized("shop", 5, 8), Scale::Count(250));
    rig.harness.run(5, |_| ());
    assert_eq!(rig.harness.instances("/idle").len(), 250);
}

#[test]
fn noise_is_not_journaled() {
    let mut rig = rig();
    let before = rig.harness.host.events.len();
    for sample in 0..100 {
        report(&mut rig, sample % 2 * 200, 600 - sample % 4 * 30);
        rig.pass_ms(10_000);
    }
    assert_eq!(rig.harness.host.events.len(), before + 1);
}
