//! Signals the next change in a directory tree, so that its scan need not wait for an interval.
//!
//! It is only a hint: it misses writes through mappings, and does nothing once the kernel's limits are reached. All
//! watches share one inotify instance, because a user has few, and containers need them too.

use std::collections::{BTreeMap, VecDeque};
use std::fs;
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};

use rustix::fs::inotify::{self, CreateFlags, WatchFlags};
use rustix::io::Errno;
use tokio::sync::Notify;

/// Only this many of a tree's directories are watched, those near its root.
const DIRECTORIES_MAX: usize = 64;

static INSTANCE: LazyLock<Option<OwnedFd>> = LazyLock::new(|| {
    let instance = inotify::init(CreateFlags::CLOEXEC).ok()?;
    let events = instance.try_clone().ok()?;
    std::thread::Builder::new().name("inotify".into()).spawn(move || dispatch(&events)).ok()?;
    Some(instance)
});

/// Returns the signals of each watch descriptor.
fn signals() -> MutexGuard<'static, BTreeMap<i32, Vec<Arc<Notify>>>> {
    static SIGNALS: Mutex<BTreeMap<i32, Vec<Arc<Notify>>>> = Mutex::new(BTreeMap::new());
    SIGNALS.lock().unwrap_or_else(PoisonError::into_inner)
}

fn dispatch(instance: &OwnedFd) {
    let mut buffer = [MaybeUninit::uninit(); 4096];
    let mut events = inotify::Reader::new(instance, &mut buffer);
    loop {
        match events.next() {
            Ok(event) => {
                signals().remove(&event.wd()).iter().flatten().for_each(|it| it.notify_one());
            }
            Err(Errno::INTR) => {}
            Err(_) => return,
        }
    }
}

/// A watch for one change.
#[derive(Debug, Default)]
pub struct DirectoryWatch(Arc<Notify>);

impl DirectoryWatch {
    /// Starts watching. It blocks while it lists the directories.
    pub fn new(root: &Path) -> Self {
        let (watch, mut pending) = (Self::default(), VecDeque::from([root.to_owned()]));
        for _ in 0..DIRECTORIES_MAX {
            let Some(directory) = pending.pop_front() else { break };
            if watch.add(&directory).is_err() {
                continue;
            }
            let entries = fs::read_dir(directory).into_iter().flatten().flatten();
            let inner = entries.filter(|it| it.file_type().is_ok_and(|it| it.is_dir()));
            pending.extend(inner.map(|it| it.path()).take(DIRECTORIES_MAX - pending.len()));
        }
        watch
    }

    /// Also watches the files directly in a directory.
    pub fn add(&self, directory: &Path) -> io::Result<()> {
        let changes =
            WatchFlags::CREATE | WatchFlags::DELETE | WatchFlags::MODIFY | WatchFlags::MOVE;
        let flags = changes | WatchFlags::ONESHOT | WatchFlags::ONLYDIR | WatchFlags::DONT_FOLLOW;
        let (instance, mut all) = (INSTANCE.as_ref().ok_or(io::ErrorKind::Unsupported)?, signals());
        let descriptor = inotify::add_watch(instance, directory, flags)?;
        all.entry(descriptor).or_default().push(Arc::clone(&self.0));
        Ok(())
    }

    /// Waits for a change since the start of the watch.
    pub async fn changed(&self) {
        self.0.notified().await;
    }
}

impl Drop for DirectoryWatch {
    fn drop(&mut self) {
        signals().retain(|descriptor, waiting| {
            waiting.retain(|signal| !Arc::ptr_eq(signal, &self.0));
            if waiting.is_empty()
                && let Some(instance) = &*INSTANCE
            {
                // A change may have removed it already.
                let _ = inotify::remove_watch(instance, *descriptor);
            }
            !waiting.is_empty()
        });
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::timeout;

    use super::*;

    #[tokio::test]
    async fn only_a_change_of_its_own_tree_signals_a_watch() {
        let [own, other] = [(); 2].map(|()| tempfile::tempdir().expect("a temporary directory"));
        fs::create_dir_all(own.path().join("a/b")).expect("created");
        let [earlier, watch, second, idle] =
            [&own, &own, &own, &other].map(|it| DirectoryWatch::new(it.path()));
        drop(earlier);
        fs::write(own.path().join("a/b/file"), "data").expect("written");
        timeout(Duration::from_secs(60), watch.changed()).await.expect("a signal");
        timeout(Duration::from_secs(60), second.changed()).await.expect("a signal");
        timeout(Duration::ZERO, idle.changed()).await.expect_err("no signal");
    }
}
