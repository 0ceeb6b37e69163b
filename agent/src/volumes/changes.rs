//! Finds the files that have changed since a first copy began. rsync compares sizes and modification times, which a program
//! can keep or restore.

use std::collections::BTreeSet;
use std::fs::{self, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf};

use rustix::fs::{AtFlags, CWD, Timespec, Timestamps, utimensat};
use rustix::time::{ClockId, clock_gettime};

use super::host::{flush, optional};

/// Covers the resolution of the filesystem's times.
const MARGIN_SECS: i64 = 1;

/// Flushes the filesystem, so that the next write to a mapped page changes its file's times again. Returns the time, in
/// seconds, from which changes count.
pub(super) fn begin(directory: &Path) -> io::Result<i64> {
    let since = clock_gettime(ClockId::Realtime).tv_sec - MARGIN_SECS;
    flush(directory).map(|()| since)
}

/// Visits everything below `root` with its relative path. A directory's result is passed to the visits of its entries.
fn walk(
    root: &Path,
    mut visit: impl FnMut(&Path, &Metadata, bool) -> io::Result<bool>,
) -> io::Result<()> {
    let mut pending = vec![(PathBuf::new(), false)];
    while let Some((directory, inherited)) = pending.pop() {
        for entry in optional(fs::read_dir(root.join(&directory)))?.into_iter().flatten() {
            let entry = entry?;
            let Some(metadata) = optional(entry.metadata())? else { continue };
            let path = directory.join(entry.file_name());
            let result = visit(&path, &metadata, inherited)?;
            pending.extend(metadata.is_dir().then_some((path, result)));
        }
    }
    Ok(())
}

/// Returns the space that a directory takes. A file with several links is counted in parts.
pub(super) fn bytes(root: &Path) -> io::Result<u64> {
    let mut sum = 0;
    walk(root, |_, it, _| {
        sum += it.blocks() * 512 / if it.is_file() { it.nlink().max(1) } else { 1 };
        Ok(false)
    })?;
    Ok(sum)
}

/// Visits the files that have changed, whose directory was renamed, or whose inode is `mapped`.
pub(super) fn each(
    root: &Path,
    (since, mapped): (i64, &BTreeSet<u64>),
    mut visit: impl FnMut(&Path) -> io::Result<()>,
) -> io::Result<()> {
    walk(root, |path, it, is_renamed| {
        let is_changed = it.ctime() >= since;
        if it.is_file() && (is_changed || is_renamed || mapped.contains(&it.ino())) {
            visit(path)?;
        }
        Ok(is_renamed
            || is_changed && (it.ctime(), it.ctime_nsec()) != (it.mtime(), it.mtime_nsec()))
    })
}

/// Makes the next run of rsync update a file of a copy. No symbolic link is followed.
pub(super) fn invalidate(copy: &Path, relative: &Path) -> io::Result<()> {
    let (mut path, mut found) = (copy.to_owned(), None::<Metadata>);
    for component in relative.components() {
        if !matches!(component, Component::Normal(_)) || found.is_some_and(|it| !it.is_dir()) {
            return Ok(());
        }
        path.push(component);
        let Some(metadata) = optional(path.symlink_metadata())? else { return Ok(()) };
        found = Some(metadata);
    }
    match found.filter(Metadata::is_file) {
        // An update in place would change the other names too, which may no longer be links.
        Some(it) if it.nlink() > 1 => fs::remove_file(path),
        Some(_) => {
            let time = Timespec { tv_sec: 1, tv_nsec: 1 };
            Ok(utimensat(
                CWD,
                path,
                &Timestamps { last_access: time, last_modification: time },
                AtFlags::SYMLINK_NOFOLLOW,
            )?)
        }
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalidation_stays_inside_the_copy() {
        let root = tempfile::tempdir().expect("a directory");
        let (copy, outside) = (root.path().join("copy"), root.path().join("outside"));
        fs::create_dir(&copy).expect("created");
        for file in [&outside, &copy.join("own")] {
            fs::write(file, "x").expect("written");
        }
        std::os::unix::fs::symlink(root.path(), copy.join("link")).expect("linked");
        for path in [
            Path::new("link/outside"),
            Path::new("../outside"),
            &outside,
            Path::new("own"),
            Path::new("own/below"),
        ] {
            invalidate(&copy, path).expect("no error");
        }
        let modified = |path: &Path| path.metadata().expect("a file").mtime();
        assert!(modified(&outside) > 1 && modified(&copy.join("own")) == 1);
    }
}
