//! Finds the data that one failed disk would destroy, because it has no backup on another.

use std::collections::BTreeMap;

use platform_state::backups::Policy;

use super::units::Unit;
use super::unprotected::unprotected;
use crate::model::State;

/// Why data has no backup on another disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Gap {
    BackupsOff,
    /// It is in a mount that backups leave out.
    Unprotected,
    /// The repository is on the same disk.
    OwnDisk,
}

/// Lists the owner of each such volume or mount, with the cause. The data of a rehearsal is only a copy.
pub fn exposed(state: &State, units: &[Unit]) -> Vec<(String, Gap)> {
    let backups = &state.platform.backups;
    if backups.is_rehearsal() {
        return Vec::new();
    }
    let is_on = backups.policy.as_deref().is_some_and(|Policy { is_paused, .. }| !is_paused);
    let is_on_own_disk = backups.disk_sharing();
    let parts = units
        .iter()
        .flat_map(|unit| unit.parts.iter().filter(|it| !it.is_marker() && !unit.is_excluded(it)));
    let volumes = parts.flat_map(super::units::Part::volumes).filter_map(|volume| {
        let gap =
            if is_on { is_on_own_disk(&volume).then_some(Gap::OwnDisk)? } else { Gap::BackupsOff };
        Some((volume.owner.to_string(), gap))
    });
    let gap = if is_on { Gap::Unprotected } else { Gap::BackupsOff };
    let mounts = unprotected(state).into_iter().filter(|mount| mount.is_at_risk);
    volumes.chain(mounts.map(|mount| (mount.owner(), gap))).collect()
}

/// Counts some gaps by their cause, and names the remedies. Returns `None` without any.
pub fn describe(gaps: impl IntoIterator<Item = Gap>) -> Option<String> {
    let mut counts = BTreeMap::<Gap, usize>::new();
    for gap in gaps {
        *counts.entry(gap).or_default() += 1;
    }
    let sentences = counts.into_iter().map(|(gap, count)| match gap {
        Gap::BackupsOff => format!("{count} volume(s) get no backups; see `mesolith backup enable --help`"),
        Gap::Unprotected => format!("{count} volume(s) get no backups; see `mesolith backup status`"),
        Gap::OwnDisk => format!(
            "{count} volume(s) have their backups on their own disk; run `mesolith backup enable` with other storage"
        ),
    });
    sentences.reduce(|all, next| format!("{all}; {next}"))
}
