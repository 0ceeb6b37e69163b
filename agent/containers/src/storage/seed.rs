//! Gives a new volume its first files, once.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt, fchown};
use std::path::{Component, Path, PathBuf};

use agent_sys::impersonate::Credentials;
use agent_sys::remove::remove;
use rustix::fs::{
    RenameFlags, XattrFlags, fgetxattr, fremovexattr, fsetxattr, renameat_with, syncfs,
};
use rustix::io::Errno;

use super::sandbox::set_owner;

/// The attribute of a volume's directory that records the progress. Only root can change it (xattr(7)).
const PROGRESS_XATTR: &str = "trusted.mesolith.seed";
const STARTED: u8 = b's';
const DONE: u8 = b'd';
/// It exists while an image's files are moved into the volume.
const FILLING_XATTR: &str = "trusted.mesolith.filling";

/// Copies `files` into a volume and gives it to `owner`, unless it has been seeded or has other files.
///
/// The files are written beside the volume and then moved, because a container may already change the volume. A seeding
/// that a crash interrupted is completed, and replaces no file.
pub(crate) fn seed(
    (directory, opened): (&Path, &File),
    files: &BTreeMap<String, task_secrets::File>,
    owner: Option<&Credentials>,
) -> io::Result<()> {
    let _lock = lock(directory)?;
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
    let staging = create_staging(directory)?;
    for (name, file) in files {
        write(&staging, Path::new(name), file, owner)?;
    }
    record(STARTED)?;
    move_entries(&staging, opened)?;
    record(DONE)?;
    remove(&staging)
}

/// Gives an empty volume what `copy` writes to a directory, with its owner and mode, if it returns true. As in
/// [`seed`], an interrupted attempt is completed, unless files cannot be moved into the volume.
pub(crate) fn fill(directory: &Path, copy: impl Fn(&Path) -> io::Result<bool>) -> io::Result<()> {
    let opened = File::open(directory)?;
    if fs::metadata(directory.join(".."))?.dev() != opened.metadata()?.dev() {
        return fill_in_place(directory, copy);
    }
    let guard = lock(directory)?;
    let is_resumed = fgetxattr(&opened, FILLING_XATTR, &mut [0_u8][..]).is_ok();
    if !is_resumed && fs::read_dir(directory)?.next().is_some() {
        return Ok(());
    }
    let staging = create_staging(directory)?;
    let install = || {
        let metadata = fs::metadata(&staging)?;
        fchown(&opened, Some(metadata.uid()), Some(metadata.gid()))?;
        opened.set_permissions(metadata.permissions())?;
        if fs::read_dir(&staging)?.next().is_some() {
            let _ = fsetxattr(&opened, FILLING_XATTR, &[], XattrFlags::empty());
            syncfs(&opened)?;
            move_entries(&staging, &opened)?;
            let _ = fremovexattr(&opened, FILLING_XATTR);
        }
        opened.set_modified(metadata.modified()?)
    };
    let result = copy(&staging).and_then(|exists| if exists { install() } else { Ok(()) });
    remove(&staging)?;
    match result {
        // The volume has a project quota, or its filesystem lacks RENAME_NOREPLACE.
        Err(error) if matches!(Errno::from_io_error(&error), Some(Errno::XDEV | Errno::INVAL)) => {
            let _ = fremovexattr(&opened, FILLING_XATTR);
            drop(guard);
            fill_in_place(directory, copy)
        }
        result => result,
    }
}

/// Like [`fill`], for a volume whose parent directory is not the agent's. An interrupted copy stays partial, as in Docker.
pub(crate) fn fill_in_place(
    directory: &Path,
    copy: impl Fn(&Path) -> io::Result<bool>,
) -> io::Result<()> {
    let _lock = lock(directory)?;
    if fs::read_dir(directory)?.next().is_none() { copy(directory).map(drop) } else { Ok(()) }
}

/// Keeps concurrent launches from a partial copy. Containers cannot lock the parent, and some plugins' filesystems have no locks.
fn lock(directory: &Path) -> io::Result<File> {
    let parent = File::open(directory.parent().unwrap_or(directory))?;
    let _ = parent.lock();
    Ok(parent)
}

fn create_staging(directory: &Path) -> io::Result<PathBuf> {
    let staging = directory.with_file_name(".seeding");
    remove(&staging)?;
    DirBuilder::new().mode(0o700).create(&staging)?;
    Ok(staging)
}

fn move_entries(staging: &Path, volume: &File) -> io::Result<()> {
    let staged = File::open(staging)?;
    for entry in fs::read_dir(staging)?.collect::<io::Result<Vec<_>>>()? {
        let name = entry.file_name();
        match renameat_with(&staged, &name, volume, &name, RenameFlags::NOREPLACE) {
            Ok(()) | Err(Errno::EXIST) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_fill_leaves_the_volume_empty_for_the_next() {
        let parent = tempfile::tempdir().expect("a directory");
        let volume = parent.path().join("volume");
        fs::create_dir(&volume).expect("created");
        let write = |to: &Path, text: &str| fs::write(to.join("file"), text).map(|()| true);
        fill(&volume, |to| write(to, "part").and(Err(io::ErrorKind::StorageFull.into())))
            .expect_err("full");
        for text in ["whole", "later"] {
            fill(&volume, |to| write(to, text)).expect("filled");
        }
        assert_eq!(fs::read_to_string(volume.join("file")).expect("a file"), "whole");
        assert_eq!(fs::read_dir(parent.path()).expect("listed").count(), 1);
    }
}
