//! The spread of replicas while hosts come and go.

use proptests::placement::spread::{BUGS, run};

#[test]
fn the_spread_is_kept_and_restored() {
    let moves: usize = (0..8)
        .map(|seed| run(seed, None).unwrap_or_else(|violation| panic!("seed {seed}: {violation}")))
        .sum();
    assert!(moves > 0);
}

#[test]
fn planted_bugs_are_detected() {
    for (bug, invariant) in BUGS {
        assert!(
            (0..30).any(|seed| run(seed, Some(bug))
                .is_err_and(|violation| violation.invariant == invariant)),
            "{bug}"
        );
    }
}
