//! Repeats the mount points that the agent has created in the first sandbox of a slot.

use std::fs::{self, Metadata};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use agent_sys::file::{self, proc_fd_path};
use nix::fcntl::{AtFlags, OFlag, openat};
use nix::sys::stat::{Mode, mkdirat};
use nix::unistd::fchownat;

use crate::output_archive::OUTPUTS;

const ENTRIES_MAX: usize = 256;

/// The directories and empty files of a new sandbox, parents first.
pub(super) struct MountPoints(Vec<(PathBuf, Metadata)>);

impl MountPoints {
    /// Reads a sandbox in which no program runs. Fails if it has anything else, apart from the output files.
    pub(super) fn of(sandbox: &Path) -> io::Result<Self> {
        let (mut found, mut pending) = (Vec::new(), vec![PathBuf::new()]);
        while let Some(directory) = pending.pop() {
            let opened = file::open(&sandbox.join(&directory)).map_err(io::Error::other)?;
            for entry in fs::read_dir(proc_fd_path(&opened))? {
                let entry = entry?;
                let (path, metadata) = (directory.join(entry.file_name()), entry.metadata()?);
                if path.to_str().is_some_and(|name| OUTPUTS.contains(&name)) {
                    continue;
                }
                let is_empty_file = metadata.is_file() && metadata.len() == 0;
                if found.len() == ENTRIES_MAX || !(metadata.is_dir() || is_empty_file) {
                    return Err(io::Error::other("the sandbox is not empty"));
                }
                pending.extend(metadata.is_dir().then(|| path.clone()));
                found.push((path, metadata));
            }
        }
        Ok(Self(found))
    }

    /// Returns whether a sandbox has only these, apart from the output files.
    pub(super) fn are_all_of(&self, sandbox: &Path) -> bool {
        let is_known = |entry: &(PathBuf, Metadata)| self.0.iter().any(|own| own.0 == entry.0);
        Self::of(sandbox).is_ok_and(|found| found.0.iter().all(is_known))
    }

    /// Creates them in a sandbox that only this process's user can change.
    pub(super) fn create(&self, sandbox: &OwnedFd) -> io::Result<()> {
        for (path, metadata) in &self.0 {
            let mode = Mode::from_bits_truncate(metadata.mode() & 0o755);
            if metadata.is_dir() {
                mkdirat(sandbox, path.as_path(), mode)?;
            } else {
                openat(
                    sandbox,
                    path.as_path(),
                    OFlag::O_CREAT | OFlag::O_EXCL | OFlag::O_CLOEXEC,
                    mode,
                )?;
            }
        }
        // Parents are last: their owner could replace what is inside.
        for (path, metadata) in self.0.iter().rev() {
            let (user, group) = (Some(metadata.uid().into()), Some(metadata.gid().into()));
            fchownat(sandbox, path.as_path(), user, group, AtFlags::AT_SYMLINK_NOFOLLOW)?;
        }
        Ok(())
    }
}
