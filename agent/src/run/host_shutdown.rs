//! Terminates containers before the host shuts down.

use std::path::Path;
use std::time::Duration;

use agent_containers::launcher::orphans;

/// Terminates the current user's containers whose runtime directory is below the canonical path `under`, each with its
/// grace period. No agent needs to be running. Returns the ids of the containers that outlast the timeout.
///
/// Their tasks fail with `REASON_AGENT_RESTARTED`, as after a reboot.
pub fn stop_containers(under: &Path, timeout: Duration) -> Vec<String> {
    orphans::terminate_below(under, timeout)
}
