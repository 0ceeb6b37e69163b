//! Reads and parses cgroup control files.

use std::fs;
use std::io::{self, Write};
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};

use agent_sys::kernel_files;
use nix::sys::eventfd::{EfdFlags, EventFd};

use super::leaf;

/// Reads a file with one number. `max` becomes `u64::MAX`.
pub fn number(directory: &Path, file: &str) -> Option<u64> {
    let text = kernel_files::read(directory.join(file)).ok()?;
    match text.trim() {
        "max" => Some(u64::MAX),
        number => number.parse().ok(),
    }
}

/// A file of `name value` lines.
#[derive(Debug, Default)]
pub struct Numbers(String);

impl Numbers {
    pub fn read(directory: &Path, file: &str) -> Option<Self> {
        kernel_files::read(directory.join(file)).ok().map(Self)
    }

    pub fn get(&self, name: &str) -> Option<u64> {
        self.0.lines().find_map(|line| {
            let (key, number) = line.split_once(' ')?;
            (key == name).then(|| number.trim().parse().ok()).flatten()
        })
    }
}

/// Registers one eventfd for each of `kinds` of a v1 event file. It counts those events and the cgroup's removal;
/// reading resets it.
pub fn events(directory: &Path, file: &str, kinds: &[&str]) -> io::Result<Vec<EventFd>> {
    let file = fs::File::open(directory.join(file))?;
    let mut control = kernel_files::open_to_write(directory.join("cgroup.event_control"))?;
    let count = |kind| {
        let events = EventFd::from_flags(EfdFlags::EFD_CLOEXEC | EfdFlags::EFD_NONBLOCK)?;
        let registration = format!("{} {} {kind}", events.as_raw_fd(), file.as_raw_fd());
        control.write_all(registration.as_bytes()).map(|()| events)
    };
    kinds.iter().map(count).collect()
}

/// Returns the PIDs of a cgroup and its leaf, without child cgroups and processes outside this PID namespace.
pub fn all_processes(directory: &Path) -> io::Result<Vec<i32>> {
    Ok([processes(directory)?, processes(&leaf::path(directory))?].concat())
}

/// Returns the PIDs of a cgroup without its leaf.
pub(super) fn processes(directory: &Path) -> io::Result<Vec<i32>> {
    match kernel_files::read(directory.join("cgroup.procs")) {
        Ok(text) => {
            let pids = text.lines().filter_map(|line| line.trim().parse().ok());
            // Processes outside this PID namespace appear as 0, and signalling 0 would hit this process group.
            Ok(pids.filter(|pid| *pid != 0).collect())
        }
        // The cgroup was removed before or after the file was opened.
        Err(error) if is_gone(&error) => Ok(Vec::new()),
        Err(error) => Err(error),
    }
}

/// Returns the PIDs of a cgroup and its descendants.
pub fn subtree_processes(directory: &Path) -> io::Result<Vec<i32>> {
    let mut found = processes(directory)?;
    for child in directories(directory)? {
        found.extend(subtree_processes(&child)?);
    }
    Ok(found)
}

/// Lists the children of a cgroup, which may have been removed.
pub fn directories(parent: &Path) -> io::Result<Vec<PathBuf>> {
    let entries = match fs::read_dir(parent) {
        Err(error) if is_gone(&error) => return Ok(Vec::new()),
        entries => entries?,
    };
    let mut found = Vec::new();
    for entry in entries {
        match entry.and_then(|entry| Ok((entry.file_type()?.is_dir(), entry.path()))) {
            Ok((true, path)) => found.push(path),
            Ok((false, _)) => {}
            Err(error) if is_gone(&error) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(found)
}

/// Returns whether an error means that the cgroup has been removed.
pub(crate) fn is_gone(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::NotFound || error.raw_os_error() == Some(libc::ENODEV)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_found_by_their_whole_name() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        fs::write(directory.path().join("cpu.stat"), "nr_periods 5\nnr_throttled 3\nx\n")
            .expect("written");
        let numbers = Numbers::read(directory.path(), "cpu.stat").expect("read");
        assert_eq!(numbers.get("nr_throttled"), Some(3));
        assert_eq!((numbers.get("nr"), numbers.get("x")), (None, None));
    }

    #[test]
    fn no_limit_is_the_largest_number() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        for (text, expected) in [("max\n", Some(u64::MAX)), ("7\n", Some(7)), ("-1\n", None)] {
            fs::write(directory.path().join("f"), text).expect("written");
            assert_eq!(number(directory.path(), "f"), expected);
        }
        assert_eq!(number(directory.path(), "missing"), None);
    }
}
