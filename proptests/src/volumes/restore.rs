//! Restores the masters from a backup that lacks moves and restores. The hosts must keep their volumes and their data.

use platform_state::backups::Phase;
use scheduler_core::services::Command;
use scheduler_core::volumes::driver::Driver;
use scheduler_core::volumes::{VolumeState, list};
use statemachine::agent::MarkGone;

use super::ledger::SETTLED;
use super::site::Site;
use crate::invariants::{Violation, require};

/// Enough for every host to reconnect, or for a task to restart.
const TICKS: usize = 20;

pub(super) type Backup = (statemachine::State, scheduler_core::State);

/// Backs up the journal, as the leader does unless a transfer is being installed.
pub(super) fn back_up(site: &Site) -> Option<Backup> {
    let mut transfers = site.harness.state().platform.backups.running();
    transfers.all(|it| !matches!(it.phase, Phase::Installing(_))).then(|| site.harness.backup())
}

/// Restores a settled cluster, whose hosts then reconnect in any order.
pub(super) fn restore(site: &mut Site, backup: &Backup) -> Result<(), Violation> {
    site.note(format_args!("the masters are restored"));
    let restore = site.harness.restore(backup, true);
    site.driver = Driver::default();
    for host in &mut site.hosts {
        host.admission =
            host.agent.take().map(|it| restore.hello(&mut site.harness.host.world, it));
        host.receive(&[]);
        (host.is_connected, host.returns_at) = (false, site.ticks + site.rng.between(1, 8));
    }
    (0..TICKS).try_for_each(|_| site.tick())?;
    // No exclusive writer starts until the operator has given up the backup's other agents.
    for agent in
        site.harness.cluster().agents.clone().values().filter(|it| !it.connection.is_connected())
    {
        site.harness.call(MarkGone { agent: agent.id });
    }
    site.harness.request(&Command::ConfirmRestore).expect("a confirmation is always accepted");
    (0..TICKS).try_for_each(|_| site.tick())?;
    site.check_settled()?;
    check_known(site)
}

/// Checks that the restored masters know which host has each volume. A writer that they have lost would keep running.
fn check_known(site: &Site) -> Result<(), Violation> {
    let mut volumes = list(site.harness.state(), site.harness.cluster()).into_iter();
    let unknown = volumes.find(|volume| volume.state != VolumeState::InUse);
    require(unknown.is_none(), SETTLED, || format!("the masters list {unknown:?}"))
}
