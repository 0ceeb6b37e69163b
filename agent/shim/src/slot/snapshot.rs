//! Detects whether an index has changed files that the next one would reuse.
//!
//! Every change updates a ctime, but only to the current tick of the kernel's clock, and an index can be shorter than a
//! tick. While a file's ctime is recent, everything else that describes the file is therefore compared too.

use std::fs;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use agent_sys::file::proc_fd_path;
use nix::fcntl::AtFlags;
use nix::sys::stat::fstatat;

/// Two ticks of the slowest clock.
const FINE_RESOLUTION: Duration = Duration::from_millis(20);
/// Some filesystems store whole seconds.
const COARSE_RESOLUTION: Duration = Duration::from_secs(2);
/// A tree with more files is not worth checking after each index.
const ENTRIES_MAX: usize = 256;

/// The attributes of a file, apart from those that reading changes.
#[derive(Debug, PartialEq, Eq)]
struct Attributes {
    inode: (u64, u64),
    mode: u32,
    owner: (u32, u32),
    size: i64,
    modified: (i64, i64),
    changed: (i64, i64),
}

impl Attributes {
    fn read(directory: BorrowedFd<'_>, path: &Path) -> io::Result<Self> {
        let found =
            fstatat(directory, path, AtFlags::AT_SYMLINK_NOFOLLOW | AtFlags::AT_EMPTY_PATH)?;
        Ok(Self {
            inode: (found.st_dev, found.st_ino),
            mode: found.st_mode,
            owner: (found.st_uid, found.st_gid),
            size: found.st_size,
            modified: (found.st_mtime, found.st_mtime_nsec),
            changed: (found.st_ctime, found.st_ctime_nsec),
        })
    }

    fn is(&self, kind: u32) -> bool {
        self.mode & libc::S_IFMT == kind
    }

    /// Returns whether a change from now on could leave the ctime as it is.
    fn is_recent(&self) -> bool {
        let (seconds, nanoseconds) = self.changed;
        let resolution = if nanoseconds == 0 { COARSE_RESOLUTION } else { FINE_RESOLUTION };
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        now.saturating_sub(Duration::new(seconds as u64, nanoseconds as u32)) < resolution
    }

    /// Returns the total length of the names of its extended attributes, and the number of its entries.
    fn contents(&self, directory: BorrowedFd<'_>, path: &Path) -> io::Result<(usize, usize)> {
        if self.is(libc::S_IFLNK) {
            return Ok((0, 0));
        }
        let path = locate(directory, path);
        let entries = if self.is(libc::S_IFDIR) { fs::read_dir(&path)?.count() } else { 0 };
        // The filesystem may not support extended attributes.
        Ok((rustix::fs::listxattr_query(&path).unwrap_or(0), entries))
    }
}

fn locate(directory: BorrowedFd<'_>, path: &Path) -> PathBuf {
    let directory = proc_fd_path(&directory);
    if path.as_os_str().is_empty() { directory } else { directory.join(path) }
}

/// One file between two indexes. Its path is relative to a descriptor, which the empty path stands for.
pub(super) struct Stamp {
    path: PathBuf,
    attributes: Attributes,
    /// Present while the ctime is recent.
    contents: Option<(usize, usize)>,
}

impl Stamp {
    pub(super) fn take(directory: BorrowedFd<'_>, path: &Path) -> io::Result<Self> {
        let attributes = Attributes::read(directory, path)?;
        let contents =
            if attributes.is_recent() { Some(attributes.contents(directory, path)?) } else { None };
        Ok(Self { path: path.to_owned(), attributes, contents })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Compares the file with its stamp. Call it between two indexes.
    pub(super) fn is_unchanged(&mut self, directory: BorrowedFd<'_>) -> bool {
        if !Attributes::read(directory, &self.path).is_ok_and(|now| now == self.attributes) {
            return false;
        }
        if self.contents.is_some()
            && self.attributes.contents(directory, &self.path).ok() != self.contents
        {
            return false;
        }
        if !self.attributes.is_recent() {
            self.contents = None;
        }
        true
    }
}

/// A small directory tree between two indexes.
pub(super) struct Snapshot {
    pub(super) root: OwnedFd,
    /// Parents first.
    stamps: Vec<Stamp>,
}

impl Snapshot {
    /// Stamps the directory and everything below it, except the `skipped` paths.
    pub(super) fn take(root: OwnedFd, skipped: &[&str]) -> io::Result<Self> {
        let (mut stamps, mut pending) = (Vec::new(), vec![PathBuf::new()]);
        while let Some(path) = pending.pop() {
            let stamp = Stamp::take(root.as_fd(), &path)?;
            if stamp.attributes.is(libc::S_IFDIR) {
                for entry in fs::read_dir(locate(root.as_fd(), &path))?.take(ENTRIES_MAX) {
                    let inner = path.join(entry?.file_name());
                    if !inner.to_str().is_some_and(|name| skipped.contains(&name)) {
                        pending.push(inner);
                    }
                }
            }
            stamps.push(stamp);
            if stamps.len() + pending.len() + skipped.len() > ENTRIES_MAX {
                return Err(io::Error::other("the directory has too many files"));
            }
        }
        Ok(Self { root, stamps })
    }

    pub(super) fn is_unchanged(&mut self) -> bool {
        self.stamps.iter_mut().all(|stamp| stamp.is_unchanged(self.root.as_fd()))
    }
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::os::unix::fs::{PermissionsExt, symlink};

    use super::*;

    fn check(change: fn(&Path) -> io::Result<()>, is_unchanged: bool) {
        let temporary = tempfile::tempdir().expect("a temporary directory");
        let top = temporary.path();
        fs::create_dir(top.join("inner")).expect("created");
        fs::write(top.join("inner/file"), "").expect("written");
        fs::write(top.join("skipped"), "").expect("written");
        symlink("inner", top.join("link")).expect("linked");
        let root = File::open(top).expect("opened");
        let mut snapshot = Snapshot::take(root.into(), &["skipped"]).expect("taken");
        change(top).expect("changed");
        assert_eq!(snapshot.is_unchanged(), is_unchanged);
    }

    #[test]
    fn immediate_changes_at_any_depth_are_detected() {
        check(|top| fs::read(top.join("link/file")).map(drop), true);
        check(|top| fs::write(top.join("skipped"), "output"), true);
        check(|top| fs::write(top.join("inner/file"), "text"), false);
        check(|top| fs::write(top.join("inner/new"), ""), false);
        check(|top| fs::remove_file(top.join("link")), false);
        check(|top| fs::set_permissions(top, fs::Permissions::from_mode(0o711)), false);
    }
}
