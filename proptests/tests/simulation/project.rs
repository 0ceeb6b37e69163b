//! A Compose project keeps its data, its single writer and its order.

use proptests::{Action, Plan, ProjectChange, Release, Revision, Shape, Step, run};

fn up(database: u8, revision: Revision) -> Action {
    Action::ChangeProject { change: ProjectChange::Up(Revision { database, ..revision }) }
}

/// Runs the actions 12 seconds apart. Returns the services that start a process before the faults end.
fn starts(actions: &[Action]) -> String {
    let actions = actions.iter().chain(&[Action::Reconcile { pick: 0 }]);
    let steps = actions.map(|&action| Step { after_ms: 12_000, action }).collect();
    let shape = Shape { masters: 1, agents: 2, schedulers: 1, tasks: 0 };
    let outcome = run(&Plan { seed: 1, shape, steps }, None, true);
    assert_eq!(outcome.violation, None);
    let lines = outcome.trace.iter().take_while(|line| !line.contains("calm"));
    let names = lines.filter_map(|line| line.split_once("launches wiki_")?.1.split('.').next());
    names.collect::<Vec<_>>().join(" ")
}

#[test]
fn a_renamed_database_starts_only_if_its_orphan_is_removed() {
    let good = Revision::default();
    let actions = [up(0, good), up(1, Revision { keeps_orphans: true, ..good }), up(2, good)];
    assert_eq!(starts(&actions), "db migrate web web store migrate web web");
}

#[test]
fn a_failed_step_undoes_a_rename_and_leaves_the_servers_alone() {
    let good = Revision::default();
    let failing = Revision { step: Release::Crashing, rolls_back: true, ..good };
    assert_eq!(starts(&[up(0, good), up(1, failing)]), "db migrate web web postgres migrate db");
}

#[test]
fn a_restore_from_before_a_rename_starts_no_second_writer() {
    let (good, wait) = (Revision::default(), Action::Reconcile { pick: 0 });
    let actions = [up(0, good), Action::Restore { after_ms: 30_000 }, up(1, good), wait, wait];
    assert_eq!(starts(&actions), "db migrate web web postgres migrate web web");
}
