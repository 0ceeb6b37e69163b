//! Files outside volumes are listed, are never taken for saved, and keep their services waiting after a restore.

use std::sync::Arc;

use platform_state::backups::{Command, Phase};
use statemachine::agent::{Cause, Disconnect};
use task_orders::{Notice, Order};
use task_preparation::Verdict;

use super::data::assert_reason;
use super::group_volumes::mounting;
use super::transfers::{add_host, request, restores, running, save, serving_on, start, unit};
use crate::Host;
use crate::model::{Scale, Spec};
use crate::services::{self, Change, Rejection, prepared_on};
use crate::template::{Image, Mount, MountSource, VolumeKind};
use crate::testing::{Harness, definition};
use crate::volumes::transfers::plan_move;
use crate::volumes::units::Part;
use crate::volumes::unprotected::{self, unprotected};

/// Returns a definition that writes to `/srv`, and has an empty volume of each kind.
pub(super) fn on_host_path(kinds: &[VolumeKind]) -> Spec {
    let mut spec = mounting(1, &["first", "second"][..kinds.len()], false);
    let mounts = &mut Arc::make_mut(&mut spec.template).containers[0].mounts;
    for (mount, kind) in mounts.iter_mut().zip(kinds) {
        let MountSource::Group(volume) = &mut mount.source else { unreachable!() };
        (volume.kind, volume.origin) = (Some(*kind), Some("/srv".into()));
    }
    let source = MountSource::Host("/srv".into());
    mounts.push(Mount { path: "/d".into(), source, read_only: false, mode: None, owner: None });
    spec
}

fn lose_hosts(harness: &mut Harness) {
    let agents: Vec<_> =
        harness.cluster().agents.values().map(|it| (it.id, it.session())).collect();
    for (agent, session) in agents {
        harness.call(Disconnect {
            agent,
            session: session.expect("connected"),
            cause: Cause::Closed,
        });
    }
    request(harness, Command::AbandonAgents {}).expect("accepted");
    add_host(harness, "new");
}

#[test]
fn an_anchor_is_saved_and_restored_only_with_its_files() {
    for (kinds, saved) in
        [(&[VolumeKind::Anchor][..], 0), (&[VolumeKind::Anchor, VolumeKind::HostPath], 2)]
    {
        let mut harness = running(on_host_path(kinds));
        let (own, listed) = (unit(&harness), unprotected(harness.state()));
        let causes: Vec<_> = listed.into_iter().map(|it| it.cause).collect();
        let expected = (saved == 0).then(|| unprotected::Cause::HostPath("/srv".into()));
        assert_eq!(causes, Vec::from_iter(expected));
        assert_eq!(own.protected(own.agent().expect("an agent")).len(), saved);
        let all = std::slice::from_ref(&own);
        plan_move(harness.state(), harness.host.view(), all, &own).expect_err("its files stay");
        // A stored backup may have every anchor.
        save(&mut harness, "all", own.parts.iter().flat_map(Part::volumes).collect());
        lose_hosts(&mut harness);
        assert_eq!(restores(&harness, "").iter().map(|it| it.volumes.len()).sum::<usize>(), saved);
        assert_eq!(serving_on(&mut harness), []);
    }
}

#[test]
fn a_service_without_an_anchor_waits_for_its_restart() {
    let mut harness = running(on_host_path(&[]));
    lose_hosts(&mut harness);
    harness.deploy("a/db", Spec { fingerprint: 2, ..on_host_path(&[]) }, Scale::Count(1));
    harness.pass_ms(1000);
    harness.deploy("a/new", on_host_path(&[]), Scale::Count(1));
    assert_eq!((serving_on(&mut harness).len(), harness.serving("a/new")), (0, 1));
    assert_reason(&harness, "a/db", "mesolith service restart");
    let mut restarted = definition("a/db", on_host_path(&[]), Scale::Count(1));
    restarted.restart = true;
    let change = Change { services: vec![restarted], force: true, ..Change::default() };
    harness.request(&services::Command::Change(change)).expect("accepted");
    assert_eq!(serving_on(&mut harness).len(), 1);
}

#[test]
fn a_move_stops_a_service_only_once_its_target_has_the_image() {
    for error in [None, Some("no such image")] {
        let mut spec = mounting(1, &["data"], true);
        Arc::make_mut(&mut spec.template).containers[0].image = Some(Box::<Image>::default());
        let mut harness = running(spec);
        let all = [unit(&harness)];
        let transfer =
            plan_move(harness.state(), harness.host.view(), &all, &all[0]).expect("a plan");
        let target = transfer.phase.target().expect("a target");
        let number = start(&mut harness, transfer);
        let stop = || Command::AdvanceTransfer { number, phase: Phase::Stopping(target) };
        assert!(matches!(request(&mut harness, stop()), Err(Rejection::Conflict(_))));
        let Some((agent, Order::Prepare { launch })) = harness.host.orders.pop() else {
            panic!("no preparation was requested");
        };
        let verdict: Verdict = rmp_serde::from_slice(&launch).expect("it decodes");
        let states = (harness.state(), harness.host.view());
        assert!(agent == target && prepared_on(states, target, &verdict.task).is_some());
        let verdict = Verdict { error: error.map(str::to_owned), ..verdict };
        harness.notify(target, |framework| Notice::Prepared { framework, verdict });
        let result = request(&mut harness, stop());
        assert_eq!(matches!(result, Err(Rejection::Invalid { .. })), error.is_some());
        assert_eq!(serving_on(&mut harness).is_empty(), error.is_none());
    }
}
