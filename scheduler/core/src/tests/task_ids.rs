//! A stateful instance repeats no task id, even if it returns from a backup of its volumes.

use platform_state::backups::{Command, Phase};
use statemachine::Time;

use super::stateful::database;
use super::transfers::{request, running, save, serving_on, start, unit};
use crate::model::Scale;
use crate::services::{self, Change};
use crate::testing::{Harness, path};
use crate::volumes::transfers::plan_restore;

#[test]
fn the_restored_volume_of_a_deleted_service_repeats_no_task_id() {
    for keeps_volumes in [false, true] {
        let mut harness = running(database(1, 100));
        let task = |harness: &Harness| harness.instances("a/db")[0].tasks[0].id.clone();
        let mut tasks = vec![task(&harness)];
        for fingerprint in 2..4 {
            harness.deploy("a/db", database(fingerprint, 100), Scale::Count(1));
            harness.run(10, |_| ());
            tasks.push(task(&harness));
        }
        let (all, id) = ([unit(&harness)], harness.instances("a/db")[0].id);
        let agent = all[0].agent().expect("an owner");
        save(&mut harness, "ab", all[0].protected(agent));
        let (mut transfers, _) =
            plan_restore(harness.state(), harness.cluster(), &all, ("/a", Time(0)..=Time(1)));

        let change = Change { deleted: vec![path("a/db")], keeps_volumes, ..Change::default() };
        harness.request(&services::Command::Change(change)).expect("deleted");
        harness.run(5, |_| ());
        if keeps_volumes {
            harness.request(&services::Command::Wipe(vec![(path("a/db"), id)])).expect("wiped");
            harness.run(5, |_| ());
        }
        assert!(!harness.state().is_known_reservation(id));

        let number = start(&mut harness, transfers.remove(0));
        for phase in [Phase::Stopping(agent), Phase::Installing(agent), Phase::Done(agent)] {
            request(&mut harness, Command::AdvanceTransfer { number, phase })
                .expect("the next phase");
        }
        harness.deploy("a/db", database(1, 100), Scale::Count(1));
        assert_eq!((serving_on(&mut harness), harness.instances("a/db")[0].id), (vec![agent], id));
        assert!(!tasks.contains(&task(&harness)), "{tasks:?}");
    }
}
