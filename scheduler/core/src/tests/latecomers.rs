//! Services that appear or disappear while their volumes are moved or restored.

use platform_state::backups::{Command, Phase};
use statemachine::TaskState;

use super::group_volumes::mounting;
use super::members::{PEERS, three_peers};
use super::operations::{drain, plan, run, submit, verdict};
use super::stateful::database;
use super::transfers::{both_kinds, request, restores, running, save, serving_on};
use crate::model::operations::{Effect, Restore, RestoreStage, Submission, Verdict, Work};
use crate::model::{Scale, State};
use crate::services::{self, Change};
use crate::testing::{Harness, path};
use crate::volumes::units::{Part, units};

fn remove(harness: &mut Harness) {
    let deleted = vec![path("a/db")];
    let change = Change { deleted, keeps_volumes: true, force: true, ..Change::default() };
    harness.request(&services::Command::Change(change)).expect("removed");
}

fn restore(harness: &mut Harness) -> Submission {
    let all = units(harness.state(), harness.cluster());
    save(harness, "first", all.iter().flat_map(|it| &it.parts).flat_map(Part::volumes).collect());
    let stage = RestoreStage::Planned(restores(harness, ""));
    let work = Work::Restore(Restore { path: None, skipped: Vec::new(), stage });
    Submission { work, digest: None }
}

#[test]
fn a_service_that_the_plan_lacks_starts_only_after_the_transfer() {
    let specs = [database(1, 100), mounting(1, &["data"], true)];
    for (spec, is_move) in specs.into_iter().flat_map(|it| [(it.clone(), false), (it, true)]) {
        let mut harness = running(spec.clone());
        let agent = serving_on(&mut harness)[0];
        remove(&mut harness);
        serving_on(&mut harness);
        let submission = if is_move { drain(agent, false) } else { restore(&mut harness) };
        let number = submit(&mut harness, submission).expect("accepted");
        harness.run(2, |_| ());
        harness.deploy("a/db", spec, Scale::Count(1));
        assert_eq!(serving_on(&mut harness), []);
        run(&mut harness, 20);
        assert_eq!(verdict(&harness, number), Some(Verdict::Succeeded));
        assert_eq!(serving_on(&mut harness).len(), 1);
    }
}

#[test]
fn a_service_in_the_plan_restarts_while_its_data_is_copied() {
    for spec in both_kinds() {
        let mut harness = running(spec);
        let submission = restore(&mut harness);
        submit(&mut harness, submission).expect("accepted");
        let task = harness.instances("a/db")[0].tasks[0].id.clone();
        harness.report(&task, TaskState::Failed, None);
        harness.run(10, |_| ());
        assert_eq!(serving_on(&mut harness).len(), 1);
    }
}

#[test]
fn a_transfer_waits_for_a_task_that_has_outlived_its_service() {
    let mut harness = running(mounting(1, &["data"], true));
    let agent = serving_on(&mut harness)[0];
    remove(&mut harness);
    harness.pass_ms(10_000);
    assert!(harness.cluster().tasks.values().any(|task| task.kill.is_some()));
    // The scheduler gives up an instance whose agent is cut off.
    harness.restart_with(|state| {
        state.services.clear();
        *state = State::decode(&state.encode()).expect("it decodes");
    });
    let submission = restore(&mut harness);
    submit(&mut harness, submission).expect("accepted");
    let number = harness.state().platform.backups.active().next().expect("a transfer").0;
    let advance = |harness: &mut Harness, phase: Phase| {
        request(harness, Command::AdvanceTransfer { number, phase })
    };
    advance(&mut harness, Phase::Stopping(agent)).expect("it stops the users");
    let cause = advance(&mut harness, Phase::Installing(agent)).expect_err("it waits");
    assert!(cause.to_string().contains("still uses the volumes"), "{cause}");
    harness.run(5, |_| ());
    advance(&mut harness, Phase::Installing(agent)).expect("the task has ended");
}

#[test]
fn a_restore_interrupts_a_removed_member_that_waits_for_its_turn() {
    let mut harness = three_peers();
    let deleted = PEERS[1..].iter().map(|id| path(id)).collect();
    let change = Change { deleted, keeps_volumes: true, force: true, ..Change::default() };
    harness.request(&services::Command::Change(change)).expect("removed");
    let submission = restore(&mut harness);
    let effects = plan(&harness, &submission).expect("a plan").effects;
    let interrupted = PEERS.map(|id| effects.contains(&Effect::Interrupted(path(id))));
    assert_eq!(interrupted, PEERS.map(|id| harness.serving(id) == 1));
    assert_eq!(interrupted.iter().filter(|it| **it).count(), 2);
}
