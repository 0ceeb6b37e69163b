//! Detects OOM kills caused by a cgroup's memory limit.

use std::fs;
use std::io;
use std::path::Path;
use std::time::Duration;

use agent_shim::cgroups::files::{self, Numbers};
use agent_sys::kernel;

/// Number and interval of checks for the kill that follows an OOM event.
const KILL_CHECKS: usize = 1_000;
const KILL_CHECK_INTERVAL: Duration = Duration::from_millis(1);
/// The largest allocation for which the kernel kills a process: eight pages, of at most 64 KiB each.
const FATAL_ALLOCATION_BYTES_MAX: u64 = 512 << 10;

/// Returns whether the cgroup's limit caused an OOM kill. A kill because the host was out of memory does not count.
pub(super) fn has_killed(directory: &Path, is_unified: bool) -> bool {
    if !is_unified {
        return has_reached_limit(directory) && has_victims(directory);
    }
    let count = |file| Numbers::read(directory, file);
    // Only the local file excludes limits that child cgroups reached. It exists since Linux 5.2.
    let own = count("memory.events.local").or_else(|| count("memory.events"));
    let is_any = |numbers: Option<Numbers>, name| numbers.and_then(|it| it.get(name)) > Some(0);
    is_any(own, "oom") && is_any(count("memory.events"), "oom_kill")
}

/// Returns whether a v1 limit was hit. If swap is limited, the combined limit is checked first, and only it can
/// record failures. Linux 6.18 does not count them, so the peak is compared with that limit too.
fn has_reached_limit(directory: &Path) -> bool {
    let number = |file| files::number(directory, file);
    let has_failed = |counter| number(counter) > Some(0);
    let has_peaked = || {
        number("memory.memsw.max_usage_in_bytes")
            .zip(number("memory.memsw.limit_in_bytes"))
            .is_some_and(|(peak, limit)| limit.saturating_sub(peak) < FATAL_ALLOCATION_BYTES_MAX)
    };
    has_failed("memory.failcnt") || has_failed("memory.memsw.failcnt") || has_peaked()
}

/// Returns whether a process was OOM-killed in this v1 cgroup, or in a child that stayed within its own limit.
fn has_victims(directory: &Path) -> bool {
    let killed = Numbers::read(directory, "memory.oom_control").and_then(|it| it.get("oom_kill"));
    let children = || files::directories(directory).unwrap_or_default();
    killed > Some(0) || children().iter().any(|it| !has_reached_limit(it) && has_victims(it))
}

/// Waits for an OOM kill. Never returns if the cgroup is removed first.
pub(super) async fn killed(directory: &Path, is_unified: bool) {
    let watched =
        if is_unified { watch_unified(directory).await } else { watch_v1(directory).await };
    if let Err(error) = watched {
        // The OOM kill is still reported when the container exits. Until then, killed child processes go unnoticed.
        let directory = directory.display();
        tracing::warn!(%directory, %error, "cannot watch cgroup for OOM events");
        std::future::pending::<()>().await;
    }
}

/// Waits on an eventfd that signals each OOM condition, before the kill, and the removal of the cgroup.
async fn watch_v1(directory: &Path) -> io::Result<()> {
    let events = files::events(directory, "memory.oom_control", &[""])?.remove(0);
    let events = kernel::watch_readable(events.into())?;
    loop {
        if has_killed(directory, false) {
            return Ok(());
        }
        let mut ready = events.readable().await?;
        let mut number = [0; 8];
        match nix::unistd::read(events.get_ref(), &mut number) {
            Err(nix::Error::EAGAIN) => {
                ready.clear_ready();
                continue;
            }
            read => drop(read?),
        }
        if !directory.exists() {
            std::future::pending::<()>().await;
        }
        // The event precedes the kill, and there may be no kill if an exiting process frees enough memory.
        for _ in 0..KILL_CHECKS {
            if has_killed(directory, false) {
                return Ok(());
            }
            tokio::time::sleep(KILL_CHECK_INTERVAL).await;
        }
    }
}

/// Waits for changes of `memory.events` with `poll`.
async fn watch_unified(directory: &Path) -> io::Result<()> {
    let file = fs::File::open(directory.join("memory.events"))?;
    let events = kernel::watch_changes(file.into())?;
    loop {
        // Reading rearms the notification. The check below opens the file separately.
        let mut text = [0; 512];
        match nix::sys::uio::pread(events.get_ref(), &mut text, 0) {
            Err(nix::Error::ENODEV) => std::future::pending::<()>().await,
            read => drop(read?),
        }
        if has_killed(directory, true) {
            return Ok(());
        }
        let mut ready = events.ready(tokio::io::Interest::PRIORITY).await?;
        ready.clear_ready();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kill_counts_against_a_swap_limit_only_if_it_was_reached() {
        const LIMIT: u64 = 64 << 20;
        let directory = tempfile::tempdir().expect("a temporary directory");
        let is_exceeded = |failures: u64, peak: u64, kills: u64| {
            for (file, text) in [
                ("memory.failcnt", "0\n".to_owned()),
                ("memory.memsw.failcnt", format!("{failures}\n")),
                ("memory.memsw.limit_in_bytes", format!("{LIMIT}\n")),
                ("memory.memsw.max_usage_in_bytes", format!("{peak}\n")),
                ("memory.oom_control", format!("under_oom 0\noom_kill {kills}\n")),
            ] {
                fs::write(directory.path().join(file), text).expect("written");
            }
            has_killed(directory.path(), false)
        };
        assert!(is_exceeded(3, LIMIT / 2, 1), "the limit was raised afterwards");
        assert!(is_exceeded(0, LIMIT, 1));
        assert!(is_exceeded(0, LIMIT - 4096, 1), "the allocation had two pages");
        assert!(!is_exceeded(0, LIMIT / 2, 1), "the host ran out of memory");
        assert!(!is_exceeded(0, LIMIT, 0), "the kernel reclaimed enough");
    }
}
