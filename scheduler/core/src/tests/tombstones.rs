//! No former copy of a destroyed volume takes its place.

use platform_state::backups::{Command, Phase};
use statemachine::agent::MarkGone;
use statemachine::{AgentId, Time};

use super::lost_transfers::complete;
use super::transfers::{both_kinds, request, running, save, serving_on, start, unit};
use crate::model::{Scale, Spec};
use crate::testing::{Harness, path};
use crate::volumes::transfers::{former_copies, plan_move, plan_return};
use crate::{Host, services};

/// Moves the volumes, and destroys them while their former host is disconnected, if `is_absent`. Returns that host.
fn destroyed_after_a_move(spec: Spec, is_absent: bool) -> (Harness, AgentId) {
    let mut harness = running(spec);
    let all = [unit(&harness)];
    let source = all[0].agent().expect("an owner");
    save(&mut harness, "ab", all[0].protected(source));
    let transfer = plan_move(harness.state(), harness.host.view(), &all, &all[0]).expect("a plan");
    let (target, number) =
        (transfer.phase.target().expect("a target"), start(&mut harness, transfer));
    for phase in [Phase::Stopping, Phase::Installing, Phase::Done] {
        request(&mut harness, Command::AdvanceTransfer { number, phase: phase(target) })
            .expect("the next phase");
        serving_on(&mut harness);
    }
    if is_absent {
        harness.host.world.disconnect(source);
    }
    remove(&mut harness, false);
    wipe(&mut harness);
    assert_eq!(holders(&harness), [source]);
    (harness, source)
}

fn remove(harness: &mut Harness, keeps_volumes: bool) {
    let (deleted, defaults) = (vec![path("a/db")], services::Change::default());
    let change = services::Change { deleted, keeps_volumes, force: true, ..defaults };
    harness.request(&services::Command::Change(change)).expect("removed");
    serving_on(harness);
}

fn wipe(harness: &mut Harness) {
    let wiped: Vec<_> =
        harness.state().retained.values().map(|it| (it.service.clone(), it.id)).collect();
    if !wiped.is_empty() {
        harness.request(&services::Command::Wipe(wiped)).expect("destroyed");
    }
    serving_on(harness);
}

fn holders(harness: &Harness) -> Vec<AgentId> {
    let agents = harness.cluster().agents.values();
    agents.filter(|it| it.total.iter().any(|it| it.volume_id().is_some())).map(|it| it.id).collect()
}

/// Connects a host with its volumes. It gets a new id if it was marked gone.
fn bring_back(harness: &mut Harness, agent: AgentId, was_gone: bool) {
    let known = harness.cluster().agents[&agent].clone();
    if was_gone {
        harness.call(MarkGone { agent });
    }
    let mut hello = harness.host.world.hello((!was_gone).then_some(agent), super::AGENT);
    hello.description.hostname = known.description.hostname.clone();
    if was_gone {
        hello.checkpointed = known.total.converted().cloned().collect();
    }
    harness.call(hello);
    harness.restart_scheduler();
    serving_on(harness);
}

/// Releases the former copies, as the controller does once their agents have set them aside.
fn retire(harness: &mut Harness) {
    for (agent, labels) in former_copies(harness.state(), harness.cluster()).into_keys() {
        request(harness, Command::ReleaseFormerCopy { agent, labels: labels.to_vec() })
            .expect("released");
    }
}

#[test]
fn a_former_copy_is_set_aside_whenever_its_host_returns() {
    for (is_absent, was_gone) in [(false, false), (true, false), (true, true)] {
        for spec in both_kinds() {
            let (mut harness, source) = destroyed_after_a_move(spec.clone(), is_absent);
            if is_absent {
                bring_back(&mut harness, source, was_gone);
            }
            assert_eq!(holders(&harness).len(), 1, "{is_absent} {was_gone}");
            assert!(harness.state().retained.is_empty(), "{is_absent} {was_gone}");
            retire(&mut harness);
            assert_eq!(holders(&harness), []);
            harness.deploy("a/db", spec, Scale::Count(1));
            assert_eq!(serving_on(&mut harness).len(), 1);
        }
    }
}

#[test]
fn a_destroyed_volume_returns_from_its_backup_and_outdates_the_former_copy() {
    for spec in both_kinds() {
        let (mut harness, source) = destroyed_after_a_move(spec.clone(), true);
        let period = Time(0)..=Time(1);
        let mut transfer = plan_return(harness.state(), &[], &period, |_| true).remove(0);
        transfer.phase = Phase::Copying(AgentId((source.0 + 1) % 3));
        let target = complete(&mut harness, transfer);
        assert!(harness.state().tombstones.is_empty());
        bring_back(&mut harness, source, false);
        retire(&mut harness);
        harness.deploy("a/db", spec, Scale::Count(1));
        assert_eq!((serving_on(&mut harness), holders(&harness)), (vec![target], vec![target]));
    }
}

#[test]
fn the_former_id_of_a_host_does_not_bring_a_destroyed_volume_back() {
    for spec in both_kinds() {
        let mut harness = running(spec.clone());
        let former = serving_on(&mut harness)[0];
        let known = harness.cluster().agents[&former].clone();
        remove(&mut harness, true);
        harness.host.world.disconnect(former);
        let mut hello = harness.host.world.hello(None, super::AGENT);
        hello.description.hostname = known.description.hostname.clone();
        hello.checkpointed = known.total.converted().cloned().collect();
        harness.call(hello);
        serving_on(&mut harness);
        wipe(&mut harness);
        assert_eq!(holders(&harness), [former]);

        harness.restart_scheduler();
        serving_on(&mut harness);
        assert!(harness.state().retained.is_empty());
        harness.deploy("a/db", spec, Scale::Count(1));
        assert_eq!(serving_on(&mut harness).len(), 1);
    }
}
