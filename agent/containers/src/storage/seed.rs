//! Gives a new volume its first files, once.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Component, Path};

use agent_sys::impersonate::Credentials;
use agent_sys::remove::remove;
use rustix::fs::{RenameFlags, XattrFlags, fgetxattr, fsetxattr, renameat_with};
use rustix::io::Errno;

use super::sandbox::set_owner;

/// The attribute of a volume's directory that records the progress. Only root can change it (xattr(7)).
const PROGRESS_XATTR: &str = "trusted.mesolith.seed";
const STARTED: u8 = b's';
const DONE: u8 = b'd';

/// Copies `files` into a volume and gives it to `owner`, unless it has been seeded or has other files.
///
/// The files are written beside the volume and then moved, because a container may already change the volume. A seeding
/// that a crash interrupted is completed, and replaces no file.
pub(crate) fn seed(
    (directory, opened): (&Path, &File),
    files: &BTreeMap<String, task_secrets::File>,
    owner: Option<&Credentials>,
) -> io::Result<()> {
    let parent = directory.parent().unwrap_or(directory);
    let lock = File::open(parent)?;
    let _ = lock.lock();
    // Without extended attributes, only an empty volume is seeded.
    let record = |progress: u8| {
        let _ = fsetxattr(opened, PROGRESS_XATTR, &[progress], XattrFlags::empty());
        opened.sync_all()
    };
    let mut progress = [0_u8];
    let _ = fgetxattr(opened, PROGRESS_XATTR, &mut progress[..]);
    if progress == [DONE] {
        return Ok(());
    } else if progress != [STARTED] && fs::read_dir(directory)?.next().is_some() {
        return record(DONE);
    }
    set_owner(opened, owner)?;
    // Another container of the group may bring the files.
    if files.is_empty() {
        return Ok(());
    }
    let staging = parent.join(".seeding");
    remove(&staging)?;
    DirBuilder::new().mode(0o700).create(&staging)?;
    for (name, file) in files {
        write(&staging, Path::new(name), file, owner)?;
    }
    let staged = File::open(&staging)?;
    record(STARTED)?;
    for entry in fs::read_dir(&staging)?.collect::<io::Result<Vec<_>>>()? {
        let name = entry.file_name();
        match renameat_with(&staged, &name, opened, &name, RenameFlags::NOREPLACE) {
            Ok(()) | Err(Errno::EXIST) => {}
            Err(error) => return Err(error.into()),
        }
    }
    record(DONE)?;
    remove(&staging)
}

fn write(
    root: &Path,
    name: &Path,
    file: &task_secrets::File,
    owner: Option<&Credentials>,
) -> io::Result<()> {
    if !name.components().all(|it| matches!(it, Component::Normal(_))) {
        return Err(io::Error::other("the path of a file must be relative, without '..'"));
    }
    let mut path = root.to_owned();
    for part in name.parent().into_iter().flatten() {
        path.push(part);
        if !path.exists() {
            fs::create_dir(&path)?;
            fs::set_permissions(&path, Permissions::from_mode(0o755))?;
            set_owner(File::open(&path)?, owner)?;
        }
    }
    let mut created = File::create_new(root.join(name))?;
    created.write_all(&file.bytes)?;
    set_owner(&created, owner)?;
    created.set_permissions(Permissions::from_mode(file.mode & 0o777))?;
    created.sync_all()
}
