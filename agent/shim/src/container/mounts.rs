//! Creates detached mounts and attaches them by descriptor. Paths, including those in `/proc`, cannot be trusted in a
//! container that controls its mounts.

use std::io;
use std::os::fd::{AsFd, OwnedFd};

use rustix::mount::{
    FsMountFlags, FsOpenFlags, MountAttrFlags, MoveMountFlags, OpenTreeFlags, fsconfig_create,
    fsconfig_set_string, fsmount, fsopen, move_mount, open_tree,
};

use super::filesystem::Tmpfs;

/// `nosuid`, `nodev` and `noexec`.
pub(crate) const HARDENED: MountAttrFlags = MountAttrFlags::MOUNT_ATTR_NOSUID
    .union(MountAttrFlags::MOUNT_ATTR_NODEV)
    .union(MountAttrFlags::MOUNT_ATTR_NOEXEC);

/// Creates a detached mount of a new filesystem instance.
pub(crate) fn new(
    kind: &str,
    options: &[(&str, &str)],
    attributes: MountAttrFlags,
) -> io::Result<OwnedFd> {
    let context = fsopen(kind, FsOpenFlags::FSOPEN_CLOEXEC)?;
    for (option, value) in options {
        fsconfig_set_string(&context, *option, *value)?;
    }
    fsconfig_create(&context)?;
    Ok(fsmount(&context, FsMountFlags::FSMOUNT_CLOEXEC, attributes)?)
}

/// Creates a detached tmpfs with the default mode `mode`.
pub(crate) fn tmpfs(mode: &str, memory: Tmpfs) -> io::Result<OwnedFd> {
    let values = [
        ("mode", Some(memory.mode.map_or_else(|| mode.to_owned(), |mode| format!("{mode:o}")))),
        ("size", memory.size_bytes.map(|size| size.to_string())),
        ("uid", memory.user.map(|id| id.to_string())),
        ("gid", memory.group.map(|id| id.to_string())),
    ];
    let options: Vec<_> =
        values.iter().filter_map(|(name, value)| Some((*name, value.as_deref()?))).collect();
    let mut attributes = HARDENED;
    attributes.set(MountAttrFlags::MOUNT_ATTR_NOEXEC, memory.has_no_programs);
    new("tmpfs", &options, attributes)
}

/// Creates a detached bind mount of a file or directory.
pub fn clone_tree(source: impl AsFd, is_recursive: bool) -> io::Result<OwnedFd> {
    let mut flags = OpenTreeFlags::OPEN_TREE_CLONE
        | OpenTreeFlags::OPEN_TREE_CLOEXEC
        | OpenTreeFlags::AT_EMPTY_PATH;
    flags.set(OpenTreeFlags::AT_RECURSIVE, is_recursive);
    Ok(open_tree(source, "", flags)?)
}

/// Attaches a detached mount at a mount point.
pub fn attach(mount: &OwnedFd, mount_point: impl AsFd) -> io::Result<()> {
    let by_descriptor =
        MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH | MoveMountFlags::MOVE_MOUNT_T_EMPTY_PATH;
    Ok(move_mount(mount, "", mount_point, "", by_descriptor)?)
}
