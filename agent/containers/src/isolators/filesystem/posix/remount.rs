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
use agent_sys::kernel::{self, MountChange};
use agent_sys::mountinfo::{self, Mount};
use agent_sys::root::{Root, mount_of};
use nix::fcntl::OFlag;
use nix::mount::{MntFlags, umount2};
use nix::sched::{CloneFlags, setns, unshare};
use nix::sys::stat::{fstat, major, minor};
use nix::sys::statfs::{TMPFS_MAGIC, fstatfs};
use nix::sys::statvfs::{FsFlags, fstatvfs};
use nix::unistd::fchdir;

use crate::storage::confined_path::open_below;

const DIRECTORY: OFlag = OFlag::O_PATH.union(OFlag::O_DIRECTORY);

/// Has a directory that is hidden from a container be at the path that it has on the machine.
pub(crate) fn mount(
    (first, file_system): (Process, &FileSystem),
    (path, directory): (&Path, &File),
    is_read_only: bool,
) -> io::Result<()> {
    let tree = mounts::again(directory, true)?;
    kernel::change_mount(&tree, MountChange::Slave, true)?;
    if is_read_only {
        kernel::make_mount_read_only(&tree, true)?;
    }
    let machine = mountinfo::all()?;
    in_mounts(first, |root| {
        let is_closed = |it: &OwnedFd| Ok(fstatvfs(it)?.flags().contains(FsFlags::ST_RDONLY));
        match inode(directory).and_then(|it| found(root, path, it)) {
            Some(there) if is_closed(&there) == nix::Result::Ok(is_read_only) => Ok(()),
            Some(there) => mounts::attach(&tree, there),
            None => mounts::attach(&tree, make_place(root, file_system, path, &machine)?),
        }
    })
}

/// Takes a directory of the machine from a path in a container, if it is there. What is open in it stays so.
pub(crate) fn unmount(first: Process, path: &Path, directory: Inode) -> io::Result<()> {
    in_mounts(first, |root| {
        while let Some(there) = found(root, path, directory) {
            fchdir(there)?;
            umount2(".", MntFlags::MNT_DETACH)?;
        }
        Ok(())
    })
}

/// What is at a path, if it is this directory.
fn found(root: &Root, path: &Path, directory: Inode) -> Option<OwnedFd> {
    root.find(path, DIRECTORY).ok().filter(|there| inode(there) == Some(directory))
}

/// Makes a directory in what hides the agent's, or in the container's own copy of its image. Either may be read-only to it.
fn make_place(
    root: &Root,
    file_system: &FileSystem,
    path: &Path,
    machine: &[Mount],
) -> io::Result<OwnedFd> {
    let mut ways = path.ancestors().map(|above| Some((above, root.find(above, DIRECTORY).ok()?)));
    let (above, opened) = ways.find_map(|way| way).ok_or(io::ErrorKind::NotFound)?;
    let is_own = if file_system.is_image() {
        file_system.has_own_image() && mount_of(&opened)? == mount_of(root)?
    } else {
        // The way there may be in the container's own `/tmp`, where its root can have it lead anywhere.
        file_system.is_blank(path) && is_own_memory(&opened, machine)?
    };
    if !is_own {
        return Err(io::Error::other(format!(
            "cannot create a mount point in {}",
            above.display()
        )));
    }
    let rest = path.strip_prefix(above).unwrap_or(path);
    let writable = mounts::again(&opened, false)?;
    kernel::change_mount(&writable, MountChange::Writable, false)?;
    open_below(writable, rest, None, false)?;
    let place = Root::from(opened.try_clone()?).find(&Path::new(".").join(rest), DIRECTORY)?;
    if mount_of(&place)? != mount_of(&opened)? {
        return Err(io::Error::other("the mount point was replaced"));
    }
    Ok(place)
}

/// Whether a directory is in memory that the machine has not mounted.
fn is_own_memory(directory: &OwnedFd, machine: &[Mount]) -> io::Result<bool> {
    let device = fstat(directory)?.st_dev;
    let device = format!("{}:{}", major(device), minor(device));
    let is_memory = fstatfs(directory)?.filesystem_type() == TMPFS_MAGIC;
    Ok(is_memory && machine.iter().all(|mount| mount.device != device))
}

/// Does something among the mounts of a container, on a thread that ends there.
fn in_mounts(first: Process, work: impl FnOnce(&Root) -> io::Result<()> + Send) -> io::Result<()> {
    let mounts = mounts_of(first)?;
    let go = || {
        unshare(CloneFlags::CLONE_FS)?;
        setns(&mounts, CloneFlags::CLONE_NEWNS)?;
        work(&Root::open(Path::new("/"))?)
    };
    std::thread::scope(|scope| {
        let done = std::thread::Builder::new().spawn_scoped(scope, go)?.join();
        done.map_err(|_| io::Error::other("the thread entering the container panicked"))?
    })
}
