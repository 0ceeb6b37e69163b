//! Tests of what keeps a role at its limit, or a namespace's schedulers, from harming others.

use crate::FrameworkId;
use crate::framework::Teardown;
use crate::offer::{Decline, TENANT_OFFER_TIMEOUT_MS};
use crate::quota::{Before, Quota, SetQuotas};
use crate::resources::{Name, Scalar};
use crate::testing::{World, resources};

fn decline(world: &mut World, framework: FrameworkId) {
    let offers = world.offers(framework);
    world.must(Decline { framework, offers, refuse_seconds: Some(0.0) });
}

fn holders(world: &World) -> Vec<FrameworkId> {
    world.state.offers.values().map(|offer| offer.framework).collect()
}

/// Returns an agent of 14 CPUs, and a framework whose role is limited to 2.
fn capped(agent: &str) -> (World, FrameworkId) {
    let mut world = World::new();
    world.agent(agent);
    let quota = Quota { limits: [(Name::Cpus, Scalar(2000))].into(), ..Quota::default() };
    world.must(SetQuotas {
        quotas: vec![("capped".into(), quota)],
        force: false,
        before: Before::Any,
    });
    let capped = world.framework(&["capped"]);
    (world, capped)
}

#[test]
fn a_role_at_its_cpu_limit_is_not_offered_the_memory() {
    let (mut world, capped) = capped("cpus:14;mem:4096");
    world.run(capped, "cpus:2;mem:64");
    world.allocate();
    assert_eq!(holders(&world), []);
    let other = world.framework(&["other"]);
    world.allocate();
    assert_eq!(
        world.state.offers[&world.offers(other)[0]].resources,
        resources("cpus:12;mem:4032")
    );
}

#[test]
fn cpus_wait_for_the_memory_that_another_offer_has() {
    let (mut world, capped) = capped("cpus:14;mem:4096");
    let other = world.framework(&["other"]);
    for _ in 0..2 {
        world.allocate();
        assert_eq!(holders(&world), [capped]);
    }
    decline(&mut world, capped);
    world.allocate();
    assert_eq!(
        world.state.offers[&world.offers(other)[0]].resources,
        resources("cpus:14;mem:4096")
    );
}

#[test]
fn a_role_at_its_limit_is_still_offered_its_reservations() {
    let (mut world, capped) = capped("cpus:14;mem:4096;disk(capped):100");
    world.run(capped, "cpus:2;mem:64");
    world.allocate();
    assert_eq!(holders(&world), [capped]);
}

#[test]
fn only_the_offers_of_namespaces_time_out_by_default() {
    let mut world = World::at_latest_level();
    world.agent("cpus:1;mem:64");
    world.agent("cpus:1;mem:64");
    let (tenant, other) = (world.tenant("shop"), world.framework(&["a"]));
    world.allocate();
    world.pass_ms(TENANT_OFFER_TIMEOUT_MS - 1);
    assert_eq!(holders(&world), [other, tenant]);
    world.pass_ms(1);
    assert_eq!(holders(&world), [other]);
}

/// Without the penalty, each framework of the namespace would have its turn before the one with a larger share.
#[test]
fn a_namespace_that_keeps_offers_ranks_last_for_a_while() {
    for (kept_ms, turns) in [(TENANT_OFFER_TIMEOUT_MS, 1), (2000, 4), (200, 10)] {
        let mut world = World::at_latest_level();
        world.agent("cpus:4;mem:4096");
        let other = world.tenant("blog");
        world.run(other, "cpus:1;mem:64");
        let hoarders: Vec<_> = (0..10).map(|_| world.tenant("shop")).collect();
        for turn in 0..turns {
            world.allocate();
            let holder = holders(&world)[0];
            assert!(hoarders.contains(&holder), "turn {turn} of {kept_ms} ms");
            world.pass_ms(kept_ms);
            decline(&mut world, holder);
        }
        world.allocate();
        assert_eq!(holders(&world), [other], "{kept_ms} ms");
        assert_eq!(world.state.book.hoarding.demoted(world.now).is_empty(), kept_ms == 200);
        world.must(Teardown { framework: other });
        world.allocate();
        assert_eq!(holders(&world).len(), 1, "it gets what no other framework wants");
        assert!(world.state.book.hoarding.demoted(world.now.after_ms(40_000)).is_empty());
    }
}

#[test]
fn the_frameworks_of_a_namespace_displace_only_their_own_history() {
    let mut world = World::at_latest_level();
    let others = [world.tenant("blog"), world.framework(&["a"])];
    let own: Vec<_> = (0..60).map(|_| world.tenant("shop")).collect();
    for framework in others.into_iter().chain(own) {
        world.must(Teardown { framework });
    }
    let retained: Vec<_> =
        world.state.completed_frameworks.iter().map(|it| it.framework.id).collect();
    assert_eq!((retained.len(), &retained[..2]), (50, &others[..]));
}
