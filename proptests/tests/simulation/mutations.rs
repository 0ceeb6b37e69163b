//! Mutation tests: the simulation detects the planted bugs that appear within seconds of virtual time.
//! `cargo run --release -p proptests -- --bugs` runs all planted bugs.

use proptests::bug::{Bug, Hunt};

fn check(bugs: &[Bug]) {
    for bug in bugs {
        let hunt = Hunt { bug: *bug, seed: 0, seeds: 1 };
        let caught = hunt.catch().unwrap_or_else(|| panic!("{bug:?} is not found"));
        assert!(caught.is_expected(*bug), "{bug:?}: {}", caught.violation);
    }
}

#[test]
fn bugs_of_the_journal() {
    check(&[
        Bug::SendBeforeCommit,
        Bug::AnswerOnReceipt,
        Bug::DecidesTooEarly,
        Bug::VoteForgotten,
        Bug::CutByOldNews,
        Bug::LearnersCount,
        Bug::RemovedVote,
        Bug::DamageTaken,
        Bug::FullDiskConfirmed,
        Bug::SnapshotWithoutLastBatch,
        Bug::ReplicaSkipsEvents,
    ]);
}

#[test]
fn bugs_of_the_state_machine() {
    check(&[
        Bug::DeadlinesForgotten,
        Bug::TicksEarly,
        Bug::OffersRepeated,
        Bug::FilterLost,
        Bug::OffersNotRetold,
        Bug::IdsStartAnew,
        Bug::OperationAppliedTwice,
        Bug::UpdateToldAgain,
        Bug::StateGoesBack,
    ]);
}

#[test]
fn bugs_of_masters_and_agents() {
    check(&[Bug::AcknowledgedByMaster]);
}
