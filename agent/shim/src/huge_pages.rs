//! Disables transparent huge pages in a daemon, but not in its containers, which would inherit the setting.
//!
//! Huge pages make unused buffer space and freed memory resident, and each page fault zeroes 2 MiB.

use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};

use nix::sys::prctl::{get_thp_disable, set_thp_disable};

/// The environment variable that makes the fork server enable huge pages again.
const RESTORE: &str = "MESOLITH_RESTORE_THP";

static WAS_ENABLED: AtomicBool = AtomicBool::new(false);

/// Disables transparent huge pages for this process. Containers keep the setting that it was started with.
pub fn disable() -> std::io::Result<()> {
    WAS_ENABLED.fetch_or(!get_thp_disable()?, Ordering::Relaxed);
    Ok(set_thp_disable(true)?)
}

/// Passes the original setting to the fork server that `command` starts.
pub(crate) fn pass_to(command: &mut Command) -> &mut Command {
    command.envs(WAS_ENABLED.load(Ordering::Relaxed).then_some((RESTORE, "1")))
}

/// Restores the original setting in the fork server.
pub(crate) fn restore() {
    if std::env::var_os(RESTORE).is_some() {
        // Containers also work without huge pages.
        let _ = set_thp_disable(false);
    }
}
