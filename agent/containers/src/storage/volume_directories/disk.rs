//! One volume disk: the agent's directory on it, its identity and its trash.

use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, ErrorKind};
use std::os::fd::OwnedFd;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

use agent_model::volume::{DiskSource, Volume};
use agent_sys::file::{Durability, open, proc_fd_path, write_file};
use agent_sys::kernel;
use agent_sys::remove::remove;
use agent_sys::root::mount_of;
use nix::errno::Errno;
use nix::fcntl::{AT_FDCWD, RenameFlags, renameat2};
use nix::mount::{MntFlags, umount2};
use nix::unistd::geteuid;
use uuid::Uuid;

use crate::storage::root_volumes;
use crate::storage::volume_paths::DiskPath;

/// Among the volumes of a disk: what is to be deleted, and what tells this disk apart from others.
const TRASH: &str = ".trash";
const DISK: &str = ".disk";

/// A disk, by the directory that the agent has there. Nobody else can put anything in the place of what is in it.
pub(super) struct Disk {
    volumes: OwnedFd,
    /// Tells it apart from others that may be mounted in its place.
    pub(super) id: String,
}

impl Disk {
    pub(super) fn open(disk: &DiskSource, work_dir: &Path) -> io::Result<Self> {
        if let Some(volume) = root_volumes::occupant(work_dir, disk)? {
            return Err(io::Error::other(format!("volume {} occupies the whole disk", volume.id)));
        }
        let path = disk.volumes(work_dir);
        if let (DiskSource::Whole(_), Some(root)) = (disk, path.parent()) {
            take_root(root)?;
        }
        if !path.is_dir() {
            fs::create_dir_all(&path)?;
        }
        let volumes = open(&path).map_err(io::Error::other)?;
        let place = proc_fd_path(&volumes);
        if place.metadata()?.uid() != geteuid().as_raw() {
            return Err(io::Error::other(format!("{} is not owned by the agent", path.display())));
        }
        // Made while there is room. For other users volumes may have been open.
        let _ = DirBuilder::new().mode(0o700).create(place.join(TRASH));
        let id = match fs::read_to_string(place.join(DISK)) {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                name(&place)?;
                fs::read_to_string(place.join(DISK))
            }
            found => found,
        };
        Ok(Self { volumes, id: id? })
    }

    /// Whether other users than the agent's are kept from all volumes.
    pub(super) fn set_closed(&self, is_closed: bool) -> io::Result<()> {
        let place = proc_fd_path(&self.volumes);
        if (place.metadata()?.mode() & 0o011 == 0) == is_closed {
            return Ok(());
        }
        fs::set_permissions(place, Permissions::from_mode(if is_closed { 0o700 } else { 0o755 }))
    }

    pub(super) fn place(&self, volume: &Volume) -> PathBuf {
        proc_fd_path(&self.volumes).join(volume.place())
    }

    /// Takes a directory away at once, however much is in it.
    pub(super) fn take_away(&self, directory: &Path) -> io::Result<()> {
        if !directory.exists() {
            return Ok(());
        }
        let name = Path::new(TRASH).join(Uuid::new_v4().to_string());
        match self.move_to(directory, &name) {
            // Somebody has mounted another disk among the volumes. There it takes its time.
            Err(error) if error.kind() == ErrorKind::CrossesDevices => return remove(directory),
            moved => moved?,
        }
        delete(self.volumes.try_clone()?, vec![name]);
        Ok(())
    }

    /// Keeps for the operator what is in the place of a new volume. It may be that of an agent which was given up, and nobody
    /// has destroyed it.
    pub(super) fn set_aside(&self, volume: &Volume) -> io::Result<()> {
        let directory = self.place(volume);
        if fs::remove_dir(&directory).is_ok() || !directory.exists() {
            return Ok(());
        }
        // Beside it, which is on the same disk whatever is mounted among the volumes.
        let name = volume.place().with_file_name(format!(".unknown-{}", Uuid::new_v4()));
        // Who was let in no longer is known.
        let closed = proc_fd_path(&self.volumes).join(&name);
        DirBuilder::new().mode(0o700).create(&closed)?;
        let name = name.join(&volume.id);
        self.move_to(&directory, &name).inspect_err(|_| drop(fs::remove_dir(closed)))?;
        let kept = Path::new("volumes").join(name);
        tracing::warn!(?volume, kept = %kept.display(), "directory of a new volume already exists; moved its contents aside");
        Ok(())
    }

    /// Gives a directory this name among the volumes.
    fn move_to(&self, directory: &Path, name: &Path) -> io::Result<()> {
        let mut is_unlocked = false;
        while let Err(error) = fs::rename(directory, proc_fd_path(&self.volumes).join(name)) {
            match error.kind() {
                // A task has mounted something on it, or made it immutable.
                ErrorKind::ResourceBusy => {
                    umount2(directory, MntFlags::MNT_DETACH | MntFlags::UMOUNT_NOFOLLOW)?;
                }
                ErrorKind::PermissionDenied if !is_unlocked => {
                    kernel::unlock(&File::open(directory)?)?;
                    is_unlocked = true;
                }
                _ => return Err(error),
            }
        }
        Ok(())
    }
}

/// Gives a disk an id, unless somebody else just has.
fn name(place: &Path) -> io::Result<()> {
    let id = Uuid::new_v4().to_string();
    let draft = place.join(format!("{DISK}.{id}"));
    write_file(&draft, id.as_bytes(), Durability::Durable)?;
    let named = place.join(DISK);
    match renameat2(AT_FDCWD, &draft, AT_FDCWD, &named, RenameFlags::RENAME_NOREPLACE) {
        Ok(()) => {}
        Err(Errno::EEXIST) => fs::remove_file(&draft)?,
        // Not every file system can do that.
        Err(_) => fs::rename(&draft, &named)?,
    }
    File::open(place)?.sync_all()
}

/// Takes the root of a MOUNT disk for the agent, which has all of it: who may change it could put something in the place of
/// the agent's directory there.
fn take_root(path: &Path) -> io::Result<()> {
    let [root, above] = [path, &path.join("..")].map(open);
    let root = root.map_err(io::Error::other)?;
    if mount_of(&root)? == mount_of(above.map_err(io::Error::other)?)? {
        return Err(io::Error::other(format!("no disk is mounted at {}", path.display())));
    }
    let (found, own) = (proc_fd_path(&root).metadata()?, geteuid().as_raw());
    if found.uid() != own || found.mode() & 0o022 != 0 {
        let root = File::open(proc_fd_path(&root))?;
        fchown(&root, Some(own), None)?;
        root.set_permissions(Permissions::from_mode(0o755))?;
    }
    Ok(())
}

/// Deletes what the agent before this one did not get to, soon: the disk may not answer.
pub fn clear_trash(work_dir: PathBuf, disk: DiskSource) {
    let _ = std::thread::Builder::new().spawn(move || clear_trash_of(&work_dir, &disk));
}

fn clear_trash_of(work_dir: &Path, disk: &DiskSource) {
    let path = disk.volumes(work_dir).join(TRASH);
    if !path.exists() {
        return;
    }
    let look = || {
        let disk = Disk::open(disk, work_dir)?;
        let entries = fs::read_dir(proc_fd_path(&disk.volumes).join(TRASH))?;
        let names = entries.map(|entry| Ok(Path::new(TRASH).join(entry?.file_name())));
        Ok::<_, io::Error>((disk.volumes, names.collect::<io::Result<_>>()?))
    };
    match look() {
        Ok((volumes, names)) => delete(volumes, names),
        Err(error) => {
            tracing::warn!(trash = %path.display(), %error, "cannot list destroyed volumes");
        }
    }
}

/// In the background: there may be millions of files.
fn delete(volumes: OwnedFd, names: Vec<PathBuf>) {
    let work = move || {
        for name in names {
            if let Err(error) = remove(&proc_fd_path(&volumes).join(&name)) {
                tracing::warn!(name = %name.display(), %error, "cannot delete destroyed volume");
            }
        }
    };
    if let Err(error) = std::thread::Builder::new().spawn(work) {
        tracing::warn!(%error, "deletion of destroyed volumes is deferred until the agent restarts");
    }
}
