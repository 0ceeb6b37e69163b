//! Bounds concurrent blocking file access per user or disk, so that an unresponsive disk does not delay access to
//! others.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Component, Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use nix::errno::Errno;
use nix::fcntl::{OFlag, OpenHow, ResolveFlag, openat2, readlinkat};
use tokio::sync::Semaphore;

use crate::root::Root;

/// What may be waited for at the same time in each queue.
const AT_A_TIME: usize = 4;
/// Names that are looked up to see where a path leads; links can make a way of thousands.
const STEPS_MAX: usize = 128;

/// Those who wait behind one another.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Queue {
    /// For what a user has named.
    User(String),
    /// For files that clients read, by what [`disk_on_the_way`] says of them.
    Files(PathBuf),
    /// For what is measured on these disks.
    Usage(Vec<PathBuf>),
}

impl Queue {
    pub fn turns(self) -> Arc<Semaphore> {
        static TURNS: Mutex<BTreeMap<Queue, Arc<Semaphore>>> = Mutex::new(BTreeMap::new());
        let mut all = TURNS.lock().unwrap_or_else(PoisonError::into_inner);
        // Nobody waits for those that nobody else has.
        all.retain(|_, turns| Arc::strong_count(turns) > 1);
        Arc::clone(all.entry(self).or_insert_with(|| Arc::new(Semaphore::new(AT_A_TIME))))
    }
}

/// Waits until there is something to be said of a path that somebody has named: whether it is there, too.
pub async fn reach(user: &str, path: PathBuf) {
    in_turn(Queue::User(user.to_owned()).turns(), move || path.metadata().is_ok()).await;
}

/// Does what may have to wait for a disk once it is its turn, and keeps that until it is done, whoever still wants to know.
/// Nothing if it broke.
pub async fn in_turn<T: Send + 'static>(
    turns: Arc<Semaphore>,
    work: impl FnOnce() -> T + Send + 'static,
) -> Option<T> {
    // They are never closed; if they were, all would go at once.
    let turn = turns.acquire_owned().await.ok();
    let work = move || {
        let _turn = turn;
        work()
    };
    tokio::task::spawn_blocking(work).await.ok()
}

/// Where an absolute path first enters a disk that is not on the way to `own`, without asking that disk anything. It is `own`
/// if the path enters none, and empty if its way is too long to say.
pub fn disk_on_the_way(path: &Path, own: &Path) -> PathBuf {
    let names = |path: &Path| -> Vec<OsString> {
        let first: Vec<_> = path.components().take(STEPS_MAX).collect();
        first.into_iter().rev().map(|name| name.as_os_str().into()).collect()
    };
    let (mut here, mut rest) = (PathBuf::new(), names(path));
    for _ in 0..STEPS_MAX {
        let Some(name) = rest.pop() else { return own.to_owned() };
        let next = here.join(&name);
        if name == Component::ParentDir.as_os_str() {
            here.pop();
        } else if own.starts_with(&next) {
            here = next;
        } else {
            let Ok(above) = Root::open_straight(&here) else { return own.to_owned() };
            let how = OpenHow::new()
                .flags(OFlag::O_PATH | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC)
                .resolve(ResolveFlag::RESOLVE_NO_XDEV);
            match openat2(&above, name.as_os_str(), how).map(|found| readlinkat(found, "")) {
                Ok(Ok(target)) => rest.extend(names(Path::new(&target))),
                Ok(Err(_)) => here = next,
                Err(Errno::EXDEV) => return next,
                Err(_) => return own.to_owned(),
            }
        }
    }
    PathBuf::new()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn links_are_followed_as_far_as_another_disk() {
        let work = tempfile::tempdir().expect("a temporary directory");
        let own = work.path().canonicalize().expect("a path");
        std::fs::create_dir(own.join("a")).expect("made");
        for (name, target) in [("near", "a/.."), ("far", "/proc/self"), ("round", "round")] {
            symlink(target, own.join(name)).expect("a link");
        }
        let check = |path: &str, expected: &Path| {
            assert_eq!(disk_on_the_way(&own.join(path), &own), expected, "{path}");
        };
        check("near/a", &own);
        check("none/a", &own);
        check("near/far/status", Path::new("/proc"));
        check("a/../far", Path::new("/proc"));
        check("round", Path::new(""));
        check(&"a/../".repeat(100), Path::new(""));
    }
}
