//! Removes unused cgroups.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::iter::successors;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use agent_model::container_id;
use agent_sys::directory_id;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::{Cgroups, Subsystem, files, idle, leaf, lock_of};

/// How long the kernel may take to release a cgroup after its last process has exited.
const BUSY_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_INTERVAL: Duration = Duration::from_millis(1);

/// Recursively removes a cgroup without processes. A missing cgroup is not an error.
pub(super) fn remove(directory: &Path) -> io::Result<()> {
    let started = Instant::now();
    loop {
        match fs::remove_dir(directory) {
            Err(error) if files::is_gone(&error) => return Ok(()),
            Err(error)
                if error.raw_os_error() == Some(libc::EBUSY)
                    && started.elapsed() < BUSY_TIMEOUT =>
            {
                let below = files::directories(directory)?;
                below.iter().try_for_each(|below| remove(below))?;
                if below.is_empty() {
                    std::thread::sleep(RETRY_INTERVAL);
                }
            }
            Err(error) => {
                let text = format!("cannot remove the cgroup {}: {error}", directory.display());
                return Err(io::Error::new(error.kind(), text));
            }
            Ok(()) => return Ok(()),
        }
    }
}

/// Returns whether `directory` is the cgroup of a container's top-level ancestor.
fn is_within(container_id: &str, directory: &Path) -> bool {
    container_id::path(container_id).next().is_some_and(|outermost| directory.ends_with(outermost))
}

impl Cgroups {
    /// Kills and removes the agent's cgroups that belong to no `known` container, in every hierarchy.
    pub fn remove_unknown(&self, known: &BTreeSet<String>) -> io::Result<()> {
        let retained: BTreeSet<PathBuf> = known
            .iter()
            .flat_map(|id| successors(Some(id.as_str()), |id| container_id::parent(id)))
            .map(|id| container_id::path(id).collect())
            .collect();
        for subsystem in Subsystem::ALL {
            let top = self.top(subsystem);
            self.remove_others(&retained, &top, &top)?;
        }
        self.restore_idle_parent();
        Ok(())
    }

    fn remove_others(
        &self,
        retained: &BTreeSet<PathBuf>,
        top: &Path,
        parent_cgroup: &Path,
    ) -> io::Result<()> {
        for directory in files::directories(parent_cgroup)? {
            if directory == leaf::path(parent_cgroup) {
                continue;
            }
            if directory == self.idle_parent() {
                self.remove_others(retained, &directory, &directory)?;
                continue;
            }
            if directory.strip_prefix(top).is_ok_and(|name| retained.contains(name)) {
                self.remove_others(retained, top, &directory)?;
                continue;
            }
            tracing::warn!(cgroup = %directory.display(), "removing unknown cgroup");
            self.end(&directory)?;
            remove(&directory)?;
        }
        Ok(())
    }

    /// Kills and removes the cgroups of agents that are gone: those that are unlocked and contain no container that
    /// `living` returns.
    pub fn remove_abandoned(&self, living: fn() -> BTreeSet<String>) -> io::Result<()> {
        let root = self.base.parent().unwrap_or(&self.base);
        for cgroup in files::directories(&self.hierarchy(Subsystem::Freezer).join(root))? {
            let name = cgroup.file_name().unwrap_or_default();
            if !directory_id::is_identity(&name.to_string_lossy()) {
                continue;
            }
            // This agent's cgroup is locked too. An agent that starts now waits for this lock.
            let held = lock_of(&cgroup)?;
            if held.try_lock().is_err() {
                continue;
            }
            let cgroups = Subsystem::ALL.map(|it| self.hierarchy(it).join(root).join(name));
            let containers = cgroups.iter().flat_map(|cgroup| {
                [files::directories(cgroup), files::directories(&cgroup.join(idle::PARENT))]
            });
            let containers: Vec<_> = containers.collect::<io::Result<Vec<_>>>()?.concat();
            let living = living();
            if containers.iter().any(|it| living.iter().any(|id| is_within(id, it))) {
                continue;
            }
            tracing::warn!(cgroup = %cgroup.display(), "removing cgroups abandoned by another agent");
            for cgroup in cgroups {
                self.end(&cgroup)?;
                remove(&cgroup)?;
            }
        }
        Ok(())
    }

    /// Kills the processes of a cgroup and its descendants, in any hierarchy.
    fn end(&self, directory: &Path) -> io::Result<()> {
        for below in files::directories(directory)? {
            self.end(&below)?;
        }
        let has_freezer = directory.starts_with(self.hierarchy(Subsystem::Freezer));
        if has_freezer {
            super::tree::Tree::new(directory.to_owned(), self.is_unified()).end();
        }
        let started = Instant::now();
        loop {
            let processes = files::processes(directory)?;
            if processes.is_empty() || started.elapsed() > BUSY_TIMEOUT {
                return Ok(());
            }
            for pid in processes {
                // The process may have exited meanwhile.
                let _ = kill(Pid::from_raw(pid), Signal::SIGKILL);
            }
            std::thread::sleep(RETRY_INTERVAL);
        }
    }
}
