//! The seeded requests for backups, moves and restores, and the faults that interrupt them.

use std::sync::Arc;

use platform_state::backups::{Backup, Command, Content, Phase, Source, Transfer};
use scheduler_core::Host as _;
use scheduler_core::services::{backup_hold, status};
use scheduler_core::volumes::driver::Driver;
use scheduler_core::volumes::transfers::{plan_move, plan_restore};
use statemachine::Time;
use statemachine::agent::MarkGone;

use super::hosts::{Host, ids};
use super::ledger::RESTORABLE;
use super::site::{Site, connected};
use super::workloads::GROUP;
use crate::invariants::{Violation, require};

/// Backs up the volumes on connected hosts that no transfer has.
pub(super) fn back_up(site: &mut Site) {
    for unit in site.units() {
        let Some(agent) = unit.agent() else { continue };
        let is_transferred = active(site)
            .iter()
            .any(|(_, it)| unit.parts.iter().any(|part| it.includes(&part.labels)));
        let Some(host) = connected(&site.hosts, agent).filter(|_| !is_transferred) else {
            continue;
        };
        let resources = unit.parts.iter().flat_map(|it| &it.resources);
        let hold = backup_hold(site.harness.state(), site.harness.host.view(), &unit, agent);
        if hold.is_some() || ids(resources).iter().any(|id| !host.volumes.contains_key(id)) {
            continue;
        }
        let snapshot: Arc<str> = site.ledger.snapshots.len().to_string().into();
        site.ledger.snapshots.insert(snapshot.clone(), host.volumes.clone());
        let (at, content) = (site.harness.host.world.now, Content::Volumes(unit.protected(agent)));
        let backup = Arc::new(Backup {
            at,
            snapshot,
            bytes: 1,
            content,
            details: platform_state::backups::Details::default(),
        });
        site.request(Command::RecordBackup { backup }).expect("a backup is recorded");
    }
}

fn active(site: &Site) -> Vec<(u64, Arc<Transfer>)> {
    site.harness
        .state()
        .platform
        .backups
        .active()
        .map(|(number, it)| (number, it.clone()))
        .collect()
}

fn restores(site: &Site) -> (Vec<Transfer>, Vec<String>) {
    plan_restore(
        site.harness.state(),
        site.harness.cluster(),
        &site.units(),
        (GROUP, Time(0)..=Time(u64::MAX)),
    )
}

/// Requests a transfer. The restore of volumes without a connected agent must be accepted.
fn start(site: &mut Site, transfer: &Transfer) -> Result<(), Violation> {
    let result = site.request(Command::StartTransfers { transfers: vec![transfer.clone()] });
    let (Transfer { source, phase, volumes, .. }, number) =
        (transfer, active(site).last().map(|it| it.0));
    site.note(format_args!(
        "transfer {number:?} of {} from {source:?}, {phase:?}: {result:?}",
        volumes[0].0.describe()
    ));
    require(result.is_ok() || *phase != Phase::Waiting, RESTORABLE, || format!("{result:?}"))
}

/// Returns whether all hosts are back, and no transfer can end by itself.
pub(super) fn is_at_rest(site: &Site) -> bool {
    let (state, view) = (site.harness.state(), site.harness.host.view());
    // A move waits while another member of its set is down, which only a restore may end.
    let awaits_turn = |it: &Transfer| {
        matches!((&it.source, &it.phase), (Source::Agent(_), Phase::Copying(_)))
            && state.services.values().any(|own| status(state, view, own).turn.is_some())
    };
    let is_progressing = |it: &Transfer| {
        it.phase.target().is_none_or(|target| connected(&site.hosts, target).is_some())
            && !awaits_turn(it)
    };
    site.hosts.iter().all(|it| it.is_connected)
        && !active(site).iter().any(|it| is_progressing(&it.1))
}

/// Restores the volumes whose disks are lost, once all hosts are back.
pub(super) fn restore_lost(site: &mut Site) -> Result<(), Violation> {
    if !is_at_rest(site) {
        return Ok(());
    }
    restores(site)
        .0
        .iter()
        .filter(|it| it.phase == Phase::Waiting)
        .try_for_each(|it| start(site, it))
}

pub(super) fn act(site: &mut Site) -> Result<(), Violation> {
    match site.rng.below(50) {
        0 => back_up(site),
        1 => {
            let all = active(site);
            if let Some(number) = site.rng.pick(&all).map(|it| it.0) {
                let result = site.request(Command::CancelTransfer { number });
                site.note(format_args!("cancel {number}: {result:?}"));
            }
        }
        2..=11 => {
            let (all, harness) = (site.units(), &site.harness);
            let plan = site
                .rng
                .pick(&all)
                .map(|it| plan_move(harness.state(), harness.host.view(), &all, it));
            if let Some(Ok(transfer)) = plan {
                start(site, &transfer)?;
            }
        }
        pick @ 12..=20 => {
            let (mut transfers, skipped) = restores(site);
            require(skipped.is_empty(), RESTORABLE, || skipped.join("; "))?;
            transfers.retain(|it| pick < 15 || it.phase == Phase::Waiting);
            if let Some(transfer) = site.rng.pick(&transfers) {
                start(site, transfer)?;
            }
        }
        _ => {}
    }
    Ok(())
}

pub(super) fn change_leader(site: &mut Site) {
    site.note(format_args!("the leader changes"));
    site.driver = Driver::default();
    site.harness.restart_scheduler();
}

/// Changes the leader, or takes a host away: any, or one that a transfer needs.
pub(super) fn disturb(site: &mut Site) {
    if site.rng.chance(30) {
        change_leader(site);
    }
    let mut victim =
        site.rng.pick(&site.hosts).and_then(|it| it.agent).filter(|_| site.rng.chance(30));
    for (_, transfer) in active(site) {
        if site.rng.chance(if matches!(transfer.phase, Phase::Installing(_)) { 90 } else { 15 }) {
            victim = match transfer.source {
                Source::Agent(source) if site.rng.chance(400) => Some(source),
                _ => transfer.phase.target(),
            };
        }
    }
    let Some(agent) = victim else { return };
    let Some(host) = site.hosts.iter_mut().find(|it| it.agent == victim) else { return };
    let number = host.number;
    let fault =
        *site.rng.pick(&["cut off", "cut off", "rebooted", "wiped", "gone"]).expect("a fault");
    host.disconnect(&mut site.harness);
    if fault != "cut off" {
        host.reboot(&mut site.ledger);
    }
    if matches!(fault, "wiped" | "gone") {
        site.ledger.acknowledged.lost.extend(host.volumes.clone());
        *host = Host::new(number);
    }
    if fault == "gone" {
        site.harness.call(MarkGone { agent });
    }
    host.returns_at = site.ticks + site.rng.between(1, 18);
    site.note(format_args!("host {number} with {agent:?} is {fault}"));
    site.ledger.acknowledged.forget_lost(&site.hosts);
}
