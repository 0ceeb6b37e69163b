//! Opens paths with the restrictions of openat2(2), which is emulated before Linux 5.6.

use std::ffi::{OsStr, OsString};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use nix::errno::Errno;
use nix::fcntl::{OFlag, OpenHow, ResolveFlag, openat, openat2, readlinkat};
use nix::sys::stat::{Mode, fstat};
use nix::sys::statfs::{PROC_SUPER_MAGIC, fstatfs};

use crate::mount_id::mount_of;

/// The kernel's limit on the symlinks in one path.
const SYMLINKS_MAX: u32 = 40;
const NO_FOLLOW: OFlag = OFlag::O_NOFOLLOW.union(OFlag::O_CLOEXEC);

/// Opens an existing file relative to `directory`, close-on-exec. Magic links in `/proc` must be excluded by `rules`.
pub fn open(
    directory: impl AsFd,
    path: &Path,
    flags: OFlag,
    rules: ResolveFlag,
) -> nix::Result<OwnedFd> {
    match openat2(&directory, path, OpenHow::new().flags(flags | OFlag::O_CLOEXEC).resolve(rules)) {
        Err(Errno::ENOSYS) => emulate(directory.as_fd(), path, flags, rules),
        opened => opened,
    }
}

/// Resolves one component at a time, and never lets the kernel follow a symlink.
fn emulate(
    start: BorrowedFd<'_>,
    path: &Path,
    flags: OFlag,
    rules: ResolveFlag,
) -> nix::Result<OwnedFd> {
    let mut walk = Walk { start, rules, entered: Vec::new(), remaining: Vec::new() };
    walk.prepend(path.as_os_str())?;
    let mut symlinks = 0;
    while let Some(name) = walk.remaining.pop() {
        if name == ".." && walk.is_confined() {
            // Returning to an open ancestor cannot escape, even if a directory was moved meanwhile.
            if walk.entered.pop().is_none() && rules.contains(ResolveFlag::RESOLVE_BENEATH) {
                return Err(Errno::EXDEV);
            }
            continue;
        }
        let is_last = walk.remaining.is_empty();
        let entry = walk.open_entry(&name, !is_last || flags.contains(OFlag::O_DIRECTORY))?;
        let is_followed = !is_last || !flags.contains(OFlag::O_NOFOLLOW);
        if is_followed && fstat(&entry)?.st_mode & libc::S_IFMT == libc::S_IFLNK {
            symlinks += 1;
            let target = readlinkat(&entry, "")?;
            let is_forbidden = rules.contains(ResolveFlag::RESOLVE_NO_SYMLINKS);
            if is_forbidden || symlinks > SYMLINKS_MAX || is_magic(&entry, &target)? {
                return Err(Errno::ELOOP);
            }
            walk.prepend(&target)?;
        } else if !is_last {
            if fstat(&entry)?.st_mode & libc::S_IFMT != libc::S_IFDIR {
                return Err(Errno::ENOTDIR);
            }
            walk.enter(entry, &name);
        } else if flags.contains(OFlag::O_PATH) {
            // The entry itself is returned, because the name may have been replaced by a symlink since.
            let is_directory = fstat(&entry)?.st_mode & libc::S_IFMT == libc::S_IFDIR;
            let is_valid = is_directory || !flags.contains(OFlag::O_DIRECTORY);
            return if is_valid { Ok(entry) } else { Err(Errno::ENOTDIR) };
        } else {
            return openat(walk.current(), name.as_os_str(), flags | NO_FOLLOW, Mode::empty());
        }
    }
    openat(walk.current(), ".", flags | NO_FOLLOW, Mode::empty())
}

/// The state of one emulated resolution.
struct Walk<'a> {
    start: BorrowedFd<'a>,
    rules: ResolveFlag,
    /// The directories from `start` to the current one.
    entered: Vec<OwnedFd>,
    /// The components to resolve, last first.
    remaining: Vec<OsString>,
}

impl Walk<'_> {
    fn is_confined(&self) -> bool {
        self.rules.intersects(ResolveFlag::RESOLVE_BENEATH | ResolveFlag::RESOLVE_IN_ROOT)
    }

    fn current(&self) -> BorrowedFd<'_> {
        self.entered.last().map_or(self.start, AsFd::as_fd)
    }

    fn enter(&mut self, directory: OwnedFd, name: &OsStr) {
        if !self.is_confined() {
            self.entered = vec![directory];
        } else if name != "." {
            self.entered.push(directory);
        }
    }

    /// Inserts the components of a path or symlink target before the remaining ones.
    fn prepend(&mut self, path: &OsStr) -> nix::Result<()> {
        let path = path.as_bytes();
        match path.first() {
            None => return Err(Errno::ENOENT),
            Some(b'/') if self.rules.contains(ResolveFlag::RESOLVE_BENEATH) => {
                return Err(Errno::EXDEV);
            }
            Some(b'/') if self.is_confined() => self.entered.clear(),
            Some(b'/') => {
                self.entered =
                    vec![openat(self.start, "/", OFlag::O_PATH | NO_FOLLOW, Mode::empty())?];
            }
            Some(_) => {}
        }
        // A trailing slash requires a directory.
        self.remaining.extend(path.ends_with(b"/").then(|| OsString::from(".")));
        let names = path.rsplit(|byte| *byte == b'/').filter(|name| !name.is_empty());
        self.remaining.extend(names.map(|name| OsStr::from_bytes(name).to_owned()));
        Ok(())
    }

    /// Opens an entry of the current directory. Only with `O_DIRECTORY` does the kernel trigger an automount.
    fn open_entry(&self, name: &OsStr, may_be_directory: bool) -> nix::Result<OwnedFd> {
        let open =
            |flags| openat(self.current(), name, OFlag::O_PATH | NO_FOLLOW | flags, Mode::empty());
        let entry = match open(if may_be_directory { OFlag::O_DIRECTORY } else { OFlag::empty() }) {
            Err(Errno::ENOTDIR) => open(OFlag::empty())?,
            opened => opened?,
        };
        if self.rules.contains(ResolveFlag::RESOLVE_NO_XDEV) {
            let mount = |file| mount_of(file).map_err(|_| Errno::EXDEV);
            if mount(entry.as_fd())? != mount(self.current())? {
                return Err(Errno::EXDEV);
            }
        }
        Ok(entry)
    }
}

/// Returns whether a symlink refers to an open object. The ordinary symlinks of procfs have relative targets.
fn is_magic(link: &OwnedFd, target: &OsStr) -> nix::Result<bool> {
    let is_suspect = target.as_bytes().starts_with(b"/") || target.as_bytes().contains(&b':');
    Ok(is_suspect && fstatfs(link)?.filesystem_type() == PROC_SUPER_MAGIC)
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File};
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn the_emulation_agrees_with_the_kernel() {
        let work = tempfile::tempdir().expect("a temporary directory");
        fs::create_dir_all(work.path().join("d/e")).expect("created");
        fs::write(work.path().join("d/f"), "").expect("written");
        let links = [
            ("down", "d/e"),
            ("file", "d/f"),
            ("rooted", "/d"),
            ("out", "../.."),
            ("loop", "loop"),
            ("dangling", "missing"),
            ("d/e/up", "../f"),
        ];
        for (name, target) in links {
            symlink(target, work.path().join(name)).expect("a symlink");
        }
        let start = File::open(work.path()).expect("opened");
        let names = [
            ".", "..", "", "d", "e", "f", "up", "down", "file", "rooted", "out", "loop", "dangling",
        ];
        let mut paths = vec!["/proc/self/cwd".to_owned(), "/proc/self/status".to_owned()];
        for first in names {
            paths.push(first.to_owned());
            for second in names {
                paths.extend(["", "/f", "/.."].map(|rest| format!("{first}/{second}{rest}")));
            }
        }
        let all_rules = [
            ResolveFlag::RESOLVE_IN_ROOT,
            ResolveFlag::RESOLVE_BENEATH,
            ResolveFlag::RESOLVE_NO_SYMLINKS,
            ResolveFlag::RESOLVE_NO_SYMLINKS | ResolveFlag::RESOLVE_BENEATH,
            ResolveFlag::RESOLVE_NO_MAGICLINKS,
        ];
        let all_flags = [
            OFlag::O_PATH,
            OFlag::O_PATH | OFlag::O_DIRECTORY,
            OFlag::O_PATH | OFlag::O_NOFOLLOW,
            OFlag::O_RDONLY,
        ];
        let identity =
            |opened: nix::Result<OwnedFd>| opened.and_then(fstat).map(|it| (it.st_dev, it.st_ino));
        for (rules, flags) in
            all_rules.into_iter().flat_map(|it| all_flags.map(|flags| (it, flags)))
        {
            for path in paths.iter().map(Path::new) {
                let mut attempts =
                    std::iter::repeat_with(|| identity(open(&start, path, flags, rules)));
                let expected = attempts.find(|it| *it != Err(Errno::EAGAIN));
                let found = identity(emulate(start.as_fd(), path, flags, rules));
                assert_eq!(Some(found), expected, "{path:?} {flags:?} {rules:?}");
            }
        }
        let crossing = emulate(
            start.as_fd(),
            Path::new("/proc/self"),
            OFlag::O_PATH,
            ResolveFlag::RESOLVE_NO_XDEV,
        );
        assert_eq!(crossing.err(), Some(Errno::EXDEV));
    }
}
