//! A model of the controller of backups, which saves new volumes and whatever an operation has requested.

use std::sync::Arc;

use platform_state::Sealed;
use platform_state::backups::{Backup, Command, Content, Details, Policy, Storage};
use scheduler_core::model::operations::Work;
use scheduler_core::volumes::units::Part;

use crate::volumes::operator;
use crate::volumes::site::Site;

const DAY_MS: u64 = 86_400_000;

pub(super) fn enable_backups(site: &mut Site) {
    let policy = Arc::new(Policy {
        repository: "/backups".into(),
        secrets: Sealed { key: 1, bytes: vec![1].into() },
        interval_ms: DAY_MS,
        retention_ms: DAY_MS,
        is_paused: false,
        is_rehearsal: false,
        storage: Storage::default(),
    });
    site.request(Command::ConfigureBackups { policy, is_copy: false }).expect("a valid policy");
}

/// Returns whether every volume has a backup.
pub(super) fn is_saved(site: &Site) -> bool {
    let (all, saved) = (site.units(), site.harness.state().platform.backups.latest_times());
    let mut volumes = all.iter().flat_map(|unit| &unit.parts).flat_map(Part::volumes);
    volumes.all(|volume| saved.contains_key(&*volume.key()))
}

pub(super) fn run_backups(site: &mut Site) {
    let mut running = site.harness.state().operations.running.values();
    let is_requested = running.any(|operation| matches!(operation.work, Work::Backup(_)));
    if (is_requested || !is_saved(site)) && site.rng.chance(400) {
        operator::back_up(site);
        let backup = Arc::new(Backup {
            at: site.harness.host.world.now,
            snapshot: format!("journal-{}", site.ticks).into(),
            bytes: 1,
            content: Content::Journal,
            details: Details::default(),
        });
        site.request(Command::RecordBackup { backup }).expect("a backup is recorded");
    }
}
