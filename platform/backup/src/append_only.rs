//! Tests the credentials of append-only storage on a snapshot that exists only for that. Everything here blocks.

use std::io;
use std::time::{Duration, Instant};

use crate::program::{Running, Watch};
use crate::restic::Repository;

const PROBE: &str = "append-only-probe";
/// The limit of each part of the test, which makes up to a hundred requests.
const TIMEOUT: Duration = Duration::from_mins(15);
/// What restic quotes if a server or a filesystem refuses a request.
const REFUSALS: [&str; 8] = [
    "forbidden",
    "denied",
    "not permitted",
    "not allowed",
    "unauthorized",
    "not authorized",
    "read-only file system",
    ": 401:",
];

/// Returns whether restic's messages show that the storage has refused to delete a snapshot.
fn shows_refusal(messages: &str) -> bool {
    messages.to_lowercase().lines().any(|line| {
        line.contains("remove(<snapshot/") && REFUSALS.iter().any(|refusal| line.contains(refusal))
    })
}

/// Returns a watch that fails after [`TIMEOUT`].
fn deadline() -> impl FnMut() -> io::Result<()> {
    let began = Instant::now();
    move || {
        if began.elapsed() < TIMEOUT {
            return Ok(());
        }
        Err(io::Error::new(io::ErrorKind::TimedOut, "the repository does not respond"))
    }
}

impl Repository {
    /// Stores a test snapshot, and returns its id. The repository then has a file of each kind.
    pub fn store_probe(&self) -> io::Result<String> {
        Ok(self.backup_stream(PROBE, &mut deadline(), |it| it.write_all(PROBE.as_bytes()))?.id)
    }

    /// Fails unless the storage refuses to delete a test snapshot with these credentials, and deletes it with those for `pruning`.
    pub fn check_append_only(&self, probe: &str, pruning: Option<&Self>) -> io::Result<()> {
        let watch: Watch<'_> = &mut deadline();
        let exists = |watch: Watch<'_>| {
            self.snapshot_ids(watch).map(|ids| ids.iter().any(|it| it.starts_with(probe)))
        };
        // Some versions of restic retry a refused deletion for a minute, and then exit with 0.
        let refusal = self.unlocked(watch, |watch| {
            Running::start("restic", &mut self.command(&["forget", probe]))?
                .wait_for_message(shows_refusal, watch)
        });
        // The killed process leaves its exclusive lock.
        let unlocked = self.run(&["unlock"], watch);
        if !exists(watch)? {
            return Err(io::Error::other(
                "it is not append-only: the credentials that agents would receive have deleted a snapshot",
            ));
        }
        refusal.map_err(|cause| {
            io::Error::other(format!(
                "it is unknown whether it is append-only, because it has neither refused nor deleted a test snapshot: {cause}"
            ))
        })?;
        unlocked?;
        let Some(pruning) = pruning else { return Ok(()) };
        let failed = |cause: &dyn std::fmt::Display| {
            io::Error::other(format!(
                "the location and credentials for pruning cannot delete its snapshots: {cause}"
            ))
        };
        // restic retries a wrong login for long.
        pruning.open().map_err(|error| failed(&error))?;
        pruning
            .run(&["forget", "--quiet", probe], watch)
            .map_err(|error| failed(&error))
            .inspect_err(|_| drop(self.remove_stale_locks()))?;
        if exists(watch)? { Err(failed(&"a test snapshot still exists")) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::shows_refusal;

    #[test]
    fn only_a_refused_deletion_of_a_snapshot_counts() {
        let retry = "returned error, retrying after 403.401ms";
        for (messages, expected) in [
            (
                format!(
                    "Remove(<snapshot/403a>) {retry}: blob not removed, server response: 403 Forbidden (403)"
                ),
                true,
            ),
            ("Remove(<snapshot/ab>) failed: client.RemoveObject: Access Denied.".to_owned(), true),
            (
                format!(
                    "Remove(<snapshot/403a>) {retry}: blob not removed, server response: 504 Gateway Timeout (504)"
                ),
                false,
            ),
            (
                format!("Save(<lock/ab>) {retry}: server response unexpected: 403 Forbidden (403)"),
                false,
            ),
            (String::new(), false),
        ] {
            assert_eq!(shows_refusal(&messages), expected, "{messages}");
        }
    }
}
