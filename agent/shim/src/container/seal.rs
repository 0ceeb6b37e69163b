//! Makes the host filesystem read-only for a container while preserving the container's own mounts.

use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

use agent_sys::file::open;
use agent_sys::kernel::{MountChange, change_mount};
use agent_sys::root::{Root, is_directory};
use nix::mount::{MntFlags, umount2};

use super::failure::context;
use super::mounts::{attach, clone_tree};

/// Virtual filesystems that must stay writable.
const VIRTUAL_FILESYSTEMS: [&str; 2] = ["/dev", "/proc"];

/// A mount point and its detached mount.
pub(super) type Tree<'a> = (&'a Path, OwnedFd);

/// Makes all mounts read-only except `kept`, which are preserved even inside a `private` directory.
///
/// `mount_setattr(2)` applies to whole trees, so those are detached first and attached again afterwards.
pub(crate) fn seal<'a>(
    kept: impl Iterator<Item = &'a PathBuf>,
    private: &[Tree<'_>],
) -> Result<(), String> {
    let mut kept: Vec<&Path> =
        kept.map(PathBuf::as_path).chain(VIRTUAL_FILESYSTEMS.map(Path::new)).collect();
    kept.sort();
    kept.dedup_by(|inner, outer| inner.starts_with(outer));
    // A missing agent directory was not hidden.
    let kept = kept.into_iter().filter_map(|path| Some(take(path, open(path).ok()?)));
    let kept = kept.collect::<Result<Vec<_>, _>>()?;
    for (path, _) in
        kept.iter().filter(|(path, _)| !VIRTUAL_FILESYSTEMS.map(Path::new).contains(path))
    {
        // The covered mount would keep a detached volume busy. There may be no mount here yet.
        let _ = umount2(*path, MntFlags::MNT_DETACH | MntFlags::UMOUNT_NOFOLLOW);
    }
    let root = Root::open(Path::new("/")).map_err(context("cannot open the host filesystem"))?;
    change_mount(&root, MountChange::ReadOnly, true)
        .map_err(context("cannot make the host filesystem read-only"))?;
    for (path, tree) in private.iter().chain(&kept) {
        let created = create_mount_point(path, tree, private);
        created.map_err(context(&format!("cannot create {}", path.display())))?;
        attach(tree, open(path)?).map_err(context(&format!("cannot mount {}", path.display())))?;
    }
    Ok(())
}

pub(crate) fn take(target: &Path, source: OwnedFd) -> Result<Tree<'_>, String> {
    let tree = clone_tree(source, true)
        .map_err(context(&format!("cannot clone the mount at {}", target.display())))?;
    Ok((target, tree))
}

/// Creates the mount point for a tree that is inside a private directory.
fn create_mount_point(path: &Path, tree: &OwnedFd, private: &[Tree<'_>]) -> io::Result<()> {
    let mut all = private.iter().map(|(top, _)| *top).filter(|top| *top != path);
    let found = all.find_map(|top| Some((top, path.strip_prefix(top).ok()?)));
    let Some((top, rest)) = found else { return Ok(()) };
    let root = Root::open_without_symlinks(top)?;
    let make = if is_directory(tree)? { Root::make_directory } else { Root::make_file };
    make(&root, rest).map(drop)
}
