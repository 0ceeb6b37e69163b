//! Finds the files that have changed since a first copy began. rsync compares sizes and modification times, which a program
//! can keep or restore.

use std::collections::BTreeSet;
use std::fs::{self, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf};

use agent_sys::file::{optional, proc_fd_path};
use agent_sys::walk::{is_directory, walk};
use nix::sys::statfs::{TMPFS_MAGIC, statfs};
use rustix::fs::{AtFlags, CWD, Mode, OFlags, Timespec, Timestamps, utimensat};
use rustix::time::{ClockId, clock_gettime};

/// Covers the resolution of the filesystem's times.
const MARGIN_SECS: i64 = 1;

/// Flushes the filesystem, so that the next write to a mapped page changes its file's times again. Returns the time, in
/// seconds, from which changes count.
pub(super) fn begin(directory: &Path) -> io::Result<i64> {
    // A tmpfs is never flushed, so a mapped file can change without its times.
    if statfs(directory)?.filesystem_type() == TMPFS_MAGIC {
        return Ok(0);
    }
    let since = clock_gettime(ClockId::Realtime).tv_sec - MARGIN_SECS;
    durable_file::sync_filesystem(directory).map(|()| since)
}

/// Returns the space that a directory takes, while tasks may change it. A file with several links is counted in parts.
pub(super) fn bytes(root: &Path) -> io::Result<u64> {
    let mut sum = 0.0;
    walk(root, |_, _, it| {
        sum += it.st_blocks as f64 * 512.0
            / if is_directory(it) { 1.0 } else { it.st_nlink.max(1) as f64 };
    })?;
    Ok(sum as u64)
}

/// Visits the files that have changed, whose directory was renamed, or whose inode is `mapped`. Unlike [`walk`], it skips
/// nothing: a directory that cannot be read, or that is replaced meanwhile, is an error.
pub(super) fn each(
    root: &Path,
    (since, mapped): (i64, &BTreeSet<u64>),
    mut visit: impl FnMut(&Path, &Metadata) -> io::Result<()>,
) -> io::Result<()> {
    files(root, (since, true), |path, it, is_renamed| {
        let is_changed = is_renamed || it.ctime() >= since || mapped.contains(&it.ino());
        if is_changed { visit(path, it) } else { Ok(()) }
    })
}

/// Visits the [`entries`] that are regular files.
pub(super) fn files(
    root: &Path,
    options: (i64, bool),
    mut visit: impl FnMut(&Path, &Metadata, bool) -> io::Result<()>,
) -> io::Result<()> {
    entries(
        root,
        options,
        |path, it, is_renamed| {
            if it.is_file() { visit(path, it, is_renamed) } else { Ok(()) }
        },
    )
}

/// Visits the root and all entries below it, each after its directory and with whether a directory above it was renamed since a
/// time. Unless it `is_strict`, it skips what it cannot read.
pub(super) fn entries(
    root: &Path,
    (since, is_strict): (i64, bool),
    mut visit: impl FnMut(&Path, &Metadata, bool) -> io::Result<()>,
) -> io::Result<()> {
    let identity = |it: &Metadata| (it.dev(), it.ino());
    let open = |directory: &Path, expected: (u64, u64)| {
        let opened =
            rustix::fs::open(root.join(directory), OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?;
        let place = proc_fd_path(&opened);
        if identity(&place.metadata()?) != expected {
            return Err(io::Error::other("a directory was replaced during the copy"));
        }
        fs::read_dir(place)
    };
    let top = root.metadata()?;
    visit(Path::new(""), &top, false)?;
    let mut pending = vec![(PathBuf::new(), identity(&top), false)];
    while let Some((directory, expected, is_renamed)) = pending.pop() {
        let entries = match open(&directory, expected) {
            Err(_) if !is_strict => continue,
            opened => opened?,
        };
        for entry in entries {
            let (it, name) = match entry.and_then(|it| Ok((it.metadata()?, it.file_name()))) {
                Err(_) if !is_strict => continue,
                found => found?,
            };
            let path = directory.join(name);
            visit(&path, &it, is_renamed)?;
            if it.is_dir() {
                let has_moved = it.ctime() >= since
                    && (it.ctime(), it.ctime_nsec()) != (it.mtime(), it.mtime_nsec());
                pending.push((path, identity(&it), is_renamed || has_moved));
            }
        }
    }
    Ok(())
}

/// Returns the regular file at a path of a copy. No symbolic link is followed.
pub(super) fn find(copy: &Path, relative: &Path) -> io::Result<Option<(PathBuf, Metadata)>> {
    Ok(find_entry(copy, relative)?.filter(|(_, it)| it.is_file()))
}

/// Like [`find`], for an entry of any type.
pub(super) fn find_entry(copy: &Path, relative: &Path) -> io::Result<Option<(PathBuf, Metadata)>> {
    if relative.as_os_str().is_empty() {
        return Ok(optional(copy.metadata())?.map(|it| (copy.to_owned(), it)));
    }
    let (mut path, mut found) = (copy.to_owned(), None::<Metadata>);
    for component in relative.components() {
        if !matches!(component, Component::Normal(_)) || found.is_some_and(|it| !it.is_dir()) {
            return Ok(None);
        }
        path.push(component);
        let Some(metadata) = optional(path.symlink_metadata())? else { return Ok(None) };
        found = Some(metadata);
    }
    Ok(found.map(|it| (path, it)))
}

/// Makes the next run of rsync update a file of a copy.
pub(super) fn invalidate(copy: &Path, relative: &Path) -> io::Result<()> {
    match find(copy, relative)? {
        // An update in place would change the other names too, which may no longer be links.
        Some((path, it)) if it.nlink() > 1 => fs::remove_file(path),
        Some((path, _)) => set_modified(&path, (1, 1)),
        None => Ok(()),
    }
}

/// Sets the modification time of a file, in seconds and nanoseconds.
pub(super) fn set_modified(path: &Path, (seconds, nanos): (i64, i64)) -> io::Result<()> {
    let time = Timespec { tv_sec: seconds, tv_nsec: nanos };
    let times = Timestamps { last_access: time, last_modification: time };
    Ok(utimensat(CWD, path, &times, AtFlags::SYMLINK_NOFOLLOW)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_that_is_swapped_for_a_link_is_not_followed() {
        let root = tempfile::tempdir().expect("a directory");
        let (volume, outside) = (root.path().join("volume"), root.path().join("outside"));
        for directory in [&volume.join("a"), &volume.join("b"), &outside] {
            fs::create_dir_all(directory).expect("created");
            fs::write(directory.join("file"), "x").expect("written");
        }
        let mut visits = 0;
        let result = each(&volume, (0, &BTreeSet::new()), |path, _| {
            visits += 1;
            let other = volume.join(if path.starts_with("a") { "b" } else { "a" });
            fs::remove_dir_all(&other)?;
            std::os::unix::fs::symlink(&outside, other)
        });
        assert!(result.is_err() && visits == 1);
    }

    #[test]
    fn every_file_on_a_tmpfs_counts_as_changed() {
        let volume = tempfile::tempdir_in("/dev/shm").expect("a directory");
        assert_eq!(begin(volume.path()).expect("begun"), 0);
    }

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
