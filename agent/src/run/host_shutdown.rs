//! Terminates containers before the host shuts down.

use std::path::Path;
use std::time::Duration;

use agent_containers::containerizer::hooks;
use agent_containers::launcher::orphans;

/// Terminates the current user's containers whose runtime directory is below the canonical path `under`, each with its
/// pre-stop hooks and its grace period. No agent needs to be running. Returns the ids of the containers that outlast the timeout.
///
/// Their tasks fail with `REASON_AGENT_RESTARTED`, as after a reboot. The proxies of the ingress exit too.
pub fn stop_containers(under: &Path, timeout: Duration) -> Vec<String> {
    let run_hooks = |directory: &Path| hooks::run_at_shutdown(directory, timeout / 2);
    let running = orphans::terminate_below(under, timeout, run_hooks);
    ingress::process::stop_below(under);
    running
}
