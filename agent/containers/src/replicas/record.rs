//! What an agent stores about a replica, and how it notices data in the anonymous volumes.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use agent_model::volume::{DiskSource, Volume};
use agent_sys::walk::walk;
use percent_encoding::{AsciiSet, CONTROLS, percent_encode};
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use task_preparation::replica::ReplicaLaunch;

use super::origin::Origin;

const ESCAPED: &AsciiSet = &CONTROLS.add(b'/').add(b'%').add(b'.');

/// A stored format.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Record {
    pub(super) launch: ReplicaLaunch,
    /// The id of the container that uses it.
    pub(super) user: Option<String>,
    /// The image's layers below the writable one.
    pub(super) layers: Vec<String>,
    /// The [`Self::checksum`] of each volume when it was filled, by its [`directory_name`].
    pub(super) baselines: BTreeMap<String, u64>,
    /// The names of empty files that may be mere mount points.
    pub(super) mount_points: BTreeSet<String>,
    /// Set while an adopted container has volumes that are still to be copied.
    pub(super) origin: Option<Origin>,
    /// Whether the scheduler no longer has it.
    #[serde(skip)]
    pub(super) is_released: bool,
}

/// Returns the name under which the volume at this path is stored, such as `var%2Fwww`.
pub(super) fn directory_name(path: &Path) -> String {
    let relative: PathBuf = path.components().skip(1).collect();
    percent_encode(relative.as_os_str().as_bytes(), ESCAPED).to_string()
}

impl Record {
    /// Returns the persistent volume that has, or will have, its anonymous volumes.
    pub(super) fn volume(&self) -> Volume {
        let (role, id) = (self.launch.role.clone(), self.launch.volume.clone());
        Volume { role, id, disk: DiskSource::Shared(PathBuf::new()) }
    }

    pub(super) fn is_scratch(&self, path: &Path) -> bool {
        self.launch.scratch.iter().any(|scratch| path.starts_with(scratch))
    }

    /// Notes the mount points that a container creates in the volume at `path`.
    pub(super) fn note_mount_points<'a>(
        &mut self,
        targets: impl Iterator<Item = &'a Path>,
        path: &Path,
    ) {
        let inner = targets.filter_map(|target| target.strip_prefix(path).ok()?.file_name());
        self.mount_points.extend(inner.map(|name| name.to_string_lossy().into_owned()));
    }

    /// Sums up the names, sizes and modification times of files and symlinks. Directories, sockets, owners and modes do
    /// not count, because entrypoints set them up at every start.
    pub(super) fn checksum(&self, directory: &Path) -> io::Result<u64> {
        let mut sum = 0_u64;
        let is_complete = walk(directory, |_, name, stat| {
            let name = name.to_string_lossy();
            if matches!(stat.st_mode & libc::S_IFMT, libc::S_IFREG | libc::S_IFLNK)
                && (stat.st_size > 0 || !self.mount_points.contains(&*name))
            {
                let text =
                    format!("{name}/{}/{}/{}", stat.st_size, stat.st_mtime, stat.st_mtime_nsec);
                let hash = digest(&SHA256, text.as_bytes());
                let start = hash.as_ref().first_chunk::<8>().copied().unwrap_or_default();
                sum = sum.wrapping_add(u64::from_le_bytes(start));
            }
        })?;
        Ok(sum.wrapping_add(u64::from(!is_complete)))
    }

    /// Returns whether any volume in `parent` differs from its baseline. One that cannot be read does.
    pub(super) fn has_data(&self, parent: &Path) -> bool {
        let differs = |entry: io::Result<std::fs::DirEntry>| {
            let Ok(entry) = entry else { return true };
            let name = entry.file_name().to_string_lossy().into_owned();
            let baseline = self.baselines.get(&name).copied().unwrap_or(0);
            !name.starts_with('.') && self.checksum(&entry.path()).ok() != Some(baseline)
        };
        self.launch.status.has_data
            || self.origin.as_ref().is_some_and(|it| it.has_data(self, parent))
            || match parent.read_dir() {
                Ok(mut entries) => entries.any(differs),
                Err(error) => error.kind() != ErrorKind::NotFound,
            }
    }
}
