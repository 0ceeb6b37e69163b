//! Bounds concurrent blocking file access per user or disk, so that an unresponsive disk does not delay access to
//! others.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Component, Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use nix::errno::Errno;
use nix::fcntl::{OFlag, ResolveFlag, readlinkat};
use tokio::sync::Semaphore;

use crate::resolve;
use crate::root::Root;

/// Maximum number of concurrent operations per queue.
const CONCURRENCY: usize = 4;
/// Maximum number of components to resolve. Symlinks can expand a path to thousands.
const STEPS_MAX: usize = 128;

/// The key of a queue.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Queue {
    /// For paths that this user has named.
    User(String),
    /// For files that clients read, by their [`disk_on_the_way`].
    Files(PathBuf),
    /// For usage scans of these disks.
    Usage(Vec<PathBuf>),
}

impl Queue {
    pub fn permits(self) -> Arc<Semaphore> {
        static QUEUES: Mutex<BTreeMap<Queue, Arc<Semaphore>>> = Mutex::new(BTreeMap::new());
        let mut all = QUEUES.lock().unwrap_or_else(PoisonError::into_inner);
        // Drops the queues that have no users.
        all.retain(|_, permits| Arc::strong_count(permits) > 1);
        Arc::clone(all.entry(self).or_insert_with(|| Arc::new(Semaphore::new(CONCURRENCY))))
    }
}

/// Waits until a `stat` of a user-supplied path returns, whether or not it exists.
pub async fn reach(user: &str, path: PathBuf) {
    run_queued(Queue::User(user.to_owned()).permits(), move || path.metadata().is_ok()).await;
}

/// Runs blocking `work` under a permit, which is held until it finishes even if the caller is cancelled. Returns `None`
/// if it panics.
pub async fn run_queued<T: Send + 'static>(
    permits: Arc<Semaphore>,
    work: impl FnOnce() -> T + Send + 'static,
) -> Option<T> {
    // The semaphores are never closed. If one were, all its work would run at once.
    let permit = permits.acquire_owned().await.ok();
    let work = move || {
        let _permit = permit;
        work()
    };
    tokio::task::spawn_blocking(work).await.ok()
}

/// Returns the mount point at which an absolute path first enters a disk that is not on the path to `own`, without
/// accessing that disk. Returns `own` if there is none, and an empty path if resolution takes too many steps.
pub fn disk_on_the_way(path: &Path, own: &Path) -> PathBuf {
    let names = |path: &Path| -> Vec<OsString> {
        let first: Vec<_> = path.components().take(STEPS_MAX).collect();
        first.into_iter().rev().map(|name| name.as_os_str().into()).collect()
    };
    let (mut current, mut rest) = (PathBuf::new(), names(path));
    for _ in 0..STEPS_MAX {
        let Some(name) = rest.pop() else { return own.to_owned() };
        let next = current.join(&name);
        if name == Component::ParentDir.as_os_str() {
            current.pop();
        } else if own.starts_with(&next) {
            current = next;
        } else {
            let Ok(parent) = Root::open_without_symlinks(&current) else { return own.to_owned() };
            let (flags, rules) = (OFlag::O_PATH | OFlag::O_NOFOLLOW, ResolveFlag::RESOLVE_NO_XDEV);
            match resolve::open(&parent, Path::new(&name), flags, rules)
                .map(|found| readlinkat(found, ""))
            {
                Ok(Ok(target)) => rest.extend(names(Path::new(&target))),
                Ok(Err(_)) => current = next,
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
        std::fs::create_dir(own.join("a")).expect("created");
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
