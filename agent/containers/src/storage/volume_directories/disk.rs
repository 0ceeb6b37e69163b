//! One volume disk: the agent's directory on it, its identity and its trash.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, ErrorKind};
use std::os::fd::OwnedFd;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

use agent_model::volume::{DiskSource, Volume};
use agent_sys::file::{open, proc_fd_path};
use agent_sys::kernel;
use agent_sys::mount_id::mount_of;
use agent_sys::private_directory;
use agent_sys::remove::remove;
use nix::mount::{MntFlags, umount2};
use nix::unistd::geteuid;
use uuid::Uuid;

use crate::storage::host_data::HostData;
use crate::storage::volume_paths::DiskPath;
use crate::storage::{access, kept_copies, root_volumes};

/// Entries in a disk's `volumes` directory: the trash, and the disk's id.
const TRASH: &str = ".trash";
pub(super) const DISK: &str = ".disk";

/// A disk's open `volumes` directory, whose entries only the agent can replace.
pub(super) struct Disk {
    volumes: OwnedFd,
    /// Distinguishes it from other disks that may be mounted at the same path.
    pub(super) id: String,
}

impl Disk {
    pub(super) fn open(disk: &DiskSource, work_dir: &Path) -> io::Result<Self> {
        if let Some(volume) = root_volumes::occupant(work_dir, disk)? {
            return Err(io::Error::other(format!("volume {} occupies the whole disk", volume.id)));
        }
        let path = disk.volumes(work_dir);
        if let (DiskSource::Whole(_), Some(root)) = (disk, path.parent()) {
            secure_root(root)?;
        }
        let data = HostData::new(work_dir);
        let is_recorded = data.check_disk(&path)?;
        if !path.is_dir() {
            fs::create_dir_all(&path)?;
        }
        let volumes = open(&path).map_err(io::Error::other)?;
        let place = proc_fd_path(&volumes);
        if place.metadata()?.uid() != geteuid().as_raw() {
            return Err(io::Error::other(format!("{} is not owned by the agent", path.display())));
        }
        if is_recorded || mount_of(&volumes)? != mount_of(File::open(work_dir)?)? {
            data.remember(&path);
        }
        // Created while there is space. Private, because volumes may have been accessible to other users.
        let _ = DirBuilder::new().mode(0o700).create(place.join(TRASH));
        let id = match fs::read_to_string(place.join(DISK)) {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                assign_id(&place)?;
                fs::read_to_string(place.join(DISK))
            }
            found => found,
        };
        Ok(Self { volumes, id: id? })
    }

    /// Closes the directories of the roles and then `volumes`, unless that is closed.
    pub(super) fn close(
        &self,
        users_of: impl Fn(&Path) -> Option<BTreeSet<u32>>,
    ) -> io::Result<()> {
        let place = proc_fd_path(&self.volumes);
        if !private_directory::is_open(&place)? {
            return Ok(());
        }
        for directory in access::entries(&place.join("roles")).chain([place.clone()]) {
            let relative = directory.strip_prefix(&place).unwrap_or(&directory);
            if let Some(users) = users_of(relative) {
                private_directory::close(&directory, &users)?;
            }
        }
        Ok(())
    }

    /// Creates a volume's directory, unless it exists. A new directory of its role is private.
    pub(super) fn create(&self, volume: &Volume) -> io::Result<()> {
        let directory = self.path_of(volume);
        fs::create_dir_all(proc_fd_path(&self.volumes).join("roles"))?;
        let role = directory.parent().unwrap_or(&directory);
        DirBuilder::new().recursive(true).mode(private_directory::MODE).create(role)?;
        fs::create_dir_all(directory)
    }

    pub(super) fn path_of(&self, volume: &Volume) -> PathBuf {
        proc_fd_path(&self.volumes).join(volume.place())
    }

    /// Moves a directory to the trash, which is immediate whatever its size.
    pub(super) fn move_to_trash(&self, directory: &Path) -> io::Result<()> {
        if !directory.exists() {
            return Ok(());
        }
        let name = Path::new(TRASH).join(Uuid::new_v4().to_string());
        match self.move_to(directory, &name) {
            // Another disk is mounted among the volumes, so deletion is synchronous.
            Err(error) if error.kind() == ErrorKind::CrossesDevices => return remove(directory),
            moved => moved?,
        }
        delete(self.volumes.try_clone()?, vec![name]);
        Ok(())
    }

    /// Makes a volume's directory the data of a new kept copy, once `describe` has written its record.
    pub(super) fn keep(
        &self,
        volume: &Volume,
        id: &str,
        describe: impl Fn(&Path),
    ) -> io::Result<()> {
        let parent = Path::new(kept_copies::REPLACED);
        let kept = kept_copies::create(&proc_fd_path(&self.volumes).join(parent), id)?;
        describe(&kept);
        let moved = self.move_to(&self.path_of(volume), &parent.join(id).join(&volume.id));
        moved.inspect_err(|_| drop(remove(&kept)))
    }

    /// Preserves existing data at a new volume's path for the operator. It may belong to a volume of a removed agent
    /// that was never destroyed.
    pub(super) fn set_aside(&self, volume: &Volume) -> io::Result<()> {
        let directory = self.path_of(volume);
        if fs::remove_dir(&directory).is_ok() || !directory.exists() {
            return Ok(());
        }
        // A sibling is on the same filesystem, whatever is mounted among the volumes.
        let name = volume.place().with_file_name(format!(".unknown-{}", Uuid::new_v4()));
        // Private, because its previous access rules are unknown.
        let private = proc_fd_path(&self.volumes).join(&name);
        DirBuilder::new().mode(0o700).create(&private)?;
        let name = name.join(&volume.id);
        self.move_to(&directory, &name).inspect_err(|_| drop(fs::remove_dir(private)))?;
        let kept = Path::new("volumes").join(name);
        tracing::warn!(?volume, kept = %kept.display(), "directory of a new volume already exists; moved its contents aside");
        Ok(())
    }

    /// Renames a directory to `name` inside the `volumes` directory.
    fn move_to(&self, directory: &Path, name: &Path) -> io::Result<()> {
        let mut is_unlocked = false;
        while let Err(error) = fs::rename(directory, proc_fd_path(&self.volumes).join(name)) {
            match error.kind() {
                // A task has mounted something on it or made it immutable.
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

/// Fails if the filesystem that had a disk's volumes is not mounted. A later mount would cover what is written there now.
pub fn check_mounted(disk: &DiskSource, work_dir: &Path) -> io::Result<()> {
    HostData::new(work_dir).check_disk(&disk.volumes(work_dir)).map(drop)
}

/// Assigns the disk an id, unless a concurrent caller has.
fn assign_id(place: &Path) -> io::Result<()> {
    durable_file::create_once(&place.join(DISK), Uuid::new_v4().to_string().as_bytes())
}

/// Makes the agent the only writer of a MOUNT disk's root. Any other writer could replace the agent's directory.
fn secure_root(path: &Path) -> io::Result<()> {
    let [root, parent] = [path, &path.join("..")].map(open);
    let root = root.map_err(io::Error::other)?;
    if mount_of(&root)? == mount_of(parent.map_err(io::Error::other)?)? {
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

/// Deletes the trash that a previous agent left, in the background, because the disk may be unresponsive.
pub fn clear_trash(work_dir: PathBuf, disk: DiskSource) {
    let _ = std::thread::Builder::new().spawn(move || clear_trash_of(&work_dir, &disk));
}

fn clear_trash_of(work_dir: &Path, disk: &DiskSource) {
    let path = disk.volumes(work_dir).join(TRASH);
    if !path.exists() {
        return;
    }
    let list = || {
        let disk = Disk::open(disk, work_dir)?;
        let entries = fs::read_dir(proc_fd_path(&disk.volumes).join(TRASH))?;
        let names = entries.map(|entry| Ok(Path::new(TRASH).join(entry?.file_name())));
        Ok::<_, io::Error>((disk.volumes, names.collect::<io::Result<_>>()?))
    };
    match list() {
        Ok((volumes, names)) => delete(volumes, names),
        Err(error) => {
            tracing::warn!(trash = %path.display(), %error, "cannot list destroyed volumes");
        }
    }
}

/// Deletes in the background, because there may be millions of files.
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
