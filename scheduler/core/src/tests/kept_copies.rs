//! Putting a kept copy back.

use platform_state::backups::{Command, Phase, Source, Transfer, Volume};
use statemachine::Time;

use super::stateful::database;
use super::transfers::{request, restores, running, save, serving_on, start, unit};
use crate::Host as _;
use crate::testing::Harness;
use crate::volumes::kept::{Cause, Kept, plan_reinstatement, reinstated_at, replaced_last};

fn complete(harness: &mut Harness, transfer: Transfer) -> u64 {
    let (target, number) = (transfer.phase.target().expect("a target"), start(harness, transfer));
    for phase in [Phase::Stopping, Phase::Installing, Phase::Done] {
        request(harness, Command::AdvanceTransfer { number, phase: phase(target) })
            .expect("the next phase");
        serving_on(harness);
    }
    number
}

/// Returns a database that was restored, its volume, and the copy that the restore has left.
fn restored() -> (Harness, Volume, Kept) {
    let mut harness = running(database(1, 100));
    let agent = unit(&harness).agent().expect("an owner");
    let volume = unit(&harness).protected(agent).remove(0);
    save(&mut harness, "saved", vec![volume.clone()]);
    let transfer = restores(&harness, "/a").remove(0);
    let number = complete(&mut harness, transfer);
    let transfer = &harness.state().platform.backups.transfers[&number];
    let copy = Kept {
        agent,
        id: "replaced".into(),
        volume: volume.id().into(),
        role: None,
        arrival: Some(transfer.arrival(number).as_str().into()),
        is_intact: true,
        cause: Cause::Transfer,
        at: transfer.at,
    };
    (harness, volume, copy)
}

#[test]
fn a_restore_is_not_undone_in_place_of_a_later_restore_of_a_path() {
    let (harness, _, copy) = restored();
    for (at, is_undone) in [(Time(1), true), (copy.at.after_ms(1), false)] {
        let cause = Cause::Overwrite("docs".into());
        let copies = [copy.clone(), Kept { cause, at, arrival: None, ..copy.clone() }];
        let found = replaced_last(harness.state(), &[unit(&harness)], ("/a", Time(0)), &copies);
        assert_eq!(found.ok(), is_undone.then(|| vec![&copy]));
    }
}

#[test]
fn a_backup_is_due_if_a_kept_copy_has_replaced_its_data() {
    let (mut harness, volume, copy) = restored();
    let all = [unit(&harness)];
    let planned = plan_reinstatement(harness.state(), harness.host.view(), &all, &[&copy]);
    let transfer = planned.expect("a plan").remove(0);
    assert_eq!(transfer.source, Source::Kept { at: copy.at });
    let began = harness.host.world.now;
    complete(&mut harness, transfer);
    assert_eq!(reinstated_at(harness.state(), &volume, Time(1)), None);
    assert_eq!(reinstated_at(harness.state(), &volume, copy.at.after_ms(1)), Some(began));
}
