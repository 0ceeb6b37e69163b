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
use crate::isolators::filesystem::linux::place;
use crate::storage::confined_path::{check_writable, open_below};
use crate::storage::sandbox;

type Shown = Vec<(MountedVolume, Inode)>;

impl PersistentVolumes {
    fn books(&self, id: &str, host: &RunningParent) -> io::Result<(RuntimeDirectory, Shown)> {
        let directory = RuntimeDirectory(self.runtime_dir.join(id));
        let shown = directory.volumes()?.unwrap_or_else(|| host.spec.volumes.clone());
        Ok((directory, shown))
    }

    /// Takes from a container all that are not among its resources any more.
    pub(super) fn take_others(&self, id: &str, host: &RunningParent) -> io::Result<()> {
        let (books, shown) = self.books(id, host)?;
        let wanted: Vec<_> = host.resources.iter().filter_map(|it| self.shown(it)).collect();
        let (staying, going): (Shown, Shown) =
            shown.into_iter().partition(|(shown, _)| wanted.contains(shown));
        // What cannot be taken now cannot be later, and must not be taken for the next volume of its name.
        let taken: Vec<_> = going.iter().map(|volume| take(host, volume, &staying)).collect();
        if !going.is_empty() {
            books.record_volumes(&staying)?;
        }
        taken.into_iter().collect()
    }

    /// Has one of its resources appear in its sandbox, unless it is there.
    pub(super) fn add(
        &self,
        id: &str,
        host: &RunningParent,
        resource: &v1::Resource,
    ) -> Result<(), IsolateError> {
        let (Some(volume), Some(new)) = (Volume::of(resource), self.shown(resource)) else {
            return Ok(());
        };
        let failed = cannot_use(&volume);
        let (books, mut shown) = self.books(id, host).map_err(failed)?;
        // The link comes last. It is there, too, if an older agent has made it, which has written nothing down.
        let is_there = linked(host, &new).is_some() || Path::new(&new.inside).is_absolute();
        if is_there && shown.iter().any(|(known, _)| *known == new) {
            return Ok(());
        }
        refuse(host, &new, &shown)?;
        let (_, opened) = self.directories.find(&volume).map_err(failed)?;
        let user = host.spec.user.as_ref();
        // No link is followed: those that look like the agent's may be those of an executor that is root.
        let above = Path::new(&new.inside).parent().unwrap_or(Path::new(""));
        let above = Root::open_straight(&host.spec.directory)
            .and_then(|sandbox| check_writable(open_below(sandbox, above, user, false)?, user))
            .map_err(failed)?;
        if !new.is_read_only && self.writers().add_if_own(id, &new.directory) && !is_there {
            sandbox::give(&opened, user).map_err(failed)?;
        }
        shown.retain(|(known, _)| *known != new);
        shown.extend(inode(&opened).map(|inode| (new.clone(), inode)));
        books.record_volumes(&shown).map_err(failed)?;
        if let Some(file_system) = &host.spec.file_system {
            remount::mount((host.first, file_system), (&new.directory, &opened), new.is_read_only)
                .map_err(failed)?;
        }
        // An empty directory may have been made for an earlier volume in it.
        let _ = unlinkat(&above, name(&new), UnlinkatFlags::RemoveDir);
        match symlinkat(&new.directory, above, name(&new)) {
            Err(_) if linked(host, &new).is_some() => Ok(()),
            Err(nix::Error::EEXIST) => Err(refused(&new, "has a path that is already in use")),
            linked => linked.map_err(|error| failed(error.into())),
        }
    }
}

fn take(
    host: &RunningParent,
    (volume, inode): &(MountedVolume, Inode),
    staying: &Shown,
) -> io::Result<()> {
    // One that is shared may be there for several tasks.
    let mut same = staying.iter().filter(|(other, _)| other.directory == volume.directory);
    if !same.clone().any(|(other, _)| other.inside == volume.inside)
        && let Some(above) = linked(host, volume)
    {
        unlinkat(above, name(volume), UnlinkatFlags::NoRemoveDir)?;
    }
    if host.spec.file_system.is_none() || same.any(|(other, _)| target(other) == target(volume)) {
        return Ok(());
    }
    remount::unmount(host.first, target(volume), *inode)
}

/// Errors unless a volume can come to a container beside these.
fn refuse(host: &RunningParent, new: &MountedVolume, shown: &Shown) -> Result<(), IsolateError> {
    let differs = |(other, _): &(MountedVolume, _)| {
        other.directory == new.directory && other.is_read_only != new.is_read_only
    };
    if Path::new(&new.inside).is_absolute() {
        Err(refused(new, "cannot be added to a running executor: the path must be relative"))
    } else if new.is_read_only && host.spec.file_system.is_none() {
        Err(refused(new, "can be mounted read-only only with the isolator filesystem/linux"))
    } else if shown.iter().any(differs) {
        Err(refused(new, "is already attached to the executor with a different mode"))
    } else {
        place(&host.spec.directory, &new.inside).map(drop)
    }
}

fn refused(volume: &MountedVolume, why: &str) -> IsolateError {
    IsolateError::Refused(format!("volume '{}' {why}", volume.inside))
}

/// Where it is mounted, in a container that has mounts of its own.
fn target(volume: &MountedVolume) -> &Path {
    Some(Path::new(&volume.inside)).filter(|it| it.is_absolute()).unwrap_or(&volume.directory)
}

fn name(volume: &MountedVolume) -> &Path {
    Path::new(Path::new(&volume.inside).file_name().unwrap_or_default())
}

/// The directory in the sandbox that holds the link to a volume, if there is one.
fn linked(host: &RunningParent, volume: &MountedVolume) -> Option<OwnedFd> {
    let above = Path::new(&volume.inside).parent().filter(|above| above.is_relative())?;
    let sandbox = Root::open_straight(&host.spec.directory).ok()?;
    let above = sandbox.find(&Path::new(".").join(above), OFlag::O_PATH).ok()?;
    (readlinkat(&above, name(volume)).ok()? == volume.directory).then_some(above)
}
