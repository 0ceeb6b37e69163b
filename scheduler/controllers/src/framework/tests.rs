use scheduler_core::testing::Harness;

use super::testing::Rig;
use super::*;

/// While its report is true, it repeats one order and one timer. It publishes the ends of the order, and the timer.
#[derive(Default)]
struct Repeater(Vec<Status<u8>>);

impl Controller for Repeater {
    type Reports = bool;
    type Order = ();
    type Outcome = u8;
    type Output = (Vec<Status<u8>>, bool);
    const NAME: &str = "repeater";

    fn step(&mut self, round: &mut Round<'_, (), u8>, is_on: &bool) -> Self::Output {
        let status = is_on.then(|| round.order("work", 1000, || ()));
        self.0.extend(status.filter(|status| *status != Status::Running));
        (self.0.clone(), *is_on && round.has_lasted("on", 300))
    }
}

#[test]
fn an_order_ends_once_with_its_outcome_or_at_its_deadline() {
    let mut rig = Rig::<Repeater>::new(Harness::new(&[]));
    rig.settle(&true);
    rig.complete(|()| true, 7);
    assert_eq!(rig.settle(&true).0, [Status::Done(7)]);
    let second = rig.orders.clone();
    rig.pass_ms(999);
    rig.settle(&true);
    assert_eq!((&rig.orders, rig.wake_in_ms), (&second, Some(1)));
    rig.pass_ms(1);
    assert_eq!(rig.settle(&true).0, [Status::Done(7), Status::TimedOut]);
    assert!(rig.orders.len() == 1 && rig.orders != second);
}

#[test]
fn orders_and_timers_that_are_not_repeated_are_dropped() {
    let mut rig = Rig::<Repeater>::new(Harness::new(&[]));
    rig.settle(&true);
    rig.pass_ms(200);
    rig.settle(&false);
    assert_eq!((rig.orders.len(), rig.wake_in_ms), (0, None));
    rig.settle(&true);
    rig.pass_ms(299);
    assert_eq!((rig.settle(&true).1, rig.wake_in_ms), (false, Some(1)));
    rig.pass_ms(1);
    assert!(rig.settle(&true).1);
}
