//! The leader and the agents together stop the users that one judge of the whole cluster would.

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
