//! Allocates XFS project ids and sets their quotas.
//!
//! The kernel is the only record of which ids are in use, so there is nothing to recover after a restart. An id is free
//! once its last file is deleted.

use std::fs::File;
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::sync::{Mutex, PoisonError};

use agent_config::xfs::ProjectIds;
use agent_sys::du::BLOCK;
use agent_sys::{kernel, walk};
use nix::fcntl::{OFlag, openat};
use nix::sys::stat::{Mode, SFlag};

#[derive(Debug)]
pub(super) struct Projects {
    ids: ProjectIds,
    /// The most recently allocated id. Locked until a directory has the id, because only then does the kernel report it
    /// as used.
    last: Mutex<u32>,
}

impl Projects {
    pub(super) fn new(ids: ProjectIds) -> Self {
        Self { ids, last: Mutex::new(0) }
    }

    /// Returns the project of a directory, if it is in the agent's range.
    pub(super) fn find(&self, directory: &Path) -> io::Result<Option<u32>> {
        let project = kernel::project_of(&open(directory)?)?;
        Ok(Some(project).filter(|project| self.ids.contains(*project)))
    }

    /// Returns the project of a directory, and assigns a new one recursively if it has none.
    pub(super) fn find_or_make(&self, directory: &Path) -> io::Result<u32> {
        let opened = open(directory)?;
        let project = {
            let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
            // Checked under the lock, because tasks of one executor launch concurrently.
            if let Some(project) = self.find(directory)? {
                return Ok(project);
            }
            let project = self.free(&opened, *last)?;
            // The previous user of the id may have left a limit.
            kernel::limit_blocks(&opened, project, 0)?;
            kernel::set_project(&opened, project, true)?;
            *last = project;
            project
        };
        join(directory, project)?;
        Ok(project)
    }

    /// Returns an id without files, preferably the lowest after `last`.
    fn free(&self, directory: &File, last: u32) -> io::Result<u32> {
        let from = |id: u32| {
            let mut next = self.ids.from(id);
            while let Some(id) = next {
                match kernel::next_quota(directory, id)? {
                    Some(quota) if quota.project == id && quota.files > 0 => {
                        next = id.checked_add(1).and_then(|id| self.ids.from(id));
                    }
                    _ => return Ok(Some(id)),
                }
            }
            Ok::<_, io::Error>(None)
        };
        let later = last.checked_add(1).map_or(Ok(None), from)?;
        let free = later.map_or_else(|| from(0), |id| Ok(Some(id)))?;
        let text = || format!("all project ids in --xfs-project-range={} are in use", self.ids);
        free.ok_or_else(|| io::Error::other(text()))
    }

    /// Clears the limits of unused projects, and returns their number.
    pub(super) fn clear(&self, directory: &Path) -> io::Result<u32> {
        let (opened, mut count) = (open(directory)?, 0);
        let mut next = self.ids.from(0);
        while let Some(id) = next {
            let Some(quota) = kernel::next_quota(&opened, id)? else { break };
            if self.ids.contains(quota.project) && quota.files == 0 && quota.blocks_max > 0 {
                kernel::limit_blocks(&opened, quota.project, 0)?;
                count += 1;
            }
            next = quota.project.checked_add(1).and_then(|id| self.ids.from(id));
        }
        Ok(count)
    }
}

/// Recursively assigns a directory to a project on the same filesystem.
pub(super) fn join(directory: &Path, project: u32) -> io::Result<()> {
    kernel::set_project(&open(directory)?, project, true)?;
    let flags = OFlag::O_RDONLY | OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK | OFlag::O_CLOEXEC;
    walk::walk(directory, |parent, name, stat| {
        let is_directory = walk::is_directory(stat);
        // Other file types use no space, and opening them may have side effects.
        if !is_directory && stat.st_mode & SFlag::S_IFMT.bits() != SFlag::S_IFREG.bits() {
            return;
        }
        let opened = openat(parent, name, flags, Mode::empty()).map_err(io::Error::from);
        let joined = opened.and_then(|file| kernel::set_project(&file, project, is_directory));
        if let Err(error) = joined {
            tracing::debug!(directory = %directory.display(), ?name, %error, "cannot add file to XFS project");
        }
    })?;
    Ok(())
}

/// Returns the bytes that a project uses on the filesystem of `directory`.
pub(super) fn used(directory: &Path, project: u32) -> io::Result<u64> {
    let quota = kernel::next_quota(&open(directory)?, project)?;
    Ok(quota.filter(|it| it.project == project).map_or(0, |quota| quota.blocks * BLOCK))
}

/// Sets a project's hard limit on the filesystem of `directory`; 0 is unlimited.
pub(super) fn limit(directory: &Path, project: u32, bytes: u64) -> io::Result<()> {
    kernel::limit_blocks(&open(directory)?, project, bytes.div_ceil(BLOCK))
}

/// Fails unless the filesystem accounts for project quotas, and enforces them if `is_enforced`.
pub(super) fn check(directory: &Path, is_enforced: bool) -> Result<(), String> {
    let path = directory.display();
    let quotas = open(directory).and_then(|opened| kernel::project_quotas(&opened));
    match quotas {
        Ok((true, enforces)) if enforces || !is_enforced => Ok(()),
        Ok((true, _)) => Err(format!("{path} is mounted with pqnoenforce, not prjquota")),
        Ok(_) => Err(format!("{path} is not on an XFS filesystem mounted with prjquota")),
        Err(error) => Err(format!(
            "{path} is not on an XFS filesystem mounted with prjquota, or the kernel lacks XFS \
             quotas or is older than Linux 5.14: {error}"
        )),
    }
}

fn open(directory: &Path) -> io::Result<File> {
    let flags = (OFlag::O_DIRECTORY | OFlag::O_NOFOLLOW).bits();
    File::options().read(true).custom_flags(flags).open(directory)
}
