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
use crate::storage::volume_paths::DISK_TIMEOUT;

#[derive(Debug)]
pub(super) struct HiddenDirectories {
    own: AgentDirectories,
    probes: Mutex<Vec<Arc<PathProbe>>>,
}

/// Probes the path to one directory.
#[derive(Debug)]
struct PathProbe {
    directory: PathBuf,
    /// One attempt is shared by all launches, because each would block a thread until the disk responds.
    attempt: Mutex<Option<Attempt>>,
}

#[derive(Debug, Clone)]
struct Attempt {
    due: Instant,
    /// The deepest ancestor that has responded.
    reached: PathBuf,
    done: CancellationToken,
}

impl HiddenDirectories {
    pub(super) fn new(own: AgentDirectories) -> io::Result<Self> {
        let hidden = Self { own, probes: Mutex::default() };
        hidden.refresh().map(|()| hidden)
    }

    fn probes(&self) -> MutexGuard<'_, Vec<Arc<PathProbe>>> {
        self.probes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Refreshes the directories from the mount table.
    fn refresh(&self) -> io::Result<()> {
        let mut probes = self.probes();
        let probe =
            |directory: PathBuf| match probes.iter().find(|probe| probe.directory == directory) {
                Some(existing) => Arc::clone(existing),
                None => Arc::new(PathProbe { directory, attempt: Mutex::default() }),
            };
        *probes = self.own.mount_points()?.into_iter().map(probe).collect();
        Ok(())
    }

    /// Waits until each current path has responded or timed out.
    pub(crate) async fn reach(self: Arc<Self>) {
        if let Err(error) = self.refresh() {
            tracing::warn!(%error, "cannot read the mount table; hiding the previously known mounts");
        }
        let probes = self.probes().clone();
        let uncached = probes.iter().filter(|probe| !is_cached(&probe.directory));
        let wait = |Attempt { due, done, .. }| timeout_at(due, done.cancelled_owned());
        join_all(uncached.map(PathProbe::attempt).map(wait)).await;
    }

    /// Returns the directories to hide from a new container.
    pub(crate) fn directories(&self) -> Vec<PathBuf> {
        let probes = self.probes().clone();
        let overdue = probes.iter().filter_map(|probe| probe.lock().clone());
        let overdue = overdue.filter(|attempt| attempt.due <= Instant::now());
        let mut all: Vec<_> = probes.iter().map(|probe| probe.directory.clone()).collect();
        for disk in overdue.filter_map(|attempt| self.disk_of(&attempt.reached)) {
            tracing::warn!(disk = %disk.display(), "disk is unresponsive; hiding it from the container");
            all.retain(|directory| !directory.starts_with(&disk));
            all.push(disk);
        }
        all
    }

    /// Returns the mount point of a directory's disk, unless it holds the work directory.
    fn disk_of(&self, directory: &Path) -> Option<PathBuf> {
        let mounts = mountinfo::all().ok()?;
        let mount_point = &mountinfo::mount_at(directory, &mounts)?.mount_point;
        (!self.own.work_dir.starts_with(mount_point)).then(|| mount_point.clone())
    }
}

impl PathProbe {
    fn lock(&self) -> MutexGuard<'_, Option<Attempt>> {
        self.attempt.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the attempt in progress, or starts one.
    fn attempt(self: &Arc<Self>) -> Attempt {
        let begin = || {
            let this = Arc::clone(self);
            tokio::task::spawn_blocking(move || this.run());
            let (due, done) = (Instant::now() + DISK_TIMEOUT, CancellationToken::new());
            Attempt { due, reached: PathBuf::from("/"), done }
        };
        self.lock().get_or_insert_with(begin).clone()
    }

    fn run(&self) {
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

/// Returns whether the path resolves from the dentry cache, as it nearly always does (`RESOLVE_CACHED`, openat2(2)).
fn is_cached(directory: &Path) -> bool {
    let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
    openat2(CWD, directory, flags, Mode::empty(), ResolveFlags::CACHED).is_ok()
}
