//! Identifies the mount that contains a file.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::sync::OnceLock;

use nix::fcntl::{OFlag, openat};
use nix::sys::stat::Mode;
use rustix::fs::{AtFlags, StatxFlags, statx};
use rustix::io::Errno;

/// See [`pin_proc`].
static PROC: OnceLock<File> = OnceLock::new();

/// Returns the id of a file's mount, as in `/proc/self/mountinfo`. Before Linux 5.8 this requires `/proc`.
pub fn mount_of(file: impl AsFd) -> io::Result<u64> {
    match statx(&file, "", AtFlags::EMPTY_PATH | AtFlags::STATX_DONT_SYNC, StatxFlags::MNT_ID) {
        Ok(found) if found.stx_mask & StatxFlags::MNT_ID.bits() != 0 => Ok(found.stx_mnt_id),
        Ok(_) | Err(Errno::NOSYS) => from_fdinfo(file.as_fd()),
        Err(error) => Err(error.into()),
    }
}

/// Keeps the host's `/proc` open, so that [`mount_of`] works on threads that enter a container's mount namespace.
/// Processes that run inside a container must not call it.
pub fn pin_proc() -> io::Result<()> {
    if PROC.get().is_none() {
        let _ = PROC.set(File::open("/proc")?);
    }
    Ok(())
}

fn from_fdinfo(file: BorrowedFd<'_>) -> io::Result<u64> {
    let path = format!("thread-self/fdinfo/{}", file.as_raw_fd());
    let info = match PROC.get() {
        Some(proc) => File::from(openat(proc, path.as_str(), OFlag::O_CLOEXEC, Mode::empty())?),
        None => File::open(format!("/proc/{path}"))?,
    };
    let info = io::read_to_string(info)?;
    let id = info.lines().find_map(|line| line.strip_prefix("mnt_id:")?.trim().parse().ok());
    id.ok_or_else(|| io::Error::other("the kernel reports no mount id"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fdinfo_and_statx_report_the_same_mounts() {
        let files = ["/", "/proc"].map(|path| File::open(path).expect("opened"));
        let ids = files.each_ref().map(|file| mount_of(file).expect("an id"));
        assert_eq!(files.each_ref().map(|file| from_fdinfo(file.as_fd()).expect("an id")), ids);
        assert_ne!(ids[0], ids[1]);
    }
}
