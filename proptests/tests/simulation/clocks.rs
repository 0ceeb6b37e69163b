//! Wrong clocks: a step has no effect, and a journal that is ahead converges.

use proptests::bug::Hunt;
use proptests::{Action, Bug, Plan, Shape, Step, run};

const MONTH_S: i32 = 30 * 86_400;

/// Runs the steps, and checks that the trace has the expected lines in order. Returns the trace.
fn check(masters: u8, steps: &[(u64, Action)], expected: &[&str]) -> Vec<String> {
    let shape = Shape { masters, agents: 1, schedulers: 1, tasks: 6 };
    let steps = steps.iter().map(|&(after_ms, action)| Step { after_ms, action }).collect();
    let outcome = run(&Plan { seed: 1, shape, steps }, None, true);
    assert_eq!(outcome.violation, None);
    let mut lines = outcome.trace.iter();
    for text in expected {
        assert!(lines.any(|line| line.contains(text)), "no {text:?} in the order {expected:?}");
    }
    outcome.trace
}

#[test]
fn a_master_that_restarts_with_a_wrong_clock_leads_with_the_majoritys_time() {
    for offset_s in [MONTH_S, -MONTH_S] {
        let steps = [
            (3_000, Action::StepClock { pick: 1, offset_s, for_ms: 20_000 }),
            (0, Action::CrashMaster { pick: 1, down_ms: 100 }),
            (5_000, Action::HandOver { pick: 1 }),
            (10_000, Action::Reconcile { pick: 0 }),
        ];
        check(3, &steps, &["master 1 dies", "master 1 decides", "is committed"]);
    }
}

#[test]
fn a_single_master_ignores_a_short_step_in_either_direction() {
    for offset_s in [MONTH_S, -MONTH_S] {
        let step = Action::StepClock { pick: 0, offset_s, for_ms: 30_000 };
        let trace = check(1, &[(2_000, step), (40_000, Action::Reconcile { pick: 0 })], &[]);
        assert_eq!(trace.iter().filter(|line| line.contains("decides in term")).count(), 1);
    }
}

#[test]
fn a_single_master_follows_a_lasting_step_and_converges_after_its_correction() {
    let step = Action::StepClock { pick: 0, offset_s: 40, for_ms: 320_000 };
    let steps = [(2_000, step), (800_000, Action::Reconcile { pick: 0 })];
    check(1, &steps, &["no longer leads", "the journal is ahead", "time has converged"]);
}

#[test]
fn a_leader_that_trusts_its_own_clock_is_detected() {
    let caught = Hunt { bug: Bug::OwnClockTrusted, seed: 0, seeds: 3 }.catch().expect("detected");
    assert!(caught.is_expected(Bug::OwnClockTrusted), "{}", caught.violation);
}

#[test]
fn a_master_that_joins_a_single_voter_ignores_the_same_step() {
    for offset_s in [MONTH_S, -MONTH_S] {
        let steps = [
            (2_000, Action::StepClock { pick: 0, offset_s, for_ms: 60_000 }),
            (1_000, Action::AddMaster),
            (10_000, Action::HandOver { pick: 1 }),
            (10_000, Action::Reconcile { pick: 0 }),
        ];
        check(1, &steps, &["master 1 decides", "is committed", "calm"]);
    }
}
