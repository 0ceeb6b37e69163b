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
    let identity = |it: &Metadata| (it.dev(), it.ino());
    let mut pending = vec![(PathBuf::new(), identity(&root.metadata()?), false)];
    while let Some((directory, expected, is_renamed)) = pending.pop() {
        let opened =
            rustix::fs::open(root.join(&directory), OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?;
        let place = proc_fd_path(&opened);
        if identity(&place.metadata()?) != expected {
            return Err(io::Error::other("a directory was replaced during the copy"));
        }
        for entry in fs::read_dir(place)? {
            let entry = entry?;
            let (it, path) = (entry.metadata()?, directory.join(entry.file_name()));
            let is_changed = it.ctime() >= since;
            if it.is_dir() {
                let has_moved =
                    is_changed && (it.ctime(), it.ctime_nsec()) != (it.mtime(), it.mtime_nsec());
                pending.push((path, identity(&it), is_renamed || has_moved));
            } else if it.is_file() && (is_changed || is_renamed || mapped.contains(&it.ino())) {
                visit(&path, &it)?;
            }
        }
    }
    Ok(())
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
