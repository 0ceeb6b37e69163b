//! Decides what the snapshot of volumes says about itself, so that a catalog can be rebuilt from the repository.

use std::sync::Arc;

use platform_state::backups::{Backup, Command, Content, Details, Listing, Volume};
use scheduler_core::State;
use scheduler_core::model::Path;
use scheduler_core::model::releases::History;

use super::context::Context;
use super::orders::{Description, Snapshot};

/// Returns the releases of the project that has some volumes.
fn history<'a>(state: &'a State, volumes: &[Volume]) -> Option<&'a History> {
    let owner: Path = volumes.first()?.owner.parse().ok()?;
    let history: &History =
        state.projects.get(&owner).or_else(|| state.projects.get(&owner.parent()?))?;
    Some(history)
}

/// Removes the descriptions of backups from releases that a restored state lacks. Older code could corrupt their data.
pub(super) fn without_unknown_releases(state: &State, mut listing: Listing) -> Listing {
    for stored in &mut listing.snapshots {
        stored.backup.take_if(|backup| {
            let known = history(state, backup.volumes()).and_then(History::latest);
            known.is_some_and(|latest| backup.details.release > Some(latest.number))
        });
    }
    listing
}

impl Description {
    /// Describes a backup that starts in this round.
    pub(super) fn new(context: &Context<'_, '_>, volumes: &[Volume]) -> Arc<Self> {
        let (state, latest) = (context.state, context.state.latest_times());
        let is_requested = |volume: &Volume| {
            let saved_at = latest.get(&*volume.key());
            state.requests.iter().any(|(path, at)| volume.is_under(path) && Some(at) > saved_at)
        };
        Arc::new(Self {
            cluster: context.round.view.cluster.cluster.id.clone(),
            epoch: state.epoch(),
            at: context.now,
            volumes: volumes.to_vec(),
            release: history(context.round.state, volumes)
                .and_then(History::current)
                .map(|it| it.number),
            is_scheduled: !volumes.iter().any(is_requested),
        })
    }

    /// Returns the backup that its snapshot holds.
    pub fn backup(&self, snapshot: Snapshot) -> Backup {
        let Snapshot { id, bytes, delay_ms, allocated_bytes, is_on_own_disk } = snapshot;
        let (is_scheduled, release) = (self.is_scheduled, self.release);
        Backup {
            at: self.at.after_ms(delay_ms),
            snapshot: id,
            bytes,
            content: Content::Volumes(self.volumes.clone()),
            details: Details {
                is_scheduled,
                allocated_bytes,
                release,
                original: None,
                is_on_own_disk,
            },
        }
    }

    /// Returns the command that records its snapshot.
    pub(super) fn success(&self, snapshot: Snapshot, context: &Context<'_, '_>) -> Command {
        // A scheduled backup also satisfies the requests that precede its instant, such as that of a release.
        let is_requested = context.state.requests.iter().any(|(path, at)| {
            *at >= self.at && self.volumes.iter().any(|volume| volume.is_under(path))
        });
        let mut backup = self.backup(snapshot);
        backup.at = backup.at.min(context.now);
        backup.details.is_scheduled &= !is_requested;
        Command::RecordBackup { backup: Arc::new(backup) }
    }
}
