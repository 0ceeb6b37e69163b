//! Restored masters keep the volumes that were moved, restored or created after their backup.

use std::collections::BTreeSet;
use std::sync::Arc;

use platform_state::backups::{Command, Phase, Transfer};
use statemachine::AgentId;
use statemachine::agent::MarkGone;
use statemachine::resources::Resource;

use super::data::volumes;
use super::group_volumes::{mounting, on_host};
use super::restore::reconnect;
use super::transfers::{
    add_host, both_kinds, request, restores, running, save, serving_on, start, unit,
};
use crate::Host;
use crate::model::Scale;
use crate::services::{DataHold, backup_hold};
use crate::testing::{Harness, fail_tasks};
use crate::volumes::driver::{Agents, Driver, Progress, Work};
use crate::volumes::kept::Kept;
use crate::volumes::targets::choose_target;
use crate::volumes::transfers::{former_copies, plan_move};
use crate::volumes::units::units;

/// The agents that are to set a copy aside, and whether it may be newer than the owner's.
type Retirements = BTreeSet<(AgentId, bool)>;

impl Agents for Retirements {
    fn work(&mut self, _: AgentId, _: (u64, &Transfer), _: Work) -> Progress {
        Progress::Unconfirmed
    }

    fn retire(&mut self, agent: AgentId, _: &[Resource], may_be_newer: bool) -> Progress {
        self.insert((agent, may_be_newer));
        Progress::Unconfirmed
    }
}

fn retirements(harness: &Harness) -> Retirements {
    let mut ordered = Retirements::new();
    Driver::default().advance((harness.state(), harness.host.view()), &[], &mut ordered);
    ordered
}

/// Runs a transfer to its end, and returns its target.
pub(super) fn complete(harness: &mut Harness, transfer: Transfer) -> AgentId {
    let target = transfer.phase.target().expect("a target");
    let number = start(harness, transfer);
    for phase in [Phase::Stopping, Phase::Installing, Phase::Done] {
        request(harness, Command::AdvanceTransfer { number, phase: phase(target) })
            .expect("the next phase");
        serving_on(harness);
    }
    assert!(retirements(harness).iter().all(|(_, may_be_newer)| !may_be_newer));
    for (agent, labels) in former_copies(harness.state(), harness.cluster()).into_keys() {
        request(harness, Command::ReleaseFormerCopy { agent, labels: labels.to_vec() })
            .expect("released");
    }
    target
}

pub(super) fn move_away(harness: &mut Harness) -> AgentId {
    let all = [unit(harness)];
    let transfer = plan_move(harness.state(), harness.host.view(), &all, &all[0]).expect("a plan");
    complete(harness, transfer)
}

fn restore_elsewhere(harness: &mut Harness, source: AgentId) -> AgentId {
    let all = [unit(harness)];
    harness.host.world.disconnect(source);
    let mut transfer = restores(harness, "/a").remove(0);
    let target = choose_target(harness.state(), harness.host.view(), &all, &transfer);
    transfer.phase = Phase::Copying(target.expect("a target"));
    let target = complete(harness, transfer);
    harness.pass_ms(600_000);
    assert_eq!(serving_on(harness), [target]);
    target
}

#[test]
fn a_volume_stays_where_a_lost_move_has_put_it() {
    for (spec, count) in both_kinds().into_iter().flat_map(|it| [(it.clone(), 0), (it, 1)]) {
        for order in [&[0, 1][..], &[1, 0], &[1]] {
            let mut harness = running(spec.clone());
            let (source, backup) = (move_away(&mut harness), harness.backup());
            let target = move_away(&mut harness);
            harness.deploy("a/db", spec.clone(), Scale::Count(count));
            serving_on(&mut harness);
            let restore = harness.restore(&backup, true);
            for position in order {
                reconnect(&mut harness, &restore, [[source, target][*position].0]);
                harness.run(3, |it| assert!(former_copies(it.state(), it.cluster()).is_empty()));
            }
            harness.run(10, |_| ());
            let owner = if count == 0 && order == [1] { source } else { target };
            assert_eq!(unit(&harness).agent(), Some(owner), "{count} {order:?}");
            for it in
                harness.cluster().agents.clone().values().filter(|it| !it.connection.is_connected())
            {
                harness.call(MarkGone { agent: it.id });
            }
            assert_eq!(serving_on(&mut harness), [target], "{count} {order:?}");
        }
    }
}

#[test]
fn the_copy_of_a_failed_move_does_not_replace_a_late_owner() {
    for (spec, has_moved) in
        both_kinds().into_iter().flat_map(|it| [(it.clone(), false), (it, true)])
    {
        let mut harness = running(spec);
        if has_moved {
            move_away(&mut harness);
        }
        let (backup, all) = (harness.backup(), [unit(&harness)]);
        let transfer =
            plan_move(harness.state(), harness.host.view(), &all, &all[0]).expect("a plan");
        let (source, target) = all[0].agent().zip(transfer.phase.target()).expect("two agents");
        let number = start(&mut harness, transfer);
        for phase in [
            Phase::Stopping(target),
            Phase::Installing(target),
            Phase::Failed("no response".into()),
        ] {
            request(&mut harness, Command::AdvanceTransfer { number, phase })
                .expect("the next phase");
            serving_on(&mut harness);
        }
        let restore = harness.restore(&backup, true);
        reconnect(&mut harness, &restore, [target.0]);
        for _ in 0..3 {
            harness.pass_ms(600_000);
            assert!(!serving_on(&mut harness).contains(&target), "{has_moved}");
            assert_eq!(unit(&harness).agent(), Some(source), "{has_moved}");
        }
        reconnect(&mut harness, &restore, [source.0]);
        harness.run(15, |_| ());
        assert_eq!(unit(&harness).agent(), Some(source), "{has_moved}");
        assert_eq!(retirements(&harness), [(target, true)].into(), "{has_moved}");
    }
}

#[test]
fn the_copy_that_a_lost_restore_has_replaced_stays_outdated() {
    let cases = [([0, 1], false), ([1, 0], false), ([0, 1], true), ([1, 0], true)];
    for (spec, (order, is_rebooted)) in
        both_kinds().into_iter().flat_map(|it| cases.map(|case| (it.clone(), case)))
    {
        let mut harness = running(spec);
        let (source, all) = (unit(&harness).agent().expect("an owner"), [unit(&harness)]);
        save(&mut harness, "saved", all[0].protected(source));
        let backup = harness.backup();
        let target = restore_elsewhere(&mut harness, source);
        let restore = harness.restore(&backup, true);
        for agent in order.map(|position| [source, target][position]) {
            let mut hello = restore.hello(&mut harness.host.world, agent);
            fail_tasks(&mut hello, harness.host.world.now, |_| is_rebooted);
            harness.call(hello);
            harness.report_ended_tasks(agent);
        }
        reconnect(&mut harness, &restore, (0..3).filter(|it| ![source.0, target.0].contains(it)));
        harness.run(15, |_| ());
        assert_eq!(serving_on(&mut harness), [target], "{order:?} {is_rebooted}");
        assert_eq!(retirements(&harness), [(source, true)].into());
    }
}

#[test]
fn an_outdated_copy_gets_no_task_and_no_backup_while_the_newer_one_is_absent() {
    for spec in both_kinds() {
        let mut harness = running(spec);
        let (source, all) = (unit(&harness).agent().expect("an owner"), [unit(&harness)]);
        save(&mut harness, "saved", all[0].protected(source));
        let backup = harness.backup();
        let target = restore_elsewhere(&mut harness, source);
        let restore = harness.restore(&backup, true);
        reconnect(&mut harness, &restore, (0..3).filter(|it| *it != target.0));
        harness.run(30, |_| ());
        let hold = |it: &Harness, agent| backup_hold(it.state(), it.host.view(), &unit(it), agent);
        assert_eq!(serving_on(&mut harness), []);
        assert_eq!(hold(&harness, source), Some(DataHold::Restore(Some(target))));
        reconnect(&mut harness, &restore, [target.0]);
        harness.run(15, |_| ());
        assert_eq!(serving_on(&mut harness), [target]);
        assert_eq!(hold(&harness, target), None);
    }
}

#[test]
fn a_newer_copy_that_returns_after_a_further_move_does_not_expire() {
    for spec in both_kinds() {
        let mut harness = running(spec);
        let (source, all) = (unit(&harness).agent().expect("an owner"), [unit(&harness)]);
        save(&mut harness, "saved", all[0].protected(source));
        let backup = harness.backup();
        let newer = restore_elsewhere(&mut harness, source);
        let restore = harness.restore(&backup, true);
        reconnect(&mut harness, &restore, [source.0]);
        add_host(&mut harness, "further");
        harness.run(15, |_| ());
        move_away(&mut harness);
        reconnect(&mut harness, &restore, [newer.0]);
        harness.run(15, |_| ());
        assert_eq!(retirements(&harness), [(newer, true)].into());
    }
}

#[test]
fn a_conflict_is_unexplained_until_the_restored_masters_restore_its_volume() {
    for spec in both_kinds() {
        let mut harness = running(spec);
        let (source, all) = (unit(&harness).agent().expect("an owner"), [unit(&harness)]);
        let volumes = all[0].protected(source);
        let (role, volume) = volumes[0].resource.volume_id().expect("an id");
        let copy = Kept {
            cause: crate::volumes::kept::Cause::Transfer,
            agent: source,
            id: "copy".into(),
            volume: volume.clone(),
            role: Some(Arc::from(&**role)),
            arrival: None,
            is_intact: true,
            at: harness.host.world.now,
        };
        save(&mut harness, "saved", volumes);
        assert!(!copy.is_unexplained(harness.state()));
        let backup = harness.backup();
        let restore = harness.restore(&backup, true);
        reconnect(&mut harness, &restore, 0..3);
        harness.request(&crate::services::Command::ConfirmRestore).expect("accepted");
        harness.run(15, |_| ());
        let target = move_away(&mut harness);
        assert!(copy.is_unexplained(harness.state()), "a move chooses no data");
        restore_elsewhere(&mut harness, target);
        assert!(!copy.is_unexplained(harness.state()));
    }
}

#[test]
fn a_late_namesake_is_retained_apart_from_the_mounted_volume() {
    let mut harness = Harness::new(&[]);
    add_host(&mut harness, "known");
    let (backup, spec) = (harness.backup(), mounting(1, &["data"], true));
    add_host(&mut harness, "late");
    harness.deploy("a/db", on_host("late", spec.clone()), Scale::Count(1));
    serving_on(&mut harness);
    let restore = harness.restore(&backup, true);
    reconnect(&mut harness, &restore, [0]);
    harness.request(&crate::services::Command::ConfirmRestore).expect("accepted");
    harness.deploy("a/db", spec, Scale::Count(1));
    harness.run(15, |_| ());
    let mounted = unit(&harness).protected(AgentId(0));
    save(&mut harness, "mounted", mounted);
    reconnect(&mut harness, &restore, [1]);
    assert_eq!(serving_on(&mut harness), [AgentId(0)]);

    let listed: Vec<_> = volumes(&harness).iter().map(|it| (it.agent.0, it.is_retained)).collect();
    assert_eq!(listed, [(0, false), (1, true)]);
    let targets: Vec<_> = restores(&harness, "/a").iter().map(|it| it.phase.target()).collect();
    assert_eq!(targets, [Some(AgentId(0))]);
    let all = units(harness.state(), harness.cluster());
    for unit in &all {
        plan_move(harness.state(), harness.host.view(), &all, unit)
            .expect_err("the other host has the name");
    }
}
