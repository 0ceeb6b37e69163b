//! Changes the attributes of mounts with `mount_setattr(2)`, or by remounting them before Linux 5.12.

use std::fs::File;
use std::io::{self, Read};
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;

use nix::fcntl::{OFlag, openat};
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use nix::sys::stat::Mode;
use nix::sys::statvfs::{FsFlags, statvfs};
use nix::unistd::{chroot, fchdir};
use rustix::fs::CWD;
use rustix::mount::{
    FsMountFlags, FsOpenFlags, MountAttrFlags, MoveMountFlags, OpenTreeFlags, fsconfig_create,
    fsmount, fsopen, move_mount, open_tree,
};

use crate::file::proc_fd_path;
use crate::impersonate::on_temporary_thread;
use crate::kernel::{self, MountChange};
use crate::mountinfo;
use crate::root::is_directory;

/// Where a detached mount is attached while it is remounted.
const STAGED: &str = "/staged";
const NONE: Option<&str> = None;

/// Returns whether the kernel has the mount API of Linux 5.2, which some vendors have backported.
pub fn has_mount_api() -> bool {
    fsopen("tmpfs", FsOpenFlags::FSOPEN_CLOEXEC).err() != Some(rustix::io::Errno::NOSYS)
}

/// Returns whether the kernel has `mount_setattr(2)`.
pub fn has_mount_setattr() -> bool {
    // A pipe is not a mount, so the call changes nothing.
    let attempt =
        io::pipe().and_then(|(pipe, _)| kernel::change_mount(pipe, MountChange::ReadOnly, false));
    !attempt.is_err_and(|error| kernel::is_unimplemented(&error))
}

/// Makes a detached mount and its submounts read-only.
pub fn read_only(tree: OwnedFd) -> io::Result<OwnedFd> {
    change_detached(tree, MountChange::ReadOnly)
}

/// Changes a detached mount and its submounts, and returns it or an equivalent one.
pub fn change_detached(tree: OwnedFd, change: MountChange) -> io::Result<OwnedFd> {
    match kernel::change_mount(&tree, change, true) {
        Err(error) if kernel::is_unimplemented(&error) => {
            on_temporary_thread(|| change_staged(&tree, change))
        }
        changed => changed.map(|()| tree),
    }
}

/// Makes an attached mount read-only, but not its submounts.
pub fn make_attached_read_only(root: impl AsFd) -> io::Result<()> {
    match kernel::change_mount(&root, MountChange::ReadOnly, false) {
        Err(error) if kernel::is_unimplemented(&error) => {
            remount(&proc_fd_path(&root.as_fd()), MsFlags::MS_RDONLY)
        }
        changed => changed,
    }
}

/// Attaches a tree in a new mount namespace, because only attached mounts can be remounted, and clones the result.
fn change_staged(tree: &OwnedFd, change: MountChange) -> io::Result<OwnedFd> {
    // Only needed for read-only trees, and inaccessible inside some containers.
    let thread = File::open("/proc/thread-self");
    unshare(CloneFlags::CLONE_NEWNS)?;
    mount(NONE, "/", NONE, MsFlags::MS_PRIVATE | MsFlags::MS_REC, NONE)?;
    let context = fsopen("tmpfs", FsOpenFlags::FSOPEN_CLOEXEC)?;
    fsconfig_create(&context)?;
    let stage = fsmount(&context, FsMountFlags::FSMOUNT_CLOEXEC, MountAttrFlags::empty())?;
    move_mount(&stage, "", CWD, "/", MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH)?;
    // In this root, the mount table lists nothing but the tree.
    fchdir(&stage).and_then(|()| chroot("."))?;
    if is_directory(tree)? {
        std::fs::create_dir(STAGED)?;
    } else {
        File::create(STAGED)?;
    }
    move_mount(tree, "", CWD, STAGED, MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH)?;
    match change {
        MountChange::ReadOnly => remount_all_read_only(&thread?)?,
        MountChange::Writable => remount(Path::new(STAGED), MsFlags::empty())?,
        MountChange::Slave => mount(NONE, STAGED, NONE, MsFlags::MS_SLAVE | MsFlags::MS_REC, NONE)?,
    }
    let flags = OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::OPEN_TREE_CLOEXEC;
    Ok(open_tree(CWD, STAGED, flags | OpenTreeFlags::AT_RECURSIVE)?)
}

/// Remounts every reachable mount of the staged tree. `thread` is this thread's directory in `/proc`.
fn remount_all_read_only(thread: &File) -> io::Result<()> {
    let writable = || {
        let mut table = Vec::new();
        File::from(openat(thread, "mountinfo", OFlag::O_CLOEXEC, Mode::empty())?)
            .read_to_end(&mut table)?;
        let all = mountinfo::parse(&table);
        let reachable =
            all.iter().filter(|it| mountinfo::mount_at(&it.mount_point, &all) == Some(*it));
        let writable =
            reachable.filter(|it| !it.is_read_only && it.mount_point.starts_with(STAGED));
        io::Result::Ok(writable.map(|it| it.mount_point.clone()).collect::<Vec<_>>())
    };
    writable()?.iter().try_for_each(|path| remount(path, MsFlags::MS_RDONLY))?;
    // A concurrent rename could have redirected a path.
    if writable()?.is_empty() { Ok(()) } else { Err(io::Error::other("a submount was moved")) }
}

/// Remounts a mount with `flags`, and keeps its restrictions.
fn remount(path: &Path, mut flags: MsFlags) -> io::Result<()> {
    let current = statvfs(path)?.flags();
    flags.set(MsFlags::MS_NOSUID, current.contains(FsFlags::ST_NOSUID));
    flags.set(MsFlags::MS_NODEV, current.contains(FsFlags::ST_NODEV));
    flags.set(MsFlags::MS_NOEXEC, current.contains(FsFlags::ST_NOEXEC));
    Ok(mount(NONE, path, NONE, flags | MsFlags::MS_REMOUNT | MsFlags::MS_BIND, NONE)?)
}

#[cfg(test)]
mod tests {
    use nix::errno::Errno;

    use super::*;

    #[test]
    fn remounting_makes_submounts_read_only_and_leaves_the_source_writable() {
        if !crate::testing::is_root() {
            return;
        }
        let work = tempfile::tempdir().expect("a temporary directory");
        let check = || {
            unshare(CloneFlags::CLONE_NEWNS)?;
            mount(NONE, "/", NONE, MsFlags::MS_PRIVATE | MsFlags::MS_REC, NONE)?;
            let inner = work.path().join("in ner");
            std::fs::create_dir(&inner)?;
            mount(Some("tmpfs"), &inner, Some("tmpfs"), MsFlags::MS_NOEXEC, NONE)?;
            let flags = OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::AT_RECURSIVE;
            let tree = open_tree(CWD, work.path(), flags)?;
            let tree = on_temporary_thread(|| change_staged(&tree, MountChange::ReadOnly))?;
            for path in ["file", "in ner/file"] {
                let created = openat(&tree, path, OFlag::O_CREAT | OFlag::O_WRONLY, Mode::S_IRWXU);
                assert_eq!(created.err(), Some(Errno::EROFS), "{path}");
                std::fs::write(work.path().join(path), "")?;
            }
            let inner = statvfs(&proc_fd_path(&tree).join("in ner"))?;
            assert!(inner.flags().contains(FsFlags::ST_NOEXEC));
            Ok(())
        };
        on_temporary_thread(check).expect("checked");
    }
}
