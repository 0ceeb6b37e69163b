//! Determines which agent directories to hide from containers. If a disk on the path to one is unresponsive, the whole
//! disk is hidden instead.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use agent_sys::mountinfo;
use agent_sys::root::Root;
use futures::future::join_all;
use rustix::fs::{CWD, Mode, OFlags, ResolveFlags, openat2};
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

use crate::storage::agent_directories::AgentDirectories;
use crate::storage::volume_paths::ANSWER_LIMIT;

#[derive(Debug)]
pub(super) struct HiddenDirectories {
    own: AgentDirectories,
    ways: Mutex<Vec<Arc<Way>>>,
}

/// The way to one directory.
#[derive(Debug)]
struct Way {
    directory: PathBuf,
    /// Whoever tries it does so for all: each would take a thread until the disk answers.
    attempt: Mutex<Option<Attempt>>,
}

#[derive(Debug, Clone)]
struct Attempt {
    due: Instant,
    /// How far it has come.
    reached: PathBuf,
    done: CancellationToken,
}

impl HiddenDirectories {
    pub(super) fn new(own: AgentDirectories) -> io::Result<Self> {
        let hidden = Self { own, ways: Mutex::default() };
        hidden.look().map(|()| hidden)
    }

    fn ways(&self) -> MutexGuard<'_, Vec<Arc<Way>>> {
        self.ways.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes note of what was mounted and unmounted since the last time.
    fn look(&self) -> io::Result<()> {
        let mut ways = self.ways();
        let way = |directory: PathBuf| match ways.iter().find(|way| way.directory == directory) {
            Some(known) => Arc::clone(known),
            None => Arc::new(Way { directory, attempt: Mutex::default() }),
        };
        *ways = self.own.places()?.into_iter().map(way).collect();
        Ok(())
    }

    /// Waits until each way that there is now has answered, or is overdue.
    pub(crate) async fn reach(self: Arc<Self>) {
        if let Err(error) = self.look() {
            tracing::warn!(%error, "cannot read the mount table; hiding the previously known mounts");
        }
        let ways = self.ways().clone();
        let unknown = ways.iter().filter(|way| !is_remembered(&way.directory));
        let wait = |Attempt { due, done, .. }| timeout_at(due, done.cancelled_owned());
        join_all(unknown.map(Way::attempt).map(wait)).await;
    }

    /// What a container that is made now has to hide.
    pub(crate) fn directories(&self) -> Vec<PathBuf> {
        let ways = self.ways().clone();
        let overdue = ways.iter().filter_map(|way| way.lock().clone());
        let overdue = overdue.filter(|attempt| attempt.due <= Instant::now());
        let mut all: Vec<_> = ways.iter().map(|way| way.directory.clone()).collect();
        for disk in overdue.filter_map(|attempt| self.disk_of(&attempt.reached)) {
            tracing::warn!(disk = %disk.display(), "disk is unresponsive; hiding it from the container");
            all.retain(|directory| !directory.starts_with(&disk));
            all.push(disk);
        }
        all
    }

    /// Where the disk of a directory is mounted, unless no container can do without it.
    fn disk_of(&self, directory: &Path) -> Option<PathBuf> {
        let mounts = mountinfo::all().ok()?;
        let place = &mountinfo::mount_at(directory, &mounts)?.place;
        (!self.own.work_dir.starts_with(place)).then(|| place.clone())
    }
}

impl Way {
    fn lock(&self) -> MutexGuard<'_, Option<Attempt>> {
        self.attempt.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The attempt that is under way, or a new one.
    fn attempt(self: &Arc<Self>) -> Attempt {
        let begin = || {
            let this = Arc::clone(self);
            tokio::task::spawn_blocking(move || this.go());
            let (due, done) = (Instant::now() + ANSWER_LIMIT, CancellationToken::new());
            Attempt { due, reached: PathBuf::from("/"), done }
        };
        self.lock().get_or_insert_with(begin).clone()
    }

    fn go(&self) {
        let steps: Vec<_> = self.directory.ancestors().collect();
        for reached in steps.into_iter().rev().take_while(|step| Root::open(step).is_ok()) {
            if let Some(attempt) = &mut *self.lock() {
                reached.clone_into(&mut attempt.reached);
            }
        }
        if let Some(attempt) = self.lock().take() {
            attempt.done.cancel();
        }
    }
}

/// Whether the kernel finds a directory without asking any disk, as it nearly always does (`RESOLVE_CACHED`, openat2(2)).
fn is_remembered(directory: &Path) -> bool {
    let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
    openat2(CWD, directory, flags, Mode::empty(), ResolveFlags::CACHED).is_ok()
}
