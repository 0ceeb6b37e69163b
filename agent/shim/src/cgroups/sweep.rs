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

use super::{Cgroups, Subsystem, files, leaf, lock_of};

/// How long the kernel may take to see that a group's last process has gone.
const BUSY_LIMIT: Duration = Duration::from_secs(10);
/// Pause between two tries.
const PAUSE: Duration = Duration::from_millis(1);

/// Removes a directory with those below it, from which all processes have gone. One that is not
/// there is fine.
pub(super) fn remove(directory: &Path) -> io::Result<()> {
    let started = Instant::now();
    loop {
        match fs::remove_dir(directory) {
            Err(error) if files::is_gone(&error) => return Ok(()),
            Err(error)
                if error.raw_os_error() == Some(libc::EBUSY) && started.elapsed() < BUSY_LIMIT =>
            {
                let below = files::directories(directory)?;
                below.iter().try_for_each(|below| remove(below))?;
                if below.is_empty() {
                    std::thread::sleep(PAUSE);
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

/// Whether this is the cgroup of a container, or of the one that it lives in.
fn is_within(container_id: &str, directory: &Path) -> bool {
    container_id::path(container_id).next().is_some_and(|outermost| directory.ends_with(outermost))
}

impl Cgroups {
    /// Ends and removes all that is ours but no container of `known`, in every hierarchy that there
    /// is.
    pub fn remove_unknown(&self, known: &BTreeSet<String>) -> io::Result<()> {
        let wanted: BTreeSet<PathBuf> = known
            .iter()
            .flat_map(|id| successors(Some(id.as_str()), |id| container_id::parent(id)))
            .map(|id| container_id::path(id).collect())
            .collect();
        for subsystem in Subsystem::ALL {
            let top = self.top(subsystem);
            self.remove_others(&wanted, &top, &top)?;
        }
        Ok(())
    }

    fn remove_others(
        &self,
        wanted: &BTreeSet<PathBuf>,
        top: &Path,
        above: &Path,
    ) -> io::Result<()> {
        for directory in files::directories(above)? {
            if directory == leaf::place(above) {
                continue;
            }
            if directory.strip_prefix(top).is_ok_and(|name| wanted.contains(name)) {
                self.remove_others(wanted, top, &directory)?;
                continue;
            }
            tracing::warn!(cgroup = %directory.display(), "removing unknown cgroup");
            self.end(&directory)?;
            remove(&directory)?;
        }
        Ok(())
    }

    /// Ends and removes what agents have left that are gone for good: places that no agent holds, and in which none of
    /// the containers is that `living` names.
    pub fn remove_abandoned(&self, living: fn() -> BTreeSet<String>) -> io::Result<()> {
        let root = self.base.parent().unwrap_or(&self.base);
        for place in files::directories(&self.hierarchy(Subsystem::Freezer).join(root))? {
            let name = place.file_name().unwrap_or_default();
            if !directory_id::is_identity(&name.to_string_lossy()) {
                continue;
            }
            // Ours is held as well, and that of an agent which starts now is until this is over.
            let held = lock_of(&place)?;
            if held.try_lock().is_err() {
                continue;
            }
            let places = Subsystem::ALL.map(|it| self.hierarchy(it).join(root).join(name));
            let containers = places.iter().map(|place| files::directories(place));
            let containers: Vec<_> = containers.collect::<io::Result<Vec<_>>>()?.concat();
            let living = living();
            if containers.iter().any(|it| living.iter().any(|id| is_within(id, it))) {
                continue;
            }
            tracing::warn!(cgroup = %place.display(), "removing cgroups abandoned by another agent");
            for place in places {
                self.end(&place)?;
                remove(&place)?;
            }
        }
        Ok(())
    }

    /// Ends the processes in a directory of any hierarchy and in those below it.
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
            if processes.is_empty() || started.elapsed() > BUSY_LIMIT {
                return Ok(());
            }
            for pid in processes {
                // one that has ended meanwhile needs no signal
                let _ = kill(Pid::from_raw(pid), Signal::SIGKILL);
            }
            std::thread::sleep(PAUSE);
        }
    }
}
