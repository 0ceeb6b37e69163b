//! Mounts and unmounts volumes in a running container, whose filesystem contents are untrusted.

use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::path::Path;

use agent_model::launch::Process;
use agent_shim::container::filesystem::FileSystem;
use agent_shim::container::mounts;
use agent_shim::container::namespaces::mounts_of;
use agent_shim::container::spec::{Inode, inode};
use agent_sys::kernel::MountChange;
use agent_sys::mount_attributes::{change_detached, read_only};
use agent_sys::mount_id;
use agent_sys::mount_id::mount_of;
use agent_sys::mountinfo::{self, Mount};
use agent_sys::root::Root;
use nix::fcntl::OFlag;
use nix::mount::{MntFlags, umount2};
use nix::sched::{CloneFlags, setns, unshare};
use nix::sys::stat::{fstat, major, minor};
use nix::sys::statfs::{TMPFS_MAGIC, fstatfs};
use nix::sys::statvfs::{FsFlags, fstatvfs};
use nix::unistd::fchdir;

use crate::storage::confined_path::open_below;

const DIRECTORY: OFlag = OFlag::O_PATH.union(OFlag::O_DIRECTORY);

/// Mounts a directory that is hidden from a container at its host path.
pub(crate) fn mount(
    (first, file_system): (Process, &FileSystem),
    (path, directory): (&Path, &File),
    is_read_only: bool,
) -> io::Result<()> {
    let tree = change_detached(mounts::clone_tree(directory, true)?, MountChange::Slave)?;
    let tree = if is_read_only { read_only(tree)? } else { tree };
    mount_id::pin_proc()?;
    let host_mounts = mountinfo::all()?;
    in_mount_namespace(first, |root| {
        let is_mounted_read_only =
            |it: &OwnedFd| Ok(fstatvfs(it)?.flags().contains(FsFlags::ST_RDONLY));
        match inode(directory).and_then(|it| found(root, path, it)) {
            Some(existing) if is_mounted_read_only(&existing) == nix::Result::Ok(is_read_only) => {
                Ok(())
            }
            Some(existing) => mounts::attach(&tree, existing),
            None => {
                mounts::attach(&tree, create_mount_point(root, file_system, path, &host_mounts)?)
            }
        }
    })
}

/// Unmounts a host directory from a container, if it is mounted at `path`. Open files stay valid.
pub(crate) fn unmount(first: Process, path: &Path, directory: Inode) -> io::Result<()> {
    in_mount_namespace(first, |root| {
        while let Some(existing) = found(root, path, directory) {
            fchdir(existing)?;
            umount2(".", MntFlags::MNT_DETACH)?;
        }
        Ok(())
    })
}

/// Opens `path` if it is this directory.
fn found(root: &Root, path: &Path, directory: Inode) -> Option<OwnedFd> {
    root.find(path, DIRECTORY).ok().filter(|existing| inode(existing) == Some(directory))
}

/// Creates a mount point in the tmpfs that hides an agent directory, or in the container's writable image. Either may
/// be mounted read-only.
fn create_mount_point(
    root: &Root,
    file_system: &FileSystem,
    path: &Path,
    host_mounts: &[Mount],
) -> io::Result<OwnedFd> {
    let mut ancestors =
        path.ancestors().map(|parent| Some((parent, root.find(parent, DIRECTORY).ok()?)));
    let (parent, opened) =
        ancestors.find_map(|ancestor| ancestor).ok_or(io::ErrorKind::NotFound)?;
    let is_own = if file_system.is_image() {
        file_system.has_own_image() && mount_of(&opened)? == mount_of(root)?
    } else {
        // The path may lead through the container's private `/tmp`, where its root user can plant symlinks.
        file_system.is_blank(path) && is_private_tmpfs(&opened, host_mounts)?
    };
    if !is_own {
        return Err(io::Error::other(format!(
            "cannot create a mount point in {}",
            parent.display()
        )));
    }
    let rest = path.strip_prefix(parent).unwrap_or(path);
    let writable = change_detached(mounts::clone_tree(&opened, false)?, MountChange::Writable)?;
    open_below(writable, rest, None, false)?;
    let mount_point =
        Root::from(opened.try_clone()?).find(&Path::new(".").join(rest), DIRECTORY)?;
    if mount_of(&mount_point)? != mount_of(&opened)? {
        return Err(io::Error::other("the mount point was replaced"));
    }
    Ok(mount_point)
}

/// Returns whether a directory is on a tmpfs that is not mounted on the host.
fn is_private_tmpfs(directory: &OwnedFd, host_mounts: &[Mount]) -> io::Result<bool> {
    let device = fstat(directory)?.st_dev;
    let device = format!("{}:{}", major(device), minor(device));
    let is_tmpfs = fstatfs(directory)?.filesystem_type() == TMPFS_MAGIC;
    Ok(is_tmpfs && host_mounts.iter().all(|mount| mount.device != device))
}

/// Runs `work` on a temporary thread in the container's mount namespace.
fn in_mount_namespace(
    first: Process,
    work: impl FnOnce(&Root) -> io::Result<()> + Send,
) -> io::Result<()> {
    let mounts = mounts_of(first)?;
    let enter_and_run = || {
        unshare(CloneFlags::CLONE_FS)?;
        setns(&mounts, CloneFlags::CLONE_NEWNS)?;
        work(&Root::open(Path::new("/"))?)
    };
    std::thread::scope(|scope| {
        let done = std::thread::Builder::new().spawn_scoped(scope, enter_and_run)?.join();
        done.map_err(|_| io::Error::other("the thread entering the container panicked"))?
    })
}
