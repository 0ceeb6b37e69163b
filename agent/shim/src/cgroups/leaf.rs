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

/// Their group. No container can be called that.
const NAME: &str = ".own";
/// How long processes may fork faster than they are moved.
const LIMIT: Duration = Duration::from_secs(10);

/// Where the processes of a group are that have stepped aside.
pub(super) fn place(directory: &Path) -> PathBuf {
    directory.join(NAME)
}

/// Lets the groups in a directory have a controller, whatever runs there.
pub(super) fn switch_on(directory: &Path, controller: &str) -> io::Result<()> {
    let started = Instant::now();
    loop {
        step_aside(directory)?;
        match super::switch_on(directory, controller) {
            // Some process was forked or has come meanwhile.
            Err(error) if is_refusal(&error) && started.elapsed() < LIMIT => {}
            result => return result,
        }
    }
}

pub(super) fn step_aside(directory: &Path) -> io::Result<()> {
    let aside = place(directory);
    for pid in files::processes(directory)? {
        make(&aside)?;
        match fs::write(aside.join("cgroup.procs"), pid.to_string()) {
            // It has ended meanwhile.
            Err(error) if error.raw_os_error() == Some(libc::ESRCH) => {}
            result => result?,
        }
    }
    Ok(())
}

/// Makes a group, or finds it there. That above is not made again if it has gone.
pub(super) fn make(directory: &Path) -> io::Result<()> {
    match fs::create_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        result => result,
    }
}

/// Puts a process, of which 0 is this one, into the group that has this entrance, or where the processes of that are now.
pub(crate) fn enter(entrance: &Path, pid: Pid) -> io::Result<()> {
    let pid = pid.to_string();
    match kernel_files::write(entrance, &pid) {
        Err(error) if is_refusal(&error) => {
            let group = entrance.parent().unwrap_or(entrance);
            kernel_files::write(place(group).join(entrance.file_name().unwrap_or_default()), &pid)
        }
        result => result,
    }
}

/// Whether the kernel says that a group cannot have both.
pub(super) fn is_refusal(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::EBUSY | libc::EOPNOTSUPP))
}
