//! Membership changes (add, remove, replace) complete while schedulers are active.

use proptests::{Action, Plan, Shape, Step, run};

fn check(masters: u8, action: Action, want: &str) {
    let shape = Shape { masters, agents: 1, schedulers: 1, tasks: 3 };
    let plan = Plan { seed: 4, shape, steps: vec![Step { after_ms: 2_000, action }] };
    let outcome = run(&plan, None, true);
    assert_eq!(outcome.violation, None, "{action:?} of {masters}");
    let found = outcome.trace.iter().any(|line| line.contains(want));
    assert!(found, "{action:?} of {masters} leads to {want:?}");
}

#[test]
fn a_master_joins() {
    check(1, Action::AddMaster, "the voters are [0, 1]");
    check(3, Action::AddMaster, "the voters are [0, 1, 2, 3]");
}

#[test]
fn a_master_leaves() {
    check(3, Action::RemoveMaster { pick: 1 }, "the voters are [0, 2]");
    check(1, Action::RemoveMaster { pick: 0 }, "calm");
}

#[test]
fn a_master_is_replaced() {
    for lost in [false, true] {
        check(1, Action::ReplaceMaster { pick: 0, lost }, "the voters are [1]");
        check(3, Action::ReplaceMaster { pick: 2, lost }, "the voters are [0, 1, 3]");
    }
}

#[test]
fn leadership_is_transferred_to_each_master() {
    for pick in 0..3 {
        check(3, Action::HandOver { pick }, &format!("master {pick} decides in term"));
    }
}
