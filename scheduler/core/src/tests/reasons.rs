//! The reasons of work that a claim or a guarantee holds back.

use statemachine::quota::{Before, Quota, SetQuotas};
use statemachine::resources::{Name, Scalar};

use super::{reason, with_needs};
use crate::model::{Scale, Spec};
use crate::services::Command;
use crate::testing::{Harness, spec};

#[test]
fn a_claim_for_other_work_is_named() {
    let mut harness = Harness::new(&["cpus:4;mem:4096"]);
    let framework = harness.host.world.framework(&["batch"]);
    harness.host.world.launch(framework, "victim", "cpus:2;mem:100");
    harness
        .request(&Command::SetPreemptible { role: "batch".into(), priority: Some(0) })
        .expect("accepted");
    let urgent = with_needs(Spec { priority: 5, ..spec(1) }, |it| it.tasks[0].cpus = Scalar(3000));
    harness.deploy("api", urgent, Scale::Count(1));
    harness.deploy("small", spec(1), Scale::Count(1));
    let expected =
        "none of 1 agents is suitable: 1 claimed by a preemption for service /api (such as node-0)";
    assert_eq!(reason(&harness, "small").as_deref(), Some(expected));
}

#[test]
fn the_guarantee_of_another_role_is_named() {
    let mut harness = Harness::new(&["cpus:4;mem:4096"]);
    let quota = Quota { guarantees: [(Name::Cpus, Scalar(4000))].into(), ..Quota::default() };
    harness.call(SetQuotas {
        quotas: vec![("prod".into(), quota)],
        force: true,
        before: Before::Any,
    });
    harness.deploy("web", spec(1), Scale::Count(1));
    assert_eq!(harness.instances("web").len(), 0);
    let expected = "the unused resources are held back for the quota guarantee of role 'prod'";
    assert_eq!(reason(&harness, "web").as_deref(), Some(expected));
}
