//! Finds the backups of volumes that a restore of the cluster from the newest saved journal would use.

use std::borrow::Cow;
use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

use platform_state::backups::{Backup, Content, State};
use statemachine::Time;

/// Why a volume's backup does not count as saved. Only administrators may see the cause of that failure.
pub const JOURNAL_FAILED: &str = "its data is stored, but the cluster's backup has failed, so `init --restore` would leave it \
                              out; `mesolith backup status` shows an administrator the cause";

/// Iterates over the backups of volumes, each with whether the saved journal suffices for it.
///
/// A restore finds a backup by its description, if the journal has the volumes and their release. It finds one without a
/// description only in the journal's catalog, which has the earlier ones that were recorded before the journal's own backup.
fn assess(state: &State) -> impl Iterator<Item = (&Backup, bool)> {
    let journal = state.catalog.iter().rev().find(|(_, it)| it.content == Content::Journal);
    let (last, saved_at) = journal.map(|(number, it)| (*number, it.at)).unzip();
    let known = LazyCell::new(move || {
        let early = state.catalog.values().filter(|backup| Some(backup.at) <= saved_at);
        let releases = early.flat_map(|backup| {
            backup.volumes().iter().map(|it| (it.key(), backup.details.release))
        });
        releases.collect::<BTreeSet<_>>()
    });
    let all = state.catalog.iter().filter(|(_, backup)| !backup.volumes().is_empty());
    all.map(move |(number, backup)| {
        let is_early = Some(backup.at) <= saved_at;
        let is_saved = if backup.details.allocated_bytes.is_some() {
            let mut volumes = backup.volumes().iter();
            is_early || volumes.all(|it| known.contains(&(it.key(), backup.details.release)))
        } else {
            is_early && Some(*number) < last
        };
        (&**backup, is_saved)
    })
}

/// Lists the backups that a restore of the cluster would leave out until the journal is saved again.
pub fn awaiting_journal(state: &State) -> Vec<&Backup> {
    assess(state).filter_map(|(backup, is_saved)| (!is_saved).then_some(backup)).collect()
}

/// Returns the time of each volume's latest backup that counts as saved, by the volume's key.
pub fn saved_times(state: &State) -> BTreeMap<Cow<'_, str>, Time> {
    // No further journal is saved then.
    if state.policy.as_ref().is_none_or(|policy| policy.is_paused || policy.is_rehearsal) {
        return state.latest_times();
    }
    let all = assess(state).filter_map(|(backup, is_saved)| is_saved.then_some(backup));
    all.flat_map(|backup| backup.volumes().iter().map(|it| (it.key(), backup.at))).collect()
}
