//! Creates detached mounts and attaches them by descriptor. Paths, including those in `/proc`, cannot be trusted in a
//! container that controls its mounts.

use std::io;
use std::os::fd::{AsFd, OwnedFd};

use rustix::mount::{
    FsMountFlags, FsOpenFlags, MountAttrFlags, MoveMountFlags, OpenTreeFlags, fsconfig_create,
    fsconfig_set_string, fsmount, fsopen, move_mount, open_tree,
};

use super::filesystem::Tmpfs;

/// For files that are nobody's programs or devices.
pub(crate) const HARDENED: MountAttrFlags = MountAttrFlags::MOUNT_ATTR_NOSUID
    .union(MountAttrFlags::MOUNT_ATTR_NODEV)
    .union(MountAttrFlags::MOUNT_ATTR_NOEXEC);

/// Mounts a file system of this kind with options of its own.
pub(crate) fn new(
    kind: &str,
    options: &[(&str, &str)],
    attributes: MountAttrFlags,
) -> io::Result<OwnedFd> {
    let made = fsopen(kind, FsOpenFlags::FSOPEN_CLOEXEC)?;
    for (option, value) in options {
        fsconfig_set_string(&made, *option, *value)?;
    }
    fsconfig_create(&made)?;
    Ok(fsmount(&made, FsMountFlags::FSMOUNT_CLOEXEC, attributes)?)
}

/// Mounts an empty directory in memory with this mode.
pub(crate) fn memory(mode: &str, memory: Tmpfs) -> io::Result<OwnedFd> {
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

/// Mounts a file or directory once more, and what is mounted in it if `with_all_below`.
pub fn again(source: impl AsFd, with_all_below: bool) -> io::Result<OwnedFd> {
    let mut flags = OpenTreeFlags::OPEN_TREE_CLONE
        | OpenTreeFlags::OPEN_TREE_CLOEXEC
        | OpenTreeFlags::AT_EMPTY_PATH;
    flags.set(OpenTreeFlags::AT_RECURSIVE, with_all_below);
    Ok(open_tree(source, "", flags)?)
}

/// Puts what is mounted nowhere yet at its place.
pub fn attach(mount: &OwnedFd, place: impl AsFd) -> io::Result<()> {
    let by_descriptor =
        MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH | MoveMountFlags::MOVE_MOUNT_T_EMPTY_PATH;
    Ok(move_mount(mount, "", place, "", by_descriptor)?)
}
