//! Tests the credentials of append-only storage on a snapshot that exists only for that. Everything here blocks.

use std::io;
use std::time::Duration;

use crate::program::Running;
use crate::restic::{Repository, is_locked};

const PROBE: &str = "append-only-probe";
/// Some versions of restic retry a denied deletion for a minute.
const DENIAL_TIMEOUT: Duration = Duration::from_secs(4);

impl Repository {
    /// Fails if these credentials can delete a snapshot, or if those for `pruning` cannot delete it from this repository.
    pub fn check_append_only(&self, pruning: Option<&Self>) -> io::Result<()> {
        let mut watch = || Ok(());
        let probe = self.backup_stream(PROBE, &mut watch, |it| it.write_all(PROBE.as_bytes()))?.id;
        let exists = || {
            Ok::<_, io::Error>(
                self.snapshot_ids(&mut || Ok(()))?.iter().any(|it| it.starts_with(&probe)),
            )
        };
        // The exit status does not show whether the storage has denied the deletion.
        let attempt = self.unlocked(&mut watch, |_| {
            Running::start("restic", &mut self.command(&["forget", "--quiet", &probe]))?
                .finish_within(DENIAL_TIMEOUT, "the deletion is denied")
        });
        match attempt {
            Err(error) if is_locked(&error) => return Err(error),
            Err(_) => self.remove_stale_locks()?,
            Ok(()) => {}
        }
        if !exists()? {
            return Err(io::Error::other(
                "it is not append-only: the credentials that agents would receive have deleted a snapshot",
            ));
        }
        let Some(pruning) = pruning else { return Ok(()) };
        let failed = |cause: &dyn std::fmt::Display| {
            io::Error::other(format!(
                "the location and credentials for pruning cannot delete its snapshots: {cause}"
            ))
        };
        pruning
            .unlocked(&mut watch, |_| pruning.run_briefly(&["forget", "--quiet", &probe]))
            .map_err(|error| failed(&error))
            .inspect_err(|_| drop(self.remove_stale_locks()))?;
        if exists()? { Err(failed(&"a test snapshot still exists")) } else { Ok(()) }
    }
}
