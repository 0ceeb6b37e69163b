//! Mutation tests: the simulation detects a sample of the planted bugs in each component.
//! `cargo run --release -p proptests -- --bugs` runs all planted bugs.

use proptests::bug::{Bug, Hunt};
use proptests::shrink::shrink;
use proptests::{Action, Plan, Shape, Step};

fn check(bugs: &[Bug]) {
    for bug in bugs {
        let hunt = Hunt { bug: *bug, seed: 0, seeds: 10 };
        let caught = hunt.catch().unwrap_or_else(|| panic!("{bug:?} is not found"));
        assert!(caught.is_expected(*bug), "{bug:?}: {}", caught.violation);
    }
}

#[test]
fn journal_bugs_are_detected() {
    check(&[Bug::AnswerBeforeSync, Bug::ShortHeartbeatDeadline]);
}

#[test]
fn bugs_in_the_rebuild_of_a_reverted_master_are_detected() {
    check(&[Bug::RevertedMemberVotes, Bug::ReversionForgotten]);
}

#[test]
fn state_machine_bugs_are_detected() {
    check(&[Bug::OffersRepeated, Bug::OperationAppliedTwice, Bug::StateGoesBack]);
}

#[test]
fn master_and_agent_bugs_are_detected() {
    check(&[Bug::SendBeforeCommit, Bug::LevelRaisedEarly, Bug::VolumeLostAfterRestore]);
}

#[test]
fn certificate_and_webhook_bugs_are_detected() {
    check(&[Bug::OrderValidatedBeforeCommit, Bug::DeliveryConfirmedEarly, Bug::OutageEndsEarly]);
}

#[test]
fn bugs_of_restores_and_holds_are_detected() {
    check(&[Bug::RestoreNeedsNoConfirmation, Bug::AdoptedImageIgnored, Bug::LargerRoleUnbound]);
}

#[test]
fn a_failing_plan_shrinks_to_its_cause() {
    let crash = Action::CrashAgent { pick: 0, down_ms: 100 };
    let actions = [Action::Reconcile { pick: 0 }, Action::WeighRole { pick: 0, weight: 2 }, crash];
    let steps = actions.map(|action| Step { after_ms: 800, action }).into();
    let plan =
        Plan { seed: 1, shape: Shape { masters: 1, agents: 1, schedulers: 2, tasks: 4 }, steps };
    assert_eq!(
        shrink(&plan, Some(Bug::LaunchesForgotten), 10).steps,
        [Step { after_ms: 2_400, action: crash }]
    );
}
