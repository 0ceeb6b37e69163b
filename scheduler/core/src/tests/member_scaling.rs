//! Members leave their set in turn, also beside an update or a failure.

use proptest::prelude::*;
use statemachine::TaskState;

use super::members::{running, store};
use super::{fingerprints, outcome};
use crate::model::{Origin, Outcome, Scale, Spec, StopCause};
use crate::testing::Harness;

fn slots(harness: &Harness) -> Vec<u32> {
    let instances = harness.instances("db");
    let mut all: Vec<u32> =
        instances.iter().filter(|it| it.accepts_traffic()).map(|it| it.slot()).collect();
    all.sort_unstable();
    all
}

fn definition(fingerprint: u64, is_compose: bool) -> Spec {
    Spec { origin: is_compose.then_some(Origin::Compose), ..store(fingerprint) }
}

#[test]
fn surplus_members_leave_for_good_before_the_others_are_updated() {
    for (is_compose, from, to) in [(true, 3, 2), (true, 5, 3), (false, 3, 2), (false, 5, 3)] {
        let mut harness = running(definition(1, is_compose), from);
        harness.run(10, |_| ());
        let update = harness.deploy("db", definition(2, is_compose), Scale::Count(to));
        harness.run(60, |it| {
            let instances = it.instances("db");
            let mut stopping =
                instances.iter().filter(|own| !own.is_stopped() && own.stopping.is_some());
            if let Some(own) = stopping.next() {
                assert_eq!(own.is_stopped_for(StopCause::Surplus), own.slot() > to);
                assert!(stopping.next().is_none());
            }
            assert!(it.serving("db") + 1 >= to as usize);
        });
        assert_eq!(outcome(&harness, update), Some(Outcome::Succeeded));
        assert_eq!(slots(&harness), Vec::from_iter(1..=to));
        assert_eq!(fingerprints(&harness, "db").iter().filter(|it| **it == 2).count(), to as usize);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn a_file_keeps_its_lowest_slots_whichever_member_has_crashed(
        (crashed, to, fingerprint) in (1..=5_u32, 1..=4_u32, 1..=2_u64),
    ) {
        let mut harness = running(definition(1, true), 5);
        harness.run(10, |_| ());
        let instances = harness.instances("db");
        let victim = instances.iter().find(|it| it.slot() == crashed).expect("a member");
        harness.report(&victim.tasks[0].id, TaskState::Failed, None);
        let update = harness.deploy("db", definition(fingerprint, true), Scale::Count(to));
        prop_assert!(harness.serving("db") >= 4 || crashed > to);
        harness.run(80, |_| ());
        prop_assert_eq!(outcome(&harness, update), Some(Outcome::Succeeded));
        prop_assert_eq!(slots(&harness), Vec::from_iter(1..=to));
    }
}
