//! Moves a container's processes to a leaf cgroup.
//!
//! In cgroups v2, a cgroup cannot have both processes and children with controllers. The move happens when the first
//! nested container needs its own limits.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use agent_sys::kernel_files;
use nix::unistd::Pid;

use super::files;

/// Name of the leaf cgroup, which is not a valid container id.
const NAME: &str = ".own";
/// How long to retry while processes fork faster than they are moved.
const LIMIT: Duration = Duration::from_secs(10);

/// Returns the path of a cgroup's leaf.
pub(super) fn path(directory: &Path) -> PathBuf {
    directory.join(NAME)
}

/// Enables a controller for a cgroup's children, moving its processes to the leaf first.
pub(super) fn enable_controller(directory: &Path, controller: &str) -> io::Result<()> {
    let started = Instant::now();
    loop {
        move_processes(directory)?;
        match super::enable_controller(directory, controller) {
            // A process was forked or has joined meanwhile.
            Err(error) if is_internal_process_error(&error) && started.elapsed() < LIMIT => {}
            result => return result,
        }
    }
}

pub(super) fn move_processes(directory: &Path) -> io::Result<()> {
    let leaf = path(directory);
    for pid in files::processes(directory)? {
        make(&leaf)?;
        match fs::write(leaf.join("cgroup.procs"), pid.to_string()) {
            // The process has exited.
            Err(error) if error.raw_os_error() == Some(libc::ESRCH) => {}
            result => result?,
        }
    }
    Ok(())
}

/// Creates a cgroup unless it exists. A removed parent is not created again.
pub(super) fn make(directory: &Path) -> io::Result<()> {
    match fs::create_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        result => result,
    }
}

/// Moves a process (0 is this one) into the cgroup with this entry file, or into its leaf.
pub(crate) fn enter(entry_file: &Path, pid: Pid) -> io::Result<()> {
    let pid = pid.to_string();
    match kernel_files::write(entry_file, &pid) {
        Err(error) if is_internal_process_error(&error) => {
            let group = entry_file.parent().unwrap_or(entry_file);
            kernel_files::write(path(group).join(entry_file.file_name().unwrap_or_default()), &pid)
        }
        result => result,
    }
}

/// Returns whether the kernel rejected having both processes and children with controllers.
pub(super) fn is_internal_process_error(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::EBUSY | libc::EOPNOTSUPP))
}
