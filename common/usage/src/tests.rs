//! The leader and the agents together stop the users that one judge of the whole cluster would.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;

const RESERVED: u64 = 10;

fn usage(users: &[u64]) -> Usage {
    Usage::new(users.iter().sum(), users.iter().map(|used| used.saturating_sub(RESERVED)))
}

fn stopped(users: &[u64], deficit: u64) -> Vec<u64> {
    heaviest(users.iter().map(|used| (used.saturating_sub(RESERVED), *used)), deficit)
}

#[test]
fn only_the_heaviest_users_above_their_reservations_are_stopped() {
    let users = [10, 15, 90, 40];
    assert!(stopped(&users, 0).is_empty());
    assert_eq!(stopped(&users, 80), [90]);
    assert_eq!(stopped(&users, 81), [90, 40]);
    assert_eq!(stopped(&users, u64::MAX), [90, 40, 15]);
}

#[test]
fn every_placement_stops_the_same_users_once() {
    let users = [4, 10, 17, 25, 60, 61];
    for (placement, quota) in (0..64).flat_map(|bits| (65..190).map(move |quota| (bits, quota))) {
        let hosts = [0, 1].map(|host| {
            let own = (0..users.len()).filter(|index| (placement >> *index) & 1_usize == host);
            own.map(|index| users[index]).collect::<Vec<u64>>()
        });
        let (first, second) = (usage(&hosts[0]), usage(&hosts[1]));
        let budget = Budget::divide(quota, 5, &[("0".into(), &first), ("1".into(), &second)]);
        let mut all = Vec::new();
        for (agent, own) in ["0", "1"].into_iter().zip(&hosts) {
            let used: u64 = own.iter().sum();
            let victims = stopped(own, budget.deficit(agent, used));
            assert_eq!(budget.deficit(agent, used - victims.iter().sum::<u64>()), 0);
            all.extend(victims);
        }
        all.sort_by_key(|used| Reverse(*used));
        assert_eq!(all, stopped(&users, (users.iter().sum::<u64>() + 5).saturating_sub(quota)));
    }
}

#[test]
fn many_light_users_do_not_outweigh_a_heavy_one() {
    let (light, heavy) = (usage(&[12; 100]), usage(&[50]));
    let deficits = |quota| {
        let budget = Budget::divide(quota, 0, &[("0".into(), &light), ("1".into(), &heavy)]);
        (budget.deficit("0", 1200), budget.deficit("1", 50))
    };
    assert_eq!((deficits(1240), deficits(1100)), ((0, 10), (110, 40)));
}

#[test]
fn a_layer_counts_once_and_only_a_new_one_is_rejected() {
    let layers =
        |all: &[(&str, u64)]| all.iter().map(|(name, size)| ((*name).into(), *size)).collect();
    let first = Usage { layers: layers(&[("base", 50), ("a", 10)]), ..usage(&[30]) };
    let second = Usage { layers: layers(&[("base", 50), ("b", 20)]), ..usage(&[]) };
    let budget = |quota| Budget::divide(quota, 5, &[("0".into(), &first), ("1".into(), &second)]);
    assert_eq!([115, 110].map(|quota| budget(quota).deficit("0", 30)), [0, 5]);
    let larger = layers(&[("base", 50), ("c", 16)]);
    assert_eq!([101, 100].map(|quota| budget(quota).exceeded_by(&larger)), [None, Some(101)]);
    assert_eq!(budget(1).exceeded_by(&first.layers), None);
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    /// Each user has a reservation and a usage. An agent can have more users than its report lists.
    #[test]
    fn no_user_within_its_reservation_is_a_victim(
        hosts in vec(vec((0..60_u64, 0..100_u64), 0..24), 1..5),
        pushed in 0..100_u64,
        percent in 0..120_u64,
    ) {
        let excess = |(reserved, used): &(u64, u64)| used.saturating_sub(*reserved);
        let sum = |users: &[(u64, u64)]| users.iter().map(|(_, used)| used).sum::<u64>();
        let usages: Vec<Usage> = hosts.iter().map(|own| Usage::new(sum(own), own.iter().map(excess))).collect();
        let agents: Vec<_> = usages.iter().enumerate().map(|(number, it)| (number.to_string(), it)).collect();
        let total = pushed + sum(&hosts.concat());
        let quota = total * percent / 100;
        let budget = Budget::divide(quota, pushed, &agents);
        let (mut victims, mut survivors) = (Vec::new(), Vec::new());
        for (own, (agent, _)) in hosts.iter().zip(&agents) {
            let chosen = heaviest(own.iter().map(excess).zip(0..), budget.deficit(agent, sum(own)));
            let (stopped, left): (Vec<_>, Vec<_>) = own.iter().zip(0..).partition(|(_, it)| chosen.contains(it));
            let lightest = stopped.iter().map(|(user, _)| excess(user)).min().unwrap_or(u64::MAX);
            prop_assert!(lightest > 0, "a victim is within its reservation");
            prop_assert!(left.iter().all(|(user, _)| excess(user) <= lightest), "a heavier user survives");
            victims.extend(stopped.into_iter().map(|(user, _)| *user));
            survivors.extend(left.into_iter().map(|(user, _)| *user));
        }
        prop_assert!(total > quota || victims.is_empty(), "the quota was not exceeded");
        let is_relieved = pushed + sum(&survivors) <= quota;
        prop_assert!(is_relieved || survivors.iter().all(|user| excess(user) == 0), "the quota stays exceeded");
    }
}

#[test]
fn jobs_on_another_agent_yield_before_a_service() {
    let (service, jobs) =
        (usage(&[110]), Usage { used: 200, requeueable: Some(200), ..Usage::default() });
    for (quota, expected) in [(310, 0), (280, 30), (150, 100)] {
        let budget = Budget::divide(quota, 0, &[("0".into(), &service), ("1".into(), &jobs)]);
        assert_eq!((budget.deficit("0", 110), budget.assigned_deficit("1", 200)), (0, expected));
    }
}

proptest::proptest! {
    #[test]
    fn more_services_gain_no_weight_and_declaring_less_never_pays(reserved in proptest::collection::vec(0_u64..1500, 1..300)) {
        let weight = |own: u64| crate::load::weight(own, 1000, reserved.len() as f64);
        assert!(reserved.iter().map(|own| weight(*own) - own).sum::<u64>() <= 1000);
        assert!(reserved.iter().all(|own| weight(*own) <= weight(own + 1)));
    }
}
