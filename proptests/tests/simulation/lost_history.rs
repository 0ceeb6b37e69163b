//! Seeds in which restored masters have lost a failover or a move.

use proptests::{failover, volumes};

#[test]
fn a_stateful_instance_stays_where_a_lost_failover_has_put_it() {
    let outcome = failover::run(1_092_594_549_667, None);
    assert!(outcome.violation.is_none() && outcome.transfers == 1, "{outcome:?}");
}

#[test]
fn the_empty_copy_of_a_failed_move_is_released() {
    let outcome = volumes::run(1_092_594_549_969, None);
    assert!(outcome.violation.is_none(), "{outcome:?}");
}
