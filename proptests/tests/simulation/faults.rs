//! Storage and upgrade faults take effect, and the cluster survives them.

use proptests::{Action, Plan, Shape, Step, run};

fn check(steps: &[(u64, Action)], expected: &[&str]) {
    let shape = Shape { masters: 3, agents: 1, schedulers: 1, tasks: 12 };
    let steps = steps.iter().map(|&(after_ms, action)| Step { after_ms, action }).collect();
    let outcome = run(&Plan { seed: 1, shape, steps }, None, true);
    assert_eq!(outcome.violation, None);
    let mut lines = outcome.trace.iter();
    for text in expected {
        assert!(lines.any(|line| line.contains(text)), "no {text:?} in the order {expected:?}");
    }
}

#[test]
fn a_restored_master_adopts_the_agent() {
    check(
        &[(2_000, Action::Restore { after_ms: 15_000 }), (15_000, Action::Reconcile { pick: 0 })],
        &["is restored", "AgentAdopted"],
    );
}

#[test]
fn all_masters_lose_power_during_a_commit() {
    check(
        &[(2_000, 0), (0, 1), (0, 2)]
            .map(|(after_ms, pick)| (after_ms, Action::TearWrite { pick })),
        &["master 2 dies", "master 2 starts", "decides in term"],
    );
}

#[test]
fn the_feature_level_rises_after_the_last_upgrade() {
    check(
        &[(0, Action::HoldFeatureLevel { pick: 2, level: 7, for_ms: 1_900 })],
        &["master 2 dies", "FeatureLevelRaised"],
    );
}

#[test]
fn a_reverted_master_is_rebuilt_once_the_third_master_is_back() {
    check(
        &[
            (1_500, Action::HandOver { pick: 0 }),
            (500, Action::RevertDisk { pick: 1, after_ms: 1_000 }),
            (0, Action::CrashMaster { pick: 2, down_ms: 4_500 }),
            (5_000, Action::Reconcile { pick: 0 }),
        ],
        &["is reverted", "has detected its reversion", "master 2 starts", "master 1 is rebuilt"],
    );
}
