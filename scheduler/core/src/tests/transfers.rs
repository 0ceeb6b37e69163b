//! Moves and restores change the owner of volumes exactly once, wherever they are interrupted.

use std::sync::Arc;

use platform_state::backups::{Backup, Command, Content, Phase, Source, Transfer, Volume};
use statemachine::operation::{Operate, Request};
use statemachine::testing::{reserved, resources, volume};
use statemachine::{AgentId, Time};
use task_preparation::replica::CAPABILITY;

use super::group_volumes::mounting;
use super::stateful::database;
use super::{AGENT, with_needs};
use crate::Host;
use crate::model::{self, Scale, Spec};
use crate::services::{self, Rejection};
use crate::testing::Harness;
use crate::volumes::matching::complete_name;
use crate::volumes::recovery::plan_recovery;
use crate::volumes::targets::choose_target;
use crate::volumes::transfers::{former_copies, plan_move, plan_restore, plan_return};
use crate::volumes::units::{Unit, units};

pub(super) fn both_kinds() -> [Spec; 2] {
    [database(1, 100), mounting(1, &["data", "log"], true)]
}

pub(super) fn add_host(harness: &mut Harness, name: &str) {
    let mut hello = harness.host.world.hello(None, AGENT);
    hello.description.hostname = name.into();
    hello.description.capabilities = hello.description.capabilities.with(CAPABILITY);
    harness.call(hello);
}

pub(super) fn running(spec: Spec) -> Harness {
    let mut harness = Harness::new(&[]);
    for number in 0..3 {
        add_host(&mut harness, &format!("node-{number}"));
    }
    harness.deploy("a/db", spec, Scale::Count(1));
    harness.run(3, |_| ());
    harness
}

pub(super) fn request(harness: &mut Harness, command: Command) -> Result<(), Rejection> {
    harness.request(&services::Command::Platform(command.into())).map(drop)
}

pub(super) fn unit(harness: &Harness) -> Unit {
    let [unit] = units(harness.state(), harness.cluster()).try_into().expect("one unit");
    unit
}

/// Returns the number of the transfer.
pub(super) fn start(harness: &mut Harness, transfer: Transfer) -> u64 {
    request(harness, Command::StartTransfers { transfers: vec![transfer] }).expect("started");
    harness.state().platform.backups.active().next().expect("a transfer").0
}

pub(super) fn save(harness: &mut Harness, snapshot: &str, volumes: Vec<Volume>) {
    let (snapshot, content) = (snapshot.into(), Content::Volumes(volumes));
    let backup = Arc::new(Backup {
        at: Time(1),
        snapshot,
        bytes: 1,
        content,
        details: platform_state::backups::Details::default(),
    });
    request(harness, Command::RecordBackup { backup }).expect("recorded");
}

/// Creates a volume of another framework.
fn create_foreign(harness: &mut Harness, agent: AgentId, id: &str) {
    let disk = reserved(&resources("disk:8"), "other");
    for request in [Request::Reserve(Ok(disk)), Request::Create(Ok(volume(id, "other", 8)))] {
        harness.call(Operate { agent: Some(agent), request });
    }
}

/// Plans the restore of the volumes under a path from their newest backups.
pub(super) fn restores(harness: &Harness, path: &str) -> Vec<Transfer> {
    let all = units(harness.state(), harness.cluster());
    plan_restore(harness.state(), harness.cluster(), &all, (path, Time(0)..=Time(1))).0
}

pub(super) fn snapshots(transfers: &[Transfer]) -> Vec<&str> {
    let sources = transfers.iter().map(|it| match &it.source {
        Source::Backup { snapshot, .. } => &**snapshot,
        Source::Agent(_) | Source::Kept { .. } => "",
    });
    sources.collect()
}

pub(super) fn serving_on(harness: &mut Harness) -> Vec<AgentId> {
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
        let backup = Arc::new(Backup {
            at: Time(1),
            snapshot: "ab".into(),
            bytes: 1,
            content,
            details: platform_state::backups::Details::default(),
        });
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
fn a_failed_installation_does_not_suggest_starting_the_agent() {
    for spec in both_kinds() {
        let mut harness = running(spec);
        let all = [unit(&harness)];
        let host = all[0].agent().expect("an owner");
        save(&mut harness, "ab", all[0].protected(host));
        let (transfers, _) =
            plan_restore(harness.state(), harness.cluster(), &all, ("/a", Time(0)..=Time(1)));
        let number = start(&mut harness, transfers[0].clone());
        for phase in [Phase::Stopping(host), Phase::Installing(host), Phase::Failed("lost".into())]
        {
            request(&mut harness, Command::AdvanceTransfer { number, phase })
                .expect("the next phase");
            harness.run(5, |_| ());
        }
        assert_eq!(serving_on(&mut harness), []);
        let reason = super::reason(&harness, "a/db").expect("a reason");
        assert!(reason.contains("; run `mesolith service restore"), "{reason}");
        assert!(!reason.contains("start that agent"), "{reason}");
    }
}

#[test]
fn a_restore_leaves_a_silent_agent_before_its_connection_times_out() {
    for spec in both_kinds() {
        let mut harness = running(spec);
        let source = unit(&harness).agent().expect("an owner");
        let content = Content::Volumes(unit(&harness).protected(source));
        let backup = Arc::new(Backup {
            at: Time(1),
            snapshot: "ab".into(),
            bytes: 1,
            content,
            details: platform_state::backups::Details::default(),
        });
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
        let backup = Arc::new(Backup {
            at: Time(at),
            snapshot: format!("a{at}").into(),
            bytes: 1,
            content,
            details: platform_state::backups::Details::default(),
        });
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

#[test]
fn a_recovery_accounts_for_every_volume_and_can_be_repeated() {
    let mut harness = running(database(1, 100));
    let source = unit(&harness).agent().expect("an owner");
    for id in ["saved", "unsaved"] {
        create_foreign(&mut harness, source, id);
    }
    for unit in units(harness.state(), harness.cluster()) {
        let mut volumes = unit.protected(source);
        volumes.retain(|it| it.id() != "unsaved");
        save(&mut harness, &volumes[0].describe(), volumes);
    }
    for agent in harness.cluster().agents.keys().copied().collect::<Vec<_>>() {
        harness.host.world.disconnect(agent);
    }
    for _ in 0..2 {
        for command in plan_recovery(harness.state(), harness.cluster(), Time(u64::MAX)) {
            request(&mut harness, command).expect("accepted");
        }
        let transfers = harness.state().platform.backups.transfers.values();
        let found: Vec<_> =
            transfers.map(|it| (&*it.volumes[0].0.owner, it.phase.name())).collect();
        assert_eq!(found, [("/a/db", "waiting"), ("", "waiting"), ("", "failed")]);
        assert!(harness.cluster().agents.is_empty());
    }
}

#[test]
fn a_namesake_is_restored_only_without_an_own_backup() {
    let mut harness = running(database(1, 100));
    let own = unit(&harness).protected(unit(&harness).agent().expect("an owner"));
    let resource = volume("former", "other", 8).iter().next().expect("a volume").clone();
    let namesake = vec![Volume { resource, ..own[0].clone() }];
    save(&mut harness, "predecessor", namesake.clone());
    assert_eq!(snapshots(&restores(&harness, "/a")), ["predecessor"]);
    save(&mut harness, "own", own);
    save(&mut harness, "returned", namesake);
    assert_eq!(snapshots(&restores(&harness, "/a")), ["own"]);
}

#[test]
fn an_anonymous_volume_takes_the_backup_of_its_replicas_predecessor() {
    let mut harness = running(database(1, 100));
    let mut all = [unit(&harness)];
    let part = &mut all[0].parts[0];
    part.resources = volume("x#web-1-22222222.anonymous#group", "r", 8).iter().cloned().collect();
    let current = part.volumes().next().expect("a volume");
    for name in ["web-1-11111111.anonymous", "web-2-33333333.anonymous"] {
        save(&mut harness, name, vec![Volume { name: name.into(), ..current.clone() }]);
    }
    let (found, _) =
        plan_restore(harness.state(), harness.cluster(), &all, ("/a", Time(0)..=Time(1)));
    assert_eq!(snapshots(&found), ["web-1-11111111.anonymous"]);
}

#[test]
fn volumes_of_a_framework_with_one_id_keep_their_own_data() {
    let mut harness = running(crate::testing::spec(1));
    let agents: Vec<AgentId> = harness.cluster().agents.keys().copied().collect();
    for agent in &agents {
        create_foreign(&mut harness, *agent, "data");
    }
    let all = units(harness.state(), harness.cluster());
    for (position, snapshot) in ["first", "second"].into_iter().enumerate() {
        save(&mut harness, snapshot, all[position].protected(agents[position]));
    }
    assert_eq!(snapshots(&restores(&harness, "")), ["first", "second"]);
    assert_eq!(all[0].parts[0].volumes_on(harness.cluster(), agents[1]), []);
    let error = complete_name(harness.state(), &all, "other:data").expect_err("ambiguous");
    assert!(error.ends_with("other:data@node-1, other:data@node-2"), "{error}");

    for agent in &agents[..2] {
        harness.call(statemachine::agent::MarkGone { agent: *agent });
    }
    add_host(&mut harness, "spare");
    let (all, mut targets) = (units(harness.state(), harness.cluster()), Vec::new());
    for name in ["other:data@node-0", "other:data@node-1"] {
        let mut transfers =
            plan_return(harness.state(), &all, &(Time(0)..=Time(1)), |it| it.describe() == name);
        let target = choose_target(harness.state(), harness.host.view(), &all, &transfers[0]).ok();
        transfers[0].phase = target.map_or(Phase::Waiting, Phase::Copying);
        request(&mut harness, Command::StartTransfers { transfers }).expect("started");
        targets.push(target);
    }
    let spare = harness.cluster().agents.keys().copied().find(|it| !agents.contains(it));
    assert_eq!(targets, [Some(spare.expect("a new agent")), None]);
}

#[test]
fn a_frameworks_volume_takes_the_backup_of_a_former_host_only_if_there_is_one() {
    let mut harness = running(crate::testing::spec(1));
    create_foreign(&mut harness, AgentId(0), "data");
    let own = unit(&harness).protected(AgentId(0));
    let on = |host: &str| vec![Volume { host: Some(host.into()), ..own[0].clone() }];
    save(&mut harness, "former", on("former"));
    assert_eq!(snapshots(&restores(&harness, "")), ["former"]);
    save(&mut harness, "peer", on("peer"));
    assert_eq!(restores(&harness, ""), []);
    let name = |harness: &Harness| complete_name(harness.state(), &[unit(harness)], "other:data");
    save(&mut harness, "own", own.clone());
    assert_eq!(name(&harness), Ok(own[0].describe()));
    save(&mut harness, "concurrent", on("peer"));
    name(&harness).expect_err("ambiguous");
}

#[test]
fn a_restored_cluster_returns_a_frameworks_volume_to_the_host_of_its_name() {
    let mut harness = running(crate::testing::spec(1));
    let agents: Vec<AgentId> = harness.cluster().agents.keys().copied().collect();
    for (position, agent) in agents.iter().take(2).enumerate() {
        create_foreign(&mut harness, *agent, "data");
        let saved = units(harness.state(), harness.cluster())[position].protected(*agent);
        save(&mut harness, &position.to_string(), saved);
    }
    for agent in agents {
        harness.host.world.disconnect(agent);
    }
    for command in plan_recovery(harness.state(), harness.cluster(), Time(u64::MAX)) {
        request(&mut harness, command).expect("accepted");
    }
    add_host(&mut harness, "node-1");
    let active = harness.state().platform.backups.active();
    let targets =
        active.map(|(_, it)| choose_target(harness.state(), harness.host.view(), &[], it).is_ok());
    assert_eq!(targets.collect::<Vec<_>>(), [false, true]);
}

#[test]
fn a_move_fails_if_a_release_has_added_a_volume() {
    let mut harness = running(mounting(1, &["data"], true));
    let (source, all) = (unit(&harness).agent().expect("an owner"), [unit(&harness)]);
    let transfer = plan_move(harness.state(), harness.host.view(), &all, &all[0]).expect("a plan");
    let target = transfer.phase.target().expect("a target");
    let number = start(&mut harness, transfer);
    harness.deploy("a/db", mounting(2, &["data", "log"], true), Scale::Count(1));
    assert_eq!((serving_on(&mut harness), unit(&harness).parts.len()), (vec![source], 2));
    let advance =
        |harness: &mut Harness, phase| request(harness, Command::AdvanceTransfer { number, phase });
    advance(&mut harness, Phase::Stopping(target)).expect("stopping");
    assert_eq!(serving_on(&mut harness), []);
    let error = advance(&mut harness, Phase::Installing(target)).expect_err("incomplete");
    assert!(error.to_string().contains("changed during the move"), "{error}");
    advance(&mut harness, Phase::Failed("rejected".into())).expect("failed");
    assert_eq!(serving_on(&mut harness), [source]);
}

#[test]
fn an_instance_starts_from_a_backup_that_is_older_than_one_of_its_volumes() {
    let mut harness = running(database(1, 100));
    let source = unit(&harness).agent().expect("an owner");
    let saved = unit(&harness).protected(source);
    save(&mut harness, "early", saved);
    let extended = with_needs(database(2, 100), |it| {
        let (name, mount) = ("log".into(), "log".into());
        it.volumes.push(model::Volume { name, mount, ..it.volumes[0].clone() });
    });
    harness.deploy("a/db", extended, Scale::Count(1));
    assert_eq!(
        (serving_on(&mut harness), unit(&harness).protected(source).len()),
        (vec![source], 2)
    );
    harness.host.world.disconnect(source);
    let (transfer, all) = (restores(&harness, "/a").remove(0), [unit(&harness)]);
    let target =
        choose_target(harness.state(), harness.host.view(), &all, &transfer).expect("a target");
    let number = start(&mut harness, transfer);
    for phase in [Phase::Copying, Phase::Stopping, Phase::Installing, Phase::Done] {
        assert!(!serving_on(&mut harness).contains(&target));
        request(&mut harness, Command::AdvanceTransfer { number, phase: phase(target) })
            .expect("the next phase");
    }
    assert_eq!(
        (serving_on(&mut harness), unit(&harness).protected(target).len()),
        (vec![target], 2)
    );
}
