//! Lists the sandboxes for garbage collection and eviction. A listing reads only the directories that may have changed.
//!
//! A new or removed executor changes the modification time of its framework's directory. An existing executor gains sandboxes only
//! while it is in the agent's state, and loses them through [`Sandbox::delete`].
//! A run's archive grows only while one of its tasks is there.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::io::ErrorKind::{NotADirectory, NotFound};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, SystemTime};

use agent_model::keys::ExecutorKey;
use agent_model::sandbox_layout::{self, ARCHIVE, LATEST, STANDALONE};
use agent_shim::output_archive;

use super::event_loop::SharedData;

/// A directory that was modified more recently can change again without a new timestamp.
const TIMESTAMP_RESOLUTION: Duration = Duration::from_secs(2);

/// A sandbox, with what is known about it from its container's termination on.
#[derive(Debug, Default)]
pub(super) struct Sandbox {
    pub(super) path: PathBuf,
    /// Its bytes, and whether it has no results although it may be a job's.
    pub(super) size: OnceLock<(u64, bool)>,
    /// What it counts for on a disk whose inodes are scarce.
    pub(super) size_with_inodes: OnceLock<u64>,
    changed_at: Mutex<Option<SystemTime>>,
    phase: Mutex<Phase>,
}

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum Phase {
    #[default]
    Present,
    Deleting,
    /// The next listing reads whatever is left as a new sandbox.
    Deleted,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Sandbox {
    pub(super) fn new(path: PathBuf) -> Arc<Self> {
        Arc::new(Self { path, ..Self::default() })
    }

    pub(super) fn is_present(&self) -> bool {
        self.phase() == Phase::Present
    }

    fn phase(&self) -> Phase {
        *lock(&self.phase)
    }

    /// Returns the time of its last change, as far as that was read.
    pub(super) fn changed_at(&self) -> MutexGuard<'_, Option<SystemTime>> {
        lock(&self.changed_at)
    }

    /// Runs a function that deletes or replaces it, unless another thread does or did.
    pub(super) fn delete<T>(&self, delete: impl FnOnce(&Path) -> T) -> Option<T> {
        {
            let mut phase = lock(&self.phase);
            if *phase != Phase::Present {
                return None;
            }
            *phase = Phase::Deleting;
        }
        let result = delete(&self.path);
        *lock(&self.phase) = Phase::Deleted;
        Some(result)
    }

    /// Checks on the disk that it is present. An operator may have deleted it.
    pub(super) fn verify(&self) -> bool {
        if self.path.symlink_metadata().is_err_and(|error| error.kind() == NotFound) {
            self.delete(|_| ());
        }
        self.is_present()
    }
}

/// The result of a listing.
#[derive(Debug, Default)]
pub(super) struct Listing {
    pub(super) sandboxes: Vec<Arc<Sandbox>>,
    /// The `runs` directories of the executors that have no sandbox.
    pub(super) vacant: Vec<PathBuf>,
}

/// The sandboxes of executors and standalone containers in a work directory. Clones share them.
#[derive(Debug, Clone)]
pub(crate) struct Sandboxes {
    work_dir: PathBuf,
    data: SharedData,
    index: Arc<Mutex<Index>>,
}

#[derive(Debug, Default)]
struct Index {
    /// By their `executors` directories.
    frameworks: BTreeMap<PathBuf, Framework>,
    standalone: Vec<Arc<Sandbox>>,
    /// The container of the executor that had completed last at the previous listing.
    completed: Option<String>,
    listing: Arc<Listing>,
}

#[derive(Debug, Default)]
struct Framework {
    /// The modification time at which the executors were listed, if any later change alters it.
    modified: Option<SystemTime>,
    /// The sandboxes of each executor, by its `runs` directory.
    executors: BTreeMap<PathBuf, Vec<Arc<Sandbox>>>,
}

impl Sandboxes {
    pub(crate) fn new(work_dir: &Path, data: SharedData) -> Self {
        Self { work_dir: work_dir.to_owned(), data, index: Arc::default() }
    }

    /// Lists the sandboxes. The result is the same allocation for as long as none is added or removed. Blocks.
    pub(super) fn list(&self) -> io::Result<Arc<Listing>> {
        let mut index = lock(&self.index);
        // After an error, the next listing starts from nothing.
        let mut earlier = std::mem::take(&mut *index);
        let (active, completed) = self.active_since(earlier.completed.as_deref());
        let (mut frameworks, mut standalone) = (BTreeMap::new(), earlier.standalone);
        let mut has_changed = relist(&self.work_dir.join(STANDALONE), &mut standalone)?;
        for directory in descend(&self.work_dir, &["slaves", "*", "frameworks", "*", "executors"])?
        {
            let mut framework = earlier.frameworks.remove(&directory).unwrap_or_default();
            has_changed |= framework.update(&directory, active.as_ref())?;
            frameworks.insert(directory, framework);
        }
        let mut listing = earlier.listing;
        if has_changed || !earlier.frameworks.is_empty() {
            let mut all = Listing { sandboxes: standalone.clone(), vacant: Vec::new() };
            for (runs, sandboxes) in frameworks.values().flat_map(|it| &it.executors) {
                all.sandboxes.extend(sandboxes.iter().cloned());
                all.vacant.extend(sandboxes.is_empty().then(|| runs.clone()));
            }
            listing = Arc::new(all);
        }
        *index = Index { frameworks, standalone, completed, listing: Arc::clone(&listing) };
        Ok(listing)
    }

    /// Returns the `runs` directories of the executors that were in the state since a container completed, and of their archives,
    /// unless the history no longer has that container. Also returns the container that has completed last.
    fn active_since(&self, completed: Option<&str>) -> (Option<BTreeSet<PathBuf>>, Option<String>) {
        let data = self.data.read();
        let (state, history) = (&data.state, &data.history.executors);
        let position =
            history.iter().rposition(|it| Some(it.executor.container_id.as_str()) == completed);
        let first = position.map(|it| it + 1).or(history.is_empty().then_some(0));
        let runs = |key: &ExecutorKey| {
            let (work_dir, agent) = (&self.work_dir, state.agent_id());
            let executors = sandbox_layout::executors(work_dir, agent, &key.framework_id);
            let archive = output_archive::locate(&executors, &key.executor_id);
            let of_archive = archive.and_then(|(path, _)| path.parent().map(Path::to_path_buf));
            of_archive.into_iter().chain([sandbox_layout::runs(work_dir, agent, key)])
        };
        let active = first.map(|first| {
            let keys = history.range(first..).map(|it| &it.key).chain(state.executors.keys());
            keys.flat_map(runs).collect()
        });
        (active, history.back().map(|it| it.executor.container_id.clone()))
    }
}

impl Framework {
    /// Reads what may have changed, or without `active` everything. Returns whether anything has.
    fn update(&mut self, directory: &Path, active: Option<&BTreeSet<PathBuf>>) -> io::Result<bool> {
        let modified = fs::metadata(directory).and_then(|it| it.modified()).ok();
        let mut has_changed = false;
        if modified.is_none() || modified != self.modified {
            self.modified = modified.filter(|time| {
                time.elapsed().unwrap_or_else(|early| early.duration()) > TIMESTAMP_RESOLUTION
            });
            let mut earlier = std::mem::take(&mut self.executors);
            for runs in descend(directory, &["*", "runs"])? {
                let known = earlier.remove(&runs);
                has_changed |= known.is_none();
                self.executors.insert(runs, known.unwrap_or_default());
            }
            has_changed |= !earlier.is_empty();
        }
        for (runs, sandboxes) in &mut self.executors {
            if sandboxes.is_empty()
                || active.is_none_or(|active| active.contains(runs))
                || sandboxes.iter().any(|it| it.phase() == Phase::Deleted)
            {
                has_changed |= relist(runs, sandboxes)?;
            }
        }
        Ok(has_changed)
    }
}

/// Replaces `sandboxes` with those in a directory, and keeps what is known about them. Returns whether they differ.
fn relist(directory: &Path, sandboxes: &mut Vec<Arc<Sandbox>>) -> io::Result<bool> {
    let count = sandboxes.len();
    // Before the listing, which must see the result of their deletion.
    sandboxes.retain(|it| it.phase() != Phase::Deleted);
    // An archive is listed as a new sandbox, because its size may be outdated.
    sandboxes.retain(|it| !it.path.ends_with(ARCHIVE) || !it.is_present());
    let mut found: BTreeSet<PathBuf> = entries(directory)?.into_iter().collect();
    // A client can give its container that name.
    if !directory.ends_with(STANDALONE) {
        found.remove(&directory.join(LATEST));
    }
    sandboxes.retain(|it| found.remove(&it.path) || !it.is_present());
    let has_changed = sandboxes.len() != count || !found.is_empty();
    sandboxes.extend(found.into_iter().map(Sandbox::new));
    Ok(has_changed)
}

/// Expands a path below `root` in which `*` matches every name.
pub(super) fn descend(root: &Path, path: &[&str]) -> io::Result<Vec<PathBuf>> {
    let mut level = vec![root.to_owned()];
    for part in path {
        let mut next = Vec::new();
        for directory in level {
            if *part == "*" {
                next.extend(entries(&directory)?);
            } else {
                next.push(directory.join(part));
            }
        }
        level = next;
    }
    Ok(level)
}

pub(super) fn entries(directory: &Path) -> io::Result<Vec<PathBuf>> {
    match fs::read_dir(directory) {
        Ok(entries) => entries.map(|entry| entry.map(|entry| entry.path())).collect(),
        // The path may be a stray file.
        Err(error) if [NotFound, NotADirectory].contains(&error.kind()) => Ok(Vec::new()),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;
    use std::time::UNIX_EPOCH;

    use agent_core::history::{EndedExecutor, History};
    use agent_core::state::wire::Wire;
    use agent_core::state::{Executor, Identity, State};

    use super::*;

    /// Returns the data of an agent with these completed executors and containers.
    fn data(completed: &[(&str, &str)]) -> SharedData {
        let mut history = History::default();
        history.executors.extend(completed.iter().map(|(executor, container)| EndedExecutor {
            key: ExecutorKey { framework_id: "f".into(), executor_id: (*executor).into() },
            executor: Executor {
                info: Wire::default(),
                is_command: true,
                container_id: (*container).into(),
                tasks: BTreeSet::new(),
                is_shut_down: false,
                has_ended: true,
                containers: BTreeMap::new(),
                preempted: BTreeSet::new(),
                is_silent: false,
            },
            tasks: VecDeque::new(),
        }));
        let identity = Some(Identity { cluster_id: "c".into(), agent_id: "a".into() });
        SharedData::with_history(State { identity, ..State::default() }, history)
    }

    fn names(sandboxes: &Sandboxes) -> String {
        let listing = sandboxes.list().expect("listed");
        listing.sandboxes.iter().filter_map(|it| it.path.file_name()?.to_str()).collect()
    }

    #[test]
    fn only_directories_that_may_have_changed_are_read() -> io::Result<()> {
        let work = tempfile::tempdir()?;
        let executors = sandbox_layout::executors(work.path(), "a", "f");
        let create = |path: &str| fs::create_dir_all(executors.join(path));
        create("x/runs/1")?;
        create("y/runs/3")?;
        fs::File::open(&executors)?.set_modified(UNIX_EPOCH)?;
        let mut sandboxes = Sandboxes::new(work.path(), data(&[("x", "1")]));
        assert_eq!(names(&sandboxes), "13");
        let first = sandboxes.list()?;
        create("x/runs/2")?;
        create("y/runs/4")?;
        assert!(Arc::ptr_eq(&first, &sandboxes.list()?), "neither executor has run again");
        sandboxes.data = data(&[("x", "1"), ("x", "2")]);
        assert_eq!(names(&sandboxes), "123");
        create("z/runs")?;
        assert_eq!(sandboxes.list()?.vacant, [executors.join("z/runs")]);
        create("z/runs/5")?;
        assert_eq!(names(&sandboxes), "1235");
        sandboxes.data = data(&[("z", "5")]);
        assert_eq!(names(&sandboxes), "12345", "the history has a gap");
        assert!(Arc::ptr_eq(&first.sandboxes[0], &sandboxes.list()?.sandboxes[0]));
        fs::remove_dir_all(executors.join("y"))?;
        assert_eq!(names(&sandboxes), "125");
        Ok(())
    }

    #[test]
    fn an_archive_is_measured_again_after_a_task_of_its_run() -> io::Result<()> {
        let work = tempfile::tempdir()?;
        let executors = sandbox_layout::executors(work.path(), "a", "f");
        fs::create_dir_all(output_archive::locate(&executors, "run.0").expect("an archive").0)?;
        let mut sandboxes = Sandboxes::new(work.path(), data(&[]));
        let completed = [("run.0", "1"), ("other.0", "2"), ("run.5", "3")];
        for (count, expected) in [(1, 1), (2, 1), (3, 3)] {
            sandboxes.data = data(&completed[..count]);
            let listing = sandboxes.list()?;
            assert_eq!(listing.sandboxes[0].size.get_or_init(|| (count as u64, false)).0, expected);
        }
        Ok(())
    }

    #[test]
    fn a_sandbox_is_deleted_once_and_its_replacement_is_measured_again() -> io::Result<()> {
        let work = tempfile::tempdir()?;
        let runs = sandbox_layout::executors(work.path(), "a", "f").join("x/runs");
        fs::create_dir_all(runs.join("1"))?;
        fs::create_dir_all(runs.join("2"))?;
        let sandboxes = Sandboxes::new(work.path(), data(&[]));
        let listing = sandboxes.list()?;
        let (replaced, lost) = (&listing.sandboxes[0], &listing.sandboxes[1]);
        replaced.size.get_or_init(|| (7, false));
        assert_eq!(replaced.delete(|_| replaced.delete(|_| ())), Some(None));
        assert_eq!(replaced.delete(|_| ()), None);
        assert_eq!(sandboxes.list()?.sandboxes[1].path, replaced.path);
        assert_eq!(sandboxes.list()?.sandboxes[1].size.get(), None);
        assert!(lost.verify());
        fs::remove_dir(&lost.path)?;
        assert!(!lost.verify());
        assert_eq!(names(&sandboxes), "1");
        Ok(())
    }
}
