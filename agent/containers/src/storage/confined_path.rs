//! Resolves paths inside a sandbox. Only symlinks created by the agent may lead out of it.

use std::ffi::OsStr;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::path::{Component, Path, PathBuf};

use agent_sys::impersonate::{Credentials, as_user};
use agent_sys::root::Root;
use nix::errno::Errno;
use nix::fcntl::{OFlag, openat, readlinkat};
use nix::sys::stat::{Mode, fstat, mkdirat};
use nix::unistd::{Gid, Uid, fchownat, geteuid};
use rustix::fs::{Access, AtFlags, accessat};

/// What the agent has in the sandbox of a default executor.
const OWN: [&str; 4] = ["containers", "stderr", "stdout", "tasks"];

/// A path in a sandbox or in one of its volumes.
#[derive(Debug)]
pub(crate) struct ConfinedPath {
    /// The sandbox or the volume. Others who write to what lies above can put nothing else in its place any more.
    root: Root,
    pub(crate) path: PathBuf,
    is_volume: bool,
}

impl ConfinedPath {
    /// To be asked before anything is fetched or runs: until then, links that belong to the agent are its own, and lead to
    /// volumes. What lies in those has been there for longer.
    pub(crate) fn find(sandbox: &Path, path: &Path) -> io::Result<Self> {
        let root = Root::open_straight(sandbox)?;
        let mut above = path.ancestors().skip(1);
        let volume = above.find_map(|link| Some((link, volume(&root, link)?)));
        let Some((link, directory)) = volume else {
            return Ok(Self { root, path: path.to_owned(), is_volume: false });
        };
        let path = path.strip_prefix(link).unwrap_or(path).to_owned();
        Ok(Self { root: Root::open_straight(&directory)?, path, is_volume: true })
    }

    pub(crate) fn name(&self) -> io::Result<&OsStr> {
        self.path.file_name().ok_or_else(|| io::ErrorKind::InvalidInput.into())
    }

    /// Opens the directory that it is in, if `user` may make something there. What is missing of it is made with his rights.
    pub(crate) fn open_above(&self, user: Option<&Credentials>) -> io::Result<OwnedFd> {
        let above = self.path.parent().unwrap_or(&self.path);
        check_writable(as_user(user, || self.root.make_directory(above))?, user)
    }

    /// The same in the sandbox of a default executor, which is the agent's own.
    pub(crate) fn open_above_in_agents(&self, user: Option<&Credentials>) -> io::Result<OwnedFd> {
        if self.is_volume {
            return self.open_above(user);
        }
        check_free(&self.path)?;
        let above = self.path.parent().unwrap_or(&self.path);
        let opened = open_below(&self.root, above, user, true)?;
        if above.as_os_str().is_empty() { Ok(opened) } else { check_writable(opened, user) }
    }
}

/// Whether a path is below a directory, and not that itself. No file is looked at.
pub(crate) fn is_below(path: &Path, directory: impl AsRef<Path>) -> bool {
    path.parent().is_some_and(|above| above.starts_with(directory))
}

/// Refuses what the agent itself has in the sandbox of a default executor.
fn check_free(path: &Path) -> io::Result<()> {
    let first = path.components().next().map(Component::as_os_str);
    let is_own = first.is_some_and(|first| OWN.iter().any(|own| first == *own));
    let why = "the path is reserved for the agent";
    if is_own { Err(io::Error::new(io::ErrorKind::PermissionDenied, why)) } else { Ok(()) }
}

/// Gives a directory back in which somebody may make something.
pub(crate) fn check_writable(
    directory: OwnedFd,
    user: Option<&Credentials>,
) -> io::Result<OwnedFd> {
    as_user(user, || {
        Ok(accessat(&directory, ".", Access::WRITE_OK | Access::EXEC_OK, AtFlags::EACCESS)?)
    })?;
    Ok(directory)
}

/// Opens a directory below another, and makes what is missing of it. No link is followed. If the first is the sandbox of a
/// default executor, the agent makes the next one there, and gives it to `user`; all the rest he has to reach and to make
/// himself.
pub(crate) fn open_below(
    root: impl AsFd,
    path: &Path,
    user: Option<&Credentials>,
    mut is_agents: bool,
) -> io::Result<OwnedFd> {
    if is_agents {
        check_free(path)?;
    }
    let mut directory = root.as_fd().try_clone_to_owned()?;
    for part in path.components() {
        let Component::Normal(name) = part else { return Err(io::ErrorKind::InvalidInput.into()) };
        let step = || {
            let made = mkdirat(&directory, name, Mode::from_bits_truncate(0o755));
            if made.is_err_and(|error| error != Errno::EEXIST) {
                made?;
            }
            let flags = OFlag::O_PATH | OFlag::O_DIRECTORY | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
            Ok((made.is_ok(), openat(&directory, name, flags, Mode::empty())?))
        };
        let (is_new, next) = as_user(user.filter(|_| !is_agents), step)?;
        if let (true, Some(user)) = (is_new && is_agents, user) {
            let (owner, group) = (Uid::from_raw(user.user), Gid::from_raw(user.group));
            let flags = nix::fcntl::AtFlags::AT_SYMLINK_NOFOLLOW;
            fchownat(&directory, name, Some(owner), Some(group), flags)?;
        }
        (is_agents, directory) = (false, next);
    }
    Ok(directory)
}

/// The volume that a link of the agent's leads to.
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
            fs::create_dir(&directory).expect("made");
            directory
        });
        symlink(&volume, sandbox.join("data")).expect("a link");
        symlink(&outside, volume.join("out")).expect("a link");
        symlink("../outside", volume.join("up")).expect("a link");
        let make = |path: &str| {
            let inside = ConfinedPath::find(&sandbox, Path::new(path)).expect("a sandbox");
            inside.open_above(None).map(drop)
        };
        make("own/file").expect("made");
        make("data/new/file").expect("made");
        assert!(sandbox.join("own").is_dir() && volume.join("new").is_dir());
        for path in ["data/out/file", "data/out/new/file", "data/up/file"] {
            make(path).expect_err(path);
        }
        // Another task may own what a volume lies in.
        let mine = work.path().join("mine");
        symlink(&outside, &mine).expect("a link");
        symlink(&mine, sandbox.join("theirs")).expect("a link");
        ConfinedPath::find(&sandbox, Path::new("theirs/file"))
            .expect_err("a link in place of a volume");
        // A link that comes later leads nowhere.
        let later = ConfinedPath::find(&sandbox, Path::new("later/new/file")).expect("a sandbox");
        symlink(&outside, sandbox.join("later")).expect("a link");
        later.open_above(None).expect_err("not followed");
        assert_eq!(fs::read_dir(&outside).expect("a directory").count(), 0);
    }
}
