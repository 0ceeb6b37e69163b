//! Moves and restores change the owner of volumes exactly once, wherever they are interrupted.

use std::sync::Arc;

use platform_state::backups::{Backup, Command, Content, Phase, Transfer};
use statemachine::{AgentId, Time};
use task_preparation::replica::CAPABILITY;

use super::AGENT;
use super::group_volumes::mounting;
use super::stateful::database;
use crate::Host;
use crate::model::{Scale, Spec};
use crate::services::{self, Rejection};
use crate::testing::Harness;
use crate::volumes::targets::choose_target;
use crate::volumes::transfers::{former_copies, plan_move, plan_restore};
use crate::volumes::units::{Unit, units};

fn both_kinds() -> [Spec; 2] {
    [database(1, 100), mounting(1, &["data", "log"], true)]
}

fn running(spec: Spec) -> Harness {
    let mut harness = Harness::new(&[]);
    for number in 0..3 {
        let mut hello = harness.host.world.hello(None, AGENT);
        hello.description.hostname = format!("node-{number}").into();
        hello.description.capabilities = hello.description.capabilities.with(CAPABILITY);
        harness.call(hello);
    }
    harness.deploy("a/db", spec, Scale::Count(1));
    harness.run(3, |_| ());
    harness
}

fn request(harness: &mut Harness, command: Command) -> Result<(), Rejection> {
    harness.request(&services::Command::Platform(command.into())).map(drop)
}

fn unit(harness: &Harness) -> Unit {
    let [unit] = units(harness.state(), harness.cluster()).try_into().expect("one unit");
    unit
}

/// Returns the number of the transfer.
fn start(harness: &mut Harness, transfer: Transfer) -> u64 {
    request(harness, Command::StartTransfers { transfers: vec![transfer] }).expect("started");
    harness.state().platform.backups.active().next().expect("a transfer").0
}

fn serving_on(harness: &mut Harness) -> Vec<AgentId> {
    harness.run(5, |_| ());
    harness.instances("a/db").iter().filter(|it| it.accepts_traffic()).map(|it| it.agent).collect()
}

#[test]
fn a_move_leaves_one_owner_wherever_it_is_cancelled() {
    for (spec, completed) in
        both_kinds().into_iter().flat_map(|spec| (0..=3).map(move |it| (spec.clone(), it)))
    {
        let mut harness = running(spec);
        let (source, all) = (unit(&harness).agent().expect("an owner"), [unit(&harness)]);
        let transfer =
            plan_move(harness.state(), harness.host.view(), &all, &all[0]).expect("a plan");
        let target = transfer.phase.target().expect("a target");
        let number = start(&mut harness, transfer);
        for phase in [Phase::Stopping(target), Phase::Installing(target), Phase::Done(target)]
            .into_iter()
            .take(completed)
        {
            let is_held = phase.is_active();
            request(&mut harness, Command::AdvanceTransfer { number, phase })
                .expect("the next phase");
            harness.restart_scheduler();
            assert_eq!(serving_on(&mut harness).is_empty(), is_held);
        }
        let is_cancelled = request(&mut harness, Command::CancelTransfer { number }).is_ok();
        assert_eq!(is_cancelled, completed < 2);
        let _ =
            request(&mut harness, Command::AdvanceTransfer { number, phase: Phase::Done(target) });
        let owner = if is_cancelled { source } else { target };
        assert_eq!((serving_on(&mut harness), unit(&harness).agent()), (vec![owner], Some(owner)));
        let copies = former_copies(harness.state(), harness.cluster());
        assert!(copies.is_empty() == is_cancelled && copies.keys().all(|it| it.0 == source));
        for (agent, labels) in copies.into_keys() {
            request(
                &mut harness,
                Command::ReleaseFormerCopy { agent: owner, labels: labels.to_vec() },
            )
            .expect_err("the owner's");
            request(&mut harness, Command::ReleaseFormerCopy { agent, labels: labels.to_vec() })
                .expect("released");
        }
        assert_eq!(serving_on(&mut harness), [owner]);
        assert_eq!(
            harness
                .cluster()
                .agents
                .values()
                .filter(|it| it.total.converted().next().is_some())
                .count(),
            1
        );
    }
}

#[test]
fn the_owner_does_not_change_while_a_task_writes() {
    let mut harness = running(database(1, 100));
    let all = [unit(&harness)];
    let transfer = plan_move(harness.state(), harness.host.view(), &all, &all[0]).expect("a plan");
    let target = transfer.phase.target().expect("a target");
    let number = start(&mut harness, transfer);
    request(&mut harness, Command::AdvanceTransfer { number, phase: Phase::Stopping(target) })
        .expect("stopping");
    assert!(
        harness.cluster().tasks.values().all(|it| it.kill.is_some()),
        "the only instance is killed without a delay"
    );
    request(&mut harness, Command::AdvanceTransfer { number, phase: Phase::Installing(target) })
        .expect_err("the task still runs");
    assert_eq!(unit(&harness).agent(), all[0].agent());
}

#[test]
fn a_lost_volume_is_restored_elsewhere_and_never_starts_empty() {
    for (spec, is_abandoned) in
        both_kinds().into_iter().flat_map(|spec| [(spec.clone(), false), (spec, true)])
    {
        let mut harness = running(spec);
        let source = unit(&harness).agent().expect("an owner");
        let content = Content::Volumes(unit(&harness).protected(source));
        let backup = Arc::new(Backup { at: Time(1), snapshot: "ab".into(), bytes: 1, content });
        request(&mut harness, Command::RecordBackup { backup }).expect("recorded");
        harness.host.world.disconnect(source);
        if is_abandoned {
            request(&mut harness, Command::AbandonAgents {}).expect("abandoned");
            assert_eq!(serving_on(&mut harness), []);
        }
        let all = [unit(&harness)];
        let (transfers, skipped) =
            plan_restore(harness.state(), harness.cluster(), &all, ("/a", Time(0)..=Time(1)));
        let ([transfer], []) = (&transfers[..], &skipped[..]) else {
            panic!("{transfers:?} {skipped:?}")
        };
        let target =
            choose_target(harness.state(), harness.host.view(), &all, transfer).expect("a target");
        let number = start(&mut harness, transfer.clone());
        for phase in [
            Phase::Copying(target),
            Phase::Stopping(target),
            Phase::Installing(target),
            Phase::Done(target),
        ] {
            assert!(!serving_on(&mut harness).contains(&target));
            request(&mut harness, Command::AdvanceTransfer { number, phase })
                .expect("the next phase");
        }
        // An exclusive writer waits until the former one is unreachable.
        harness.pass_ms(600_000);
        let (serving, reason) = (serving_on(&mut harness), super::reason(&harness, "a/db"));
        assert!(
            target != source && serving == [target],
            "{is_abandoned} {reason:?} {:?}",
            harness.instances("a/db")
        );
    }
}

#[test]
fn a_restore_leaves_a_silent_agent_before_its_connection_times_out() {
    for spec in both_kinds() {
        let mut harness = running(spec);
        let source = unit(&harness).agent().expect("an owner");
        let content = Content::Volumes(unit(&harness).protected(source));
        let backup = Arc::new(Backup { at: Time(1), snapshot: "ab".into(), bytes: 1, content });
        request(&mut harness, Command::RecordBackup { backup }).expect("recorded");
        super::contact::report_silence(&mut harness, &[source]);
        harness.pass_ms(1000);
        let all = [unit(&harness)];
        let (transfers, _) =
            plan_restore(harness.state(), harness.cluster(), &all, ("/a", Time(0)..=Time(1)));
        assert_eq!(transfers[0].phase, Phase::Waiting);
        let target = choose_target(harness.state(), harness.host.view(), &all, &transfers[0]);
        assert_ne!(target.expect("a target"), source);
    }
}

#[test]
fn volumes_that_were_saved_separately_are_restored_on_one_agent() {
    let mut harness = running(mounting(1, &["data", "log"], true));
    let (source, all) = (unit(&harness).agent().expect("an owner"), [unit(&harness)]);
    let volumes = all[0].protected(source);
    for (at, saved) in [(1, 0..1), (2, 1..2), (3, 0..2), (4, 0..1)] {
        let content = Content::Volumes(volumes[saved].to_vec());
        let backup =
            Arc::new(Backup { at: Time(at), snapshot: format!("a{at}").into(), bytes: 1, content });
        request(&mut harness, Command::RecordBackup { backup }).expect("recorded");
    }
    harness.host.world.disconnect(source);
    let plan =
        |at| plan_restore(harness.state(), harness.cluster(), &all, ("/a", Time(0)..=Time(at)));
    assert_eq!([2, 3, 4].map(plan).map(|it| (it.0.len(), it.1.len())), [(2, 0), (1, 0), (1, 1)]);
    let transfers = plan(2).0;
    request(&mut harness, Command::StartTransfers { transfers }).expect("started");
    let started: Vec<_> =
        harness.state().platform.backups.active().map(|it| (it.0, it.1.clone())).collect();
    let mut targets = Vec::new();
    for (number, transfer) in started {
        let all = [unit(&harness)];
        let target =
            choose_target(harness.state(), harness.host.view(), &all, &transfer).expect("a target");
        for phase in [Phase::Copying, Phase::Stopping, Phase::Installing, Phase::Done] {
            assert!(!serving_on(&mut harness).contains(&target));
            request(&mut harness, Command::AdvanceTransfer { number, phase: phase(target) })
                .expect("the next phase");
        }
        targets.push(target);
    }
    harness.pass_ms(600_000);
    assert_eq!(serving_on(&mut harness).repeat(2), targets);
}
