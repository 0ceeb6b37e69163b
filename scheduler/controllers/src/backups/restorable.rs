//! Finds the backups of volumes that a restore of the cluster from the newest saved journal would use.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use platform_state::backups::{Backup, State};
use statemachine::Time;

/// Divides the backups of volumes into those that the saved journal suffices for, and those that need a newer one.
/// A restore finds a later backup by its description, if the journal has the volumes and their release.
fn partition(state: &State) -> (Vec<&Backup>, Vec<&Backup>) {
    let saved_at = state.journal().map(|journal| journal.at);
    let is_early = |backup: &Backup| Some(backup.at) <= saved_at;
    let mut all: Vec<&Backup> = state.catalog.values().map(|backup| &**backup).collect();
    all.retain(|backup| !backup.volumes().is_empty());
    let mut known: BTreeSet<(Cow<'_, str>, Option<u64>)> = BTreeSet::new();
    for backup in all.iter().copied().filter(|backup| is_early(backup)) {
        known.extend(backup.volumes().iter().map(|it| (it.key(), backup.details.release)));
    }
    all.into_iter().partition(|&backup| {
        let mut volumes = backup.volumes().iter();
        is_early(backup)
            || backup.details.allocated_bytes.is_some()
                && volumes.all(|it| known.contains(&(it.key(), backup.details.release)))
    })
}

/// Lists the backups that a restore of the cluster would leave out until the journal is saved again.
pub(super) fn awaiting_journal(state: &State) -> Vec<&Backup> {
    partition(state).1
}

/// Returns the time of each volume's latest backup that counts as saved, by the volume's key.
pub fn saved_times(state: &State) -> BTreeMap<Cow<'_, str>, Time> {
    // No further journal is saved then.
    if state.policy.as_ref().is_none_or(|policy| policy.is_paused || policy.is_rehearsal) {
        return state.latest_times();
    }
    let all = partition(state).0.into_iter();
    all.flat_map(|backup| backup.volumes().iter().map(|it| (it.key(), backup.at))).collect()
}
