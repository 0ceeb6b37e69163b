//! Detects OOM kills caused by a cgroup's memory limit.

use std::fs;
use std::io;
use std::path::Path;
use std::time::Duration;

use agent_shim::cgroups::files::{self, Numbers};
use agent_sys::kernel;

/// How often, and how long after one another, a kill is looked for that an event has announced.
const LOOKS: usize = 1_000;
const PAUSE: Duration = Duration::from_millis(1);

/// Whether it has happened. One that was killed because the whole machine had no memory left does not
/// count: it kept to its limit.
pub(super) fn has_killed(directory: &Path, is_unified: bool) -> bool {
    if !is_unified {
        return has_reached_limit(directory) && has_victims(directory);
    }
    let count = |file| Numbers::read(directory, file);
    // Only here a limit counts that was reached by a group below (before Linux 5.2 all are counted together).
    let own = count("memory.events.local").or_else(|| count("memory.events"));
    let is_any = |numbers: Option<Numbers>, name| numbers.and_then(|it| it.get(name)) > Some(0);
    is_any(own, "oom") && is_any(count("memory.events"), "oom_kill")
}

/// Where swap counts as memory, the limit of both together is asked first, and is the only one that refuses (v1).
fn has_reached_limit(directory: &Path) -> bool {
    let refusals = ["memory.failcnt", "memory.memsw.failcnt"];
    refusals.into_iter().any(|file| files::number(directory, file) > Some(0))
}

/// Whether a process was killed (v1), here or in a group below that had kept to its own limit.
fn has_victims(directory: &Path) -> bool {
    let killed = Numbers::read(directory, "memory.oom_control").and_then(|it| it.get("oom_kill"));
    let below = || files::directories(directory).unwrap_or_default();
    killed > Some(0) || below().iter().any(|it| !has_reached_limit(it) && has_victims(it))
}

/// Waits until it has happened; for ever if the group goes before.
pub(super) async fn killed(directory: &Path, is_unified: bool) {
    let watched =
        if is_unified { watch_unified(directory).await } else { watch_v1(directory).await };
    if let Err(error) = watched {
        // Its end tells all the same; only children that are killed alone go unnoticed until then.
        let directory = directory.display();
        tracing::warn!(%directory, %error, "cannot watch cgroup for OOM events");
        std::future::pending::<()>().await;
    }
}

/// An event file's number goes up at each end of memory, before somebody is killed for it, and when the
/// group goes.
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
        // The event comes before the kill that it is about, and there may be none: somebody who was
        // about to end anyway made room.
        for _ in 0..LOOKS {
            if has_killed(directory, false) {
                return Ok(());
            }
            tokio::time::sleep(PAUSE).await;
        }
    }
}

/// The file of events says by poll that it has changed.
async fn watch_unified(directory: &Path) -> io::Result<()> {
    let file = fs::File::open(directory.join("memory.events"))?;
    let events = kernel::watch_changes(file.into())?;
    loop {
        // Reading is what arms the next event: each look opens the file anew, so this one is for that.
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
