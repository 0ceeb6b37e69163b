//! Makes the host filesystem read-only for a container while preserving the container's own mounts.

use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

use agent_sys::file::open;
use agent_sys::kernel::make_mount_read_only;
use agent_sys::root::{Root, is_directory};
use nix::mount::{MntFlags, umount2};

use super::mounts::{again, attach};
use super::program::say;

/// What is on no disk, and of no use unless it can be written to.
const KERNELS: [&str; 2] = ["/dev", "/proc"];

/// What is mounted nowhere yet, and where it is to be.
pub(super) type Tree<'a> = (&'a Path, OwnedFd);

/// Closes all but `kept`, which stay as they are, also if they lie where a `private` directory comes.
///
/// The kernel closes whole trees (`mount_setattr(2)`), so these are taken off before and put back after.
pub(crate) fn seal<'a>(
    kept: impl Iterator<Item = &'a PathBuf>,
    private: &[Tree<'_>],
) -> Result<(), String> {
    let mut kept: Vec<&Path> = kept.map(PathBuf::as_path).chain(KERNELS.map(Path::new)).collect();
    kept.sort();
    kept.dedup_by(|inner, outer| inner.starts_with(outer));
    // A directory of the agent's that is not there had not to be hidden.
    let kept = kept.into_iter().filter_map(|path| Some(take(path, open(path).ok()?)));
    let kept = kept.collect::<Result<Vec<_>, _>>()?;
    for (path, _) in kept.iter().filter(|(path, _)| !KERNELS.map(Path::new).contains(path)) {
        // It would keep a volume in use that was taken away. Where nothing is mounted yet nothing has to go.
        let _ = umount2(*path, MntFlags::MNT_DETACH | MntFlags::UMOUNT_NOFOLLOW);
    }
    let root = Root::open(Path::new("/")).map_err(say("cannot open the host filesystem"))?;
    make_mount_read_only(&root, true).map_err(say("cannot make the host filesystem read-only"))?;
    for (path, tree) in private.iter().chain(&kept) {
        let made = make_place(path, tree, private);
        made.map_err(say(&format!("cannot create {}", path.display())))?;
        attach(tree, open(path)?).map_err(say(&format!("cannot mount {}", path.display())))?;
    }
    Ok(())
}

pub(crate) fn take(target: &Path, source: OwnedFd) -> Result<Tree<'_>, String> {
    let tree = again(source, true)
        .map_err(say(&format!("cannot clone the mount at {}", target.display())))?;
    Ok((target, tree))
}

/// Makes what a tree can be mounted on, if that lies in a private directory.
fn make_place(path: &Path, tree: &OwnedFd, private: &[Tree<'_>]) -> io::Result<()> {
    let mut all = private.iter().map(|(top, _)| *top).filter(|top| *top != path);
    let found = all.find_map(|top| Some((top, path.strip_prefix(top).ok()?)));
    let Some((top, rest)) = found else { return Ok(()) };
    let root = Root::open_straight(top)?;
    let make = if is_directory(tree)? { Root::make_directory } else { Root::make_file };
    make(&root, rest).map(drop)
}
