//! The order of evictions, in examples and on generated hosts.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::Kind::{Borrower, Foreign, Job, Service, UndeclaredJob};
use super::*;

/// An id that begins with the letter of its namespace, a kind, and the used and reserved megabytes.
type Row = (&'static str, Kind, u64, u64);

/// Starts the containers in order.
fn host(rows: &[Row]) -> Vec<Consumer<'static>> {
    let started = rows.iter().zip(0..);
    started
        .map(|(&(id, kind, used, reserved), start_order)| Consumer {
            id,
            kind,
            namespace: &id[..1],
            used,
            reserved,
            start_order,
        })
        .collect()
}

#[track_caller]
fn check(rows: &[Row], deficit: u64, expected: &[&str]) {
    let found: Vec<_> = host_victims(&host(rows), deficit).iter().map(|victim| victim.id).collect();
    assert_eq!(found, expected);
}

#[test]
fn the_youngest_jobs_yield_to_a_growing_service() {
    let rows = [
        ("a-db", Service, 900, 8),
        ("b1", Job, 200, 250),
        ("b2", Job, 200, 250),
        ("c", Borrower, 50, 50),
    ];
    check(&rows, 50, &["c"]);
    check(&rows, 100, &["c", "b2"]);
    check(&rows, 450, &["c", "b2", "b1"]);
    check(&rows, 451, &["c", "a-db"]);
    check(&rows, 1000, &[]);
}

#[test]
fn later_services_displace_another_namespace_only_up_to_an_equal_share() {
    check(&[("b", Job, 500, 500), ("a1", Service, 300, 8), ("a2", Service, 200, 8)], 10, &["b"]);
    check(&[("b", Job, 400, 500), ("a1", Service, 300, 8), ("a2", Service, 200, 8)], 10, &["a1"]);
    check(&[("a-job", Job, 50, 50), ("b", Job, 400, 500), ("a1", Service, 500, 8)], 10, &["a-job"]);
    check(
        &[
            ("c-db", Service, 300, 8),
            ("b", Job, 200, 200),
            ("a1", Service, 250, 8),
            ("a2", Service, 200, 8),
        ],
        10,
        &["a1"],
    );
}

#[test]
fn a_task_above_its_reservation_goes_before_one_within() {
    check(&[("a-db", Service, 900, 8), ("b1", Job, 300, 250), ("b2", Job, 250, 250)], 10, &["b1"]);
    check(&[("c", Foreign, 120, 100), ("b", Job, 250, 250)], 10, &["c"]);
}

#[test]
fn batch_that_declares_nothing_goes_before_a_larger_database() {
    let rows =
        [("a-db", Service, 500, 8), ("a-job", Job, 50, 50), ("a-run", UndeclaredJob, 200, 8)];
    check(&rows, 50, &["a-job"]);
    check(&rows, 60, &["a-run"]);
    check(
        &[("a-db", Service, 400, 8), ("b1", Service, 300, 8), ("b2", Service, 200, 8)],
        10,
        &["b1"],
    );
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn evictions_end_the_shortage_in_order_or_kill_nothing(
        drawn in prop::collection::vec((prop::sample::select(vec![Borrower, Job, Service, Foreign]), 1_u64..300, 0_u64..200), 0..8),
        deficit in 1_u64..400,
    ) {
        let ids = ["a1", "b1", "c1", "a2", "b2", "a3", "b3", "a4"];
        let rows: Vec<_> = ids.into_iter().zip(drawn).map(|(id, (kind, used, reserved))| (id, kind, used, reserved)).collect();
        let all = host(&rows);
        let chosen = host_victims(&all, deficit);
        prop_assert_eq!(chosen.is_empty(), reclaimable(&all) < deficit);
        prop_assert!(chosen.is_empty() || chosen.iter().map(|victim| victim.used).sum::<u64>() >= deficit);
        let of = |kind| all.iter().filter(move |consumer| consumer.kind == kind);
        let batch: u64 = of(Job).chain(of(Borrower)).map(Consumer::relief).sum();
        for victim in chosen.iter().filter(|victim| victim.kind != Borrower) {
            prop_assert!(of(Borrower).all(|borrower| chosen.contains(borrower)));
            prop_assert!(victim.excess() > 0 || victim.kind == Job && of(Service).any(|service| service.excess() > 0));
            let was_first = of(Job).all(|job| job.start_order > victim.start_order);
            prop_assert!(victim.kind != Service || !was_first || batch < deficit, "batch got a service evicted");
        }
    }
}
