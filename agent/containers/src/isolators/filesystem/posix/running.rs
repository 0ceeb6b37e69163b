//! Attaches and detaches volumes of a running custom executor. Each volume is recorded in the runtime directory before
//! it is attached.

use std::io;
use std::os::fd::OwnedFd;
use std::path::Path;

use agent_model::launch::IsolateError;
use agent_model::volume::Volume;
use agent_shim::container::spec::{Inode, MountedVolume, inode};
use agent_shim::runtime_directory::RuntimeDirectory;
use agent_sys::root::Root;
use nix::fcntl::{OFlag, readlinkat};
use nix::unistd::{UnlinkatFlags, symlinkat, unlinkat};
use protocol::v1;

use super::{PersistentVolumes, cannot_use, remount};
use crate::container::RunningParent;
use crate::isolators::filesystem::linux::host_path_of;
use crate::storage::confined_path::{check_writable, open_below};
use crate::storage::sandbox;

type AttachedVolumes = Vec<(MountedVolume, Inode)>;

impl PersistentVolumes {
    fn record(
        &self,
        id: &str,
        executor: &RunningParent,
    ) -> io::Result<(RuntimeDirectory, AttachedVolumes)> {
        let directory = RuntimeDirectory(self.runtime_dir.join(id));
        let mounted = directory.volumes()?.unwrap_or_else(|| executor.spec.volumes.clone());
        Ok((directory, mounted))
    }

    /// Detaches the volumes that are no longer among the container's resources.
    pub(super) fn detach_unused(&self, id: &str, executor: &RunningParent) -> io::Result<()> {
        let (record, mounted) = self.record(id, executor)?;
        let required: Vec<_> =
            executor.resources.iter().filter_map(|it| self.mounted(it)).collect();
        let (staying, detaching): (AttachedVolumes, AttachedVolumes) =
            mounted.into_iter().partition(|(mounted, _)| required.contains(mounted));
        // Recorded as detached even on failure: a retry would fail too, and the record must not match a later volume of
        // that name.
        let results: Vec<_> =
            detaching.iter().map(|volume| detach(executor, volume, &staying)).collect();
        if !detaching.is_empty() {
            record.record_volumes(&staying)?;
        }
        results.into_iter().collect()
    }

    /// Attaches a volume to the sandbox, unless it is attached.
    pub(super) fn add(
        &self,
        id: &str,
        executor: &RunningParent,
        resource: &v1::Resource,
    ) -> Result<(), IsolateError> {
        let (Some(volume), Some(new)) = (Volume::of(resource), self.mounted(resource)) else {
            return Ok(());
        };
        let failed = cannot_use(&volume);
        let (record, mut mounted) = self.record(id, executor).map_err(failed)?;
        // The symlink is created last. It can also exist without a record.
        let is_linked = linked(executor, &new).is_some() || Path::new(&new.inside).is_absolute();
        if is_linked && mounted.iter().any(|(existing, _)| *existing == new) {
            return Ok(());
        }
        check_attachable(executor, &new, &mounted)?;
        let (_, opened) = self.directories.find(&volume).map_err(failed)?;
        self.directories.admit(&new.directory, &executor.spec).map_err(failed)?;
        let user = executor.spec.user.as_ref();
        // Follows no symlinks: an executor that runs as root can create ones that look like the agent's.
        let parent = Path::new(&new.inside).parent().unwrap_or(Path::new(""));
        let parent = Root::open_without_symlinks(&executor.spec.directory)
            .and_then(|sandbox| check_writable(open_below(sandbox, parent, user, false)?, user))
            .map_err(failed)?;
        if !new.is_read_only && self.writers().add_if_own(id, &new.directory) && !is_linked {
            sandbox::set_owner(&opened, user).map_err(failed)?;
        }
        mounted.retain(|(existing, _)| *existing != new);
        mounted.extend(inode(&opened).map(|inode| (new.clone(), inode)));
        record.record_volumes(&mounted).map_err(failed)?;
        if let Some(file_system) = &executor.spec.file_system {
            remount::mount(
                (executor.first, file_system),
                (&new.directory, &opened),
                new.is_read_only,
            )
            .map_err(failed)?;
        }
        // An empty directory may remain from an earlier volume below this path.
        let _ = unlinkat(&parent, name(&new), UnlinkatFlags::RemoveDir);
        match symlinkat(&new.directory, parent, name(&new)) {
            Err(_) if linked(executor, &new).is_some() => Ok(()),
            Err(nix::Error::EEXIST) => Err(rejected(&new, "has a path that is already in use")),
            linked => linked.map_err(|error| failed(error.into())),
        }
    }
}

fn detach(
    executor: &RunningParent,
    (volume, inode): &(MountedVolume, Inode),
    staying: &AttachedVolumes,
) -> io::Result<()> {
    // A shared volume may be attached for several tasks.
    let mut same = staying.iter().filter(|(other, _)| other.directory == volume.directory);
    if !same.clone().any(|(other, _)| other.inside == volume.inside)
        && let Some(parent) = linked(executor, volume)
    {
        unlinkat(parent, name(volume), UnlinkatFlags::NoRemoveDir)?;
    }
    if executor.spec.file_system.is_none() || same.any(|(other, _)| target(other) == target(volume))
    {
        return Ok(());
    }
    remount::unmount(executor.first, target(volume), *inode)
}

/// Fails unless the volume can be added to those already attached.
fn check_attachable(
    executor: &RunningParent,
    new: &MountedVolume,
    mounted: &AttachedVolumes,
) -> Result<(), IsolateError> {
    let differs = |(other, _): &(MountedVolume, _)| {
        other.directory == new.directory && other.is_read_only != new.is_read_only
    };
    if Path::new(&new.inside).is_absolute() {
        Err(rejected(new, "cannot be added to a running executor: the path must be relative"))
    } else if new.is_read_only && executor.spec.file_system.is_none() {
        Err(rejected(new, "can be mounted read-only only with the isolator filesystem/linux"))
    } else if mounted.iter().any(differs) {
        Err(rejected(new, "is already attached to the executor with a different mode"))
    } else {
        host_path_of(&executor.spec.directory, &new.inside).map(drop)
    }
}

fn rejected(volume: &MountedVolume, why: &str) -> IsolateError {
    IsolateError::Refused(format!("volume '{}' {why}", volume.inside))
}

/// Returns the mount point in a container with a mount namespace.
fn target(volume: &MountedVolume) -> &Path {
    Some(Path::new(&volume.inside)).filter(|it| it.is_absolute()).unwrap_or(&volume.directory)
}

fn name(volume: &MountedVolume) -> &Path {
    Path::new(Path::new(&volume.inside).file_name().unwrap_or_default())
}

/// Opens the sandbox directory that holds the volume's symlink, if that exists.
fn linked(executor: &RunningParent, volume: &MountedVolume) -> Option<OwnedFd> {
    let parent = Path::new(&volume.inside).parent().filter(|parent| parent.is_relative())?;
    let sandbox = Root::open_without_symlinks(&executor.spec.directory).ok()?;
    let parent = sandbox.find(&Path::new(".").join(parent), OFlag::O_PATH).ok()?;
    (readlinkat(&parent, name(volume)).ok()? == volume.directory).then_some(parent)
}
