//! The rules on which the safety of a lease depends.

use super::*;

const NAME: &str = "/db";

fn peer() -> Peer {
    Peer { address: "b:1".into(), hostname: "b".into(), uses_tls: false }
}

fn hold(epoch: u64, granted: Option<u64>) -> Order {
    Order::Hold { epoch, successor: Some(peer()), granted }
}

/// Executes an order, and returns the duties if they have changed.
fn obey(keeper: &mut Keeper, order: Order, now_ms: u64) -> Option<Duties> {
    let orders = [(NAME.to_owned(), order)].into();
    let duties = keeper.next_duties(&orders);
    if let Some(duties) = &duties {
        keeper.adopt(duties.clone(), now_ms);
    }
    keeper.follow(&orders);
    duties
}

fn started() -> Keeper {
    Keeper::new(Duties::new("ticket".into()), |_| 0, 100, 0)
}

fn status(keeper: &Keeper, now_ms: u64, is_used: bool) -> Status {
    keeper.report(now_ms, |_| is_used).leases[NAME]
}

#[test]
fn a_grant_counts_from_its_request() {
    let mut keeper = started();
    obey(&mut keeper, hold(1, None), 0);
    assert_eq!(keeper.deadlines()[NAME], 0);
    let (first, second) = (keeper.renew(1000).remove(0), keeper.renew(5000).remove(0));
    obey(&mut keeper, hold(1, Some(first.request)), 19_000);
    assert_eq!(keeper.deadlines()[NAME], 1000 + DURATION_MS);
    keeper.accept(&second);
    keeper.accept(&first);
    assert_eq!(keeper.deadlines()[NAME], 5000 + DURATION_MS);
}

#[test]
fn a_grant_to_an_earlier_process_or_epoch_is_ignored() {
    let mut keeper = started();
    let duties = obey(&mut keeper, hold(1, None), 0).expect("a new duty");
    let earlier = keeper.renew(1000).remove(0);
    let mut restarted = Keeper::new(duties, |_| 7000, 900, 2000);
    let own = restarted.renew(2000).remove(0);
    obey(&mut restarted, hold(1, Some(earlier.request)), 2000);
    obey(&mut restarted, hold(2, None), 2000);
    restarted.accept(&own);
    assert_eq!(restarted.deadlines()[NAME], 7000);
    assert_eq!(obey(&mut restarted, Order::Release { epoch: 1 }, 2000), None);
}

#[test]
fn a_lease_is_limited_exactly_while_it_has_a_successor() {
    let mut keeper = started();
    obey(&mut keeper, Order::Hold { epoch: 1, successor: None, granted: None }, 0);
    assert_eq!(keeper.deadlines()[NAME], UNLIMITED);
    obey(&mut keeper, hold(2, None), 50_000);
    assert_eq!(keeper.deadlines()[NAME], 50_000 + DURATION_MS);
}

#[test]
fn a_holder_confirms_a_release_only_after_its_containers_have_ended() {
    let mut keeper = started();
    obey(&mut keeper, hold(1, None), 0);
    obey(&mut keeper, Order::Release { epoch: 1 }, 10);
    assert!(keeper.deadlines().is_empty());
    let holding = Status::Holding { epoch: 1, is_valid: false, is_used: true };
    assert_eq!(status(&keeper, 10, true), holding);
    assert_eq!(status(&keeper, 10, false), Status::Released { epoch: 1, quiet_ms: 10 });
}

#[test]
fn a_successor_counts_its_restart_as_a_grant() {
    let mut keeper = started();
    let order = Order::Guarantee { epoch: 3, ticket: "holder".into() };
    let duties = obey(&mut keeper, order, 0).expect("a new duty");
    assert!(!keeper.grant(NAME, 2, "holder", 10) && !keeper.grant(NAME, 3, "holdes", 10));
    assert!(keeper.grant(NAME, 3, "holder", 4000));
    assert_eq!(status(&keeper, 9000, false), Status::Guaranteeing { epoch: 3, quiet_ms: 5000 });
    let mut restarted = Keeper::new(duties, |_| 0, 900, 10_000);
    obey(&mut restarted, Order::Release { epoch: 3 }, 11_000);
    assert!(!restarted.grant(NAME, 3, "holder", 11_000));
    assert_eq!(status(&restarted, 12_000, false), Status::Released { epoch: 3, quiet_ms: 2000 });
}

#[test]
fn a_successor_retains_a_departure_until_the_holder_returns() {
    let order = || Order::Guarantee { epoch: 3, ticket: "holder".into() };
    for is_own_shutdown in [false, true] {
        let mut keeper = started();
        obey(&mut keeper, order(), 0);
        if is_own_shutdown {
            keeper.leave();
        } else {
            assert!(keeper.note_departure(NAME, 3, true));
        }
        assert!(!keeper.has_left());
        let duties = obey(&mut keeper, order(), 0).expect("the departure is stored");
        assert_eq!(keeper.has_left(), is_own_shutdown);
        let mut restarted = Keeper::new(duties, |_| 0, 900, 0);
        assert_eq!(restarted.report(0, |_| false).departures, [NAME]);
        assert!(restarted.note_departure(NAME, 3, false));
        assert!(restarted.report(0, |_| false).departures.is_empty());
    }
}

#[test]
fn a_relay_delivers_only_the_grant_of_a_request_with_the_ticket_and_epoch() {
    let (mut holder, mut other) = (started(), started());
    obey(&mut holder, hold(1, None), 0);
    let request = holder.renew(1000).remove(0).request;
    let order = Order::Relay { epoch: 1, holder: peer(), ticket: "ticket".into(), granted: None };
    assert_eq!(obey(&mut other, order, 0), None);
    let relay = other.relay(0).remove(0);
    let response = holder.accept_relay((NAME, 1, "ticket"), relay.granted).expect("accepted");
    other.note_relayed(&relay, response);
    assert_eq!(other.report(0, |_| false).relayed[NAME], request);
    for wrong in [(NAME, 2, "ticket"), (NAME, 1, "ticker")] {
        assert_eq!(holder.accept_relay(wrong, Some(request)), None);
    }
    assert_eq!(holder.deadlines()[NAME], 0);
    holder.accept_relay((NAME, 1, "ticket"), Some(request));
    assert_eq!(holder.deadlines()[NAME], 1000 + DURATION_MS);
}
