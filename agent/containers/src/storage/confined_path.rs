//! Resolves paths inside a sandbox. Only symlinks created by the agent may lead out of it.

use std::ffi::OsStr;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::path::{Component, Path, PathBuf};

use agent_sys::impersonate::check_can_create;
use agent_sys::impersonate::{Credentials, as_user};
use agent_sys::root::Root;
use nix::errno::Errno;
use nix::fcntl::{OFlag, openat, readlinkat};
use nix::sys::stat::{Mode, fstat, mkdirat};
use nix::unistd::{Gid, Uid, fchownat, geteuid};

/// The entries that the agent reserves in a default executor's sandbox.
const RESERVED: [&str; 4] = ["containers", "stderr", "stdout", "tasks"];

/// A path in a sandbox or in one of its volumes.
#[derive(Debug)]
pub(crate) struct ConfinedPath {
    /// The open sandbox or volume, which can no longer be replaced through its parent.
    root: Root,
    pub(crate) path: PathBuf,
    is_volume: bool,
}

impl ConfinedPath {
    /// Resolves a path. Call it before anything is fetched or runs: until then, symlinks that the agent owns are its
    /// own and lead to volumes. The content of a volume is older and untrusted.
    pub(crate) fn find(sandbox: &Path, path: &Path) -> io::Result<Self> {
        let root = Root::open_without_symlinks(sandbox)?;
        let mut parent = path.ancestors().skip(1);
        let volume = parent.find_map(|link| Some((link, volume(&root, link)?)));
        let Some((link, directory)) = volume else {
            return Ok(Self { root, path: path.to_owned(), is_volume: false });
        };
        let path = path.strip_prefix(link).unwrap_or(path).to_owned();
        Ok(Self { root: Root::open_without_symlinks(&directory)?, path, is_volume: true })
    }

    pub(crate) fn name(&self) -> io::Result<&OsStr> {
        self.path.file_name().ok_or_else(|| io::ErrorKind::InvalidInput.into())
    }

    /// Opens the parent directory, which `user` must be able to write. Missing directories are created as `user`.
    pub(crate) fn open_parent(&self, user: Option<&Credentials>) -> io::Result<OwnedFd> {
        let parent = self.path.parent().unwrap_or(&self.path);
        check_writable(as_user(user, || self.root.make_directory(parent))?, user)
    }

    /// Like [`Self::open_parent`], in a default executor's sandbox, which the agent owns.
    pub(crate) fn open_parent_in_executor(
        &self,
        user: Option<&Credentials>,
    ) -> io::Result<OwnedFd> {
        if self.is_volume {
            return self.open_parent(user);
        }
        check_not_reserved(&self.path)?;
        let parent = self.path.parent().unwrap_or(&self.path);
        let opened = open_below(&self.root, parent, user, true)?;
        if parent.as_os_str().is_empty() { Ok(opened) } else { check_writable(opened, user) }
    }
}

/// Returns whether a path is strictly below a directory, without accessing files.
pub(crate) fn is_below(path: &Path, directory: impl AsRef<Path>) -> bool {
    path.parent().is_some_and(|parent| parent.starts_with(directory))
}

/// Rejects the paths that the agent reserves in a default executor's sandbox.
fn check_not_reserved(path: &Path) -> io::Result<()> {
    let first = path.components().next().map(Component::as_os_str);
    let is_own = first.is_some_and(|first| RESERVED.iter().any(|own| first == *own));
    let why = "the path is reserved for the agent";
    if is_own { Err(io::Error::new(io::ErrorKind::PermissionDenied, why)) } else { Ok(()) }
}

/// Returns `directory` if `user` may create entries in it.
pub(crate) fn check_writable(
    directory: OwnedFd,
    user: Option<&Credentials>,
) -> io::Result<OwnedFd> {
    as_user(user, || check_can_create(&directory))?;
    Ok(directory)
}

/// Opens a directory below `root`, creating missing ones and following no symlinks. In a default executor's sandbox,
/// the agent creates the first component and gives it to `user`. All others are accessed as `user`.
pub(crate) fn open_below(
    root: impl AsFd,
    path: &Path,
    user: Option<&Credentials>,
    mut is_executor_sandbox: bool,
) -> io::Result<OwnedFd> {
    if is_executor_sandbox {
        check_not_reserved(path)?;
    }
    let mut directory = root.as_fd().try_clone_to_owned()?;
    for part in path.components() {
        let Component::Normal(name) = part else { return Err(io::ErrorKind::InvalidInput.into()) };
        let step = || {
            let created = mkdirat(&directory, name, Mode::from_bits_truncate(0o755));
            if created.is_err_and(|error| error != Errno::EEXIST) {
                created?;
            }
            let flags = OFlag::O_PATH | OFlag::O_DIRECTORY | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
            Ok((created.is_ok(), openat(&directory, name, flags, Mode::empty())?))
        };
        let (is_new, next) = as_user(user.filter(|_| !is_executor_sandbox), step)?;
        if let (true, Some(user)) = (is_new && is_executor_sandbox, user) {
            let (owner, group) = (Uid::from_raw(user.user), Gid::from_raw(user.group));
            let flags = nix::fcntl::AtFlags::AT_SYMLINK_NOFOLLOW;
            fchownat(&directory, name, Some(owner), Some(group), flags)?;
        }
        (is_executor_sandbox, directory) = (false, next);
    }
    Ok(directory)
}

/// Returns the volume directory that an agent-owned symlink points to.
fn volume(sandbox: &Root, link: &Path) -> Option<PathBuf> {
    let link = sandbox.find(link, OFlag::O_PATH | OFlag::O_NOFOLLOW).ok()?;
    let is_own = fstat(&link).ok()?.st_uid == geteuid().as_raw();
    let directory = PathBuf::from(readlinkat(&link, "").ok()?);
    (is_own && directory.is_absolute()).then_some(directory)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn only_the_first_link_is_followed() {
        let work = tempfile::tempdir().expect("a temporary directory");
        let [sandbox, volume, outside] = ["sandbox", "volume", "outside"].map(|name| {
            let directory = work.path().join(name);
            fs::create_dir(&directory).expect("created");
            directory
        });
        symlink(&volume, sandbox.join("data")).expect("a link");
        symlink(&outside, volume.join("out")).expect("a link");
        symlink("../outside", volume.join("up")).expect("a link");
        let make = |path: &str| {
            let inside = ConfinedPath::find(&sandbox, Path::new(path)).expect("a sandbox");
            inside.open_parent(None).map(drop)
        };
        make("own/file").expect("created");
        make("data/new/file").expect("created");
        assert!(sandbox.join("own").is_dir() && volume.join("new").is_dir());
        for path in ["data/out/file", "data/out/new/file", "data/up/file"] {
            make(path).expect_err(path);
        }
        // Another task may own a volume's parent directory.
        let mine = work.path().join("mine");
        symlink(&outside, &mine).expect("a link");
        symlink(&mine, sandbox.join("theirs")).expect("a link");
        ConfinedPath::find(&sandbox, Path::new("theirs/file"))
            .expect_err("a link in place of a volume");
        // A symlink that is created later is not followed.
        let later = ConfinedPath::find(&sandbox, Path::new("later/new/file")).expect("a sandbox");
        symlink(&outside, sandbox.join("later")).expect("a link");
        later.open_parent(None).expect_err("not followed");
        assert_eq!(fs::read_dir(&outside).expect("a directory").count(), 0);
    }
}
