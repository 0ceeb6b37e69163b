//! Writes uploaded files, directories and symlinks with their metadata.

use std::collections::BTreeSet;
use std::fs::{self, File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{PermissionsExt, lchown, symlink};
use std::path::Path;

use agent_sys::impersonate::Credentials;
use nix::unistd::{getegid, geteuid};
use rustix::fs::{AtFlags, CWD, Timespec, Timestamps, utimensat};
use task_secrets::rpc::Entry;

pub(crate) fn is_directory(entry: &Entry) -> bool {
    entry.digest.is_empty() && entry.link.is_none()
}

/// Splits a relative path into its directory and its name.
pub(super) fn split(path: &str) -> (&str, &str) {
    path.rsplit_once('/').unwrap_or(("", path))
}

/// Checks that no entry leaves the tree, and removes what the container could not have created itself: setuid programs
/// and, without root authority, the files of other users.
pub(crate) fn restrict(
    entries: &[Entry],
    has_root_authority: bool,
    user: Option<&Credentials>,
) -> io::Result<Vec<Entry>> {
    let own = user.map_or((geteuid().as_raw(), getegid().as_raw()), |it| (it.user, it.group));
    let keeps_owners = has_root_authority && geteuid().is_root();
    let (mut directories, mut restricted) = (BTreeSet::<&str>::new(), Vec::new());
    for entry in entries {
        let (parent, name) = split(&entry.path);
        let is_inside = if restricted.is_empty() {
            entry.path.is_empty() && entry.link.is_none()
        } else {
            directories.contains(parent)
                && !matches!(name, "" | "." | "..")
                && !entry.path.starts_with('/')
        };
        if !is_inside {
            return Err(io::Error::other(format!("'{}' is in no uploaded directory", entry.path)));
        }
        directories.extend(is_directory(entry).then_some(entry.path.as_str()));
        let (uid, gid) = if keeps_owners { (entry.uid, entry.gid) } else { own };
        let mode = entry.mode & if is_directory(entry) { 0o3777 } else { 0o777 };
        restricted.push(Entry { mode, uid, gid, ..entry.clone() });
    }
    Ok(restricted)
}

/// Writes the result of [`restrict`] to a new path that no container can reach yet.
pub(crate) fn write(root: &Path, entries: &[Entry]) -> io::Result<()> {
    let path = |it: &Entry| if it.path.is_empty() { root.to_owned() } else { root.join(&it.path) };
    entries.iter().try_for_each(|it| create(&path(it), it))?;
    entries.iter().rev().try_for_each(|it| set_metadata(&path(it), it))
}

pub(super) fn create(path: &Path, entry: &Entry) -> io::Result<()> {
    match &entry.link {
        Some(target) => symlink(target, path),
        None if is_directory(entry) => fs::create_dir(path),
        None => {
            let mut file = File::create_new(path)?;
            file.write_all(entry.content.as_deref().unwrap_or_default())?;
            file.sync_all()
        }
    }
}

/// Sets the owner, the mode and the time of a path that no container can replace.
pub(super) fn set_metadata(path: &Path, entry: &Entry) -> io::Result<()> {
    lchown(path, Some(entry.uid), Some(entry.gid))?;
    if entry.link.is_none() {
        fs::set_permissions(path, Permissions::from_mode(entry.mode))?;
    }
    set_time(path, entry)
}

pub(super) fn set_time(path: &Path, entry: &Entry) -> io::Result<()> {
    let time = Timespec { tv_sec: entry.mtime.into(), tv_nsec: 0 };
    let times = Timestamps { last_access: time, last_modification: time };
    Ok(utimensat(CWD, path, &times, AtFlags::SYMLINK_NOFOLLOW)?)
}
