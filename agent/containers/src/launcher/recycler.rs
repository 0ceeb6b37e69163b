//! Creates and removes runtime directories, and reuses those of terminated containers. Allocating and freeing their four
//! inodes costs a tenth of a short task's CPU time.

use std::collections::HashMap;
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};

use agent_shim::container::spec::Spec;
use agent_shim::memory_directory;
use agent_shim::runtime_directory::RuntimeDirectory;
use agent_sys::remove::remove;
use nix::sys::stat::Mode;
use nix::unistd::mkfifo;

/// Maximum number of unused directories.
const SPARES_MAX: usize = 256;
/// The files of a directory that only the launcher has used: `control`, `claim` and `spec`.
const OWN_FILES: usize = 3;

/// The runtime directories of one agent.
#[derive(Debug, Default)]
pub(super) struct Recycler {
    /// Holds the unused directories. Without it, none is reused.
    store: Option<PathBuf>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The directories that may be reused later, and whether their shim has released them.
    candidates: HashMap<PathBuf, bool>,
    spares: Vec<RuntimeDirectory>,
    /// The name of the next spare.
    next: u64,
}

impl Recycler {
    /// Creates an empty `store`. Directories are reused only if it is on their filesystem.
    pub(super) fn new(store: PathBuf) -> Self {
        let created = remove(&store).and_then(|()| DirBuilder::new().mode(0o700).create(&store));
        if let Err(error) = &created {
            tracing::debug!(%error, "cannot create the store of reusable runtime directories");
        }
        Self { store: created.ok().map(|()| store), state: Mutex::default() }
    }

    /// Creates a container's directory with the files that its shim needs.
    pub(super) fn create(&self, directory: &RuntimeDirectory, spec: &Spec) -> io::Result<()> {
        // It needs a memory directory, or an isolator has created it and may have given it other attributes.
        if spec.has_secrets || directory.0.exists() {
            return create_files(directory, spec);
        }
        if !self.reuse(directory, spec) {
            create_files(directory, spec)?;
        }
        self.lock().candidates.insert(directory.0.clone(), false);
        Ok(())
    }

    /// Records that the container has terminated, and that its shim no longer uses the directory.
    pub(super) fn release(&self, directory: &RuntimeDirectory) {
        if let Some(is_released) = self.lock().candidates.get_mut(&directory.0) {
            *is_released = true;
        }
    }

    /// Prevents reuse. Call it before opening the control FIFO, so that no command can reach a later container.
    pub(super) fn exclude(&self, directory: &RuntimeDirectory) {
        self.lock().candidates.remove(&directory.0);
    }

    /// Removes a terminated container's directory from its path.
    pub(super) fn remove(&self, directory: &RuntimeDirectory) -> io::Result<()> {
        let spare = self.spare_path(directory).filter(|it| fs::rename(&directory.0, &it.0).is_ok());
        let Some(spare) = spare else {
            return memory_directory::remove(&directory.0).and(remove(&directory.0));
        };
        // Checked after the move, when no file can be added by path.
        let has_only_own_files = fs::read_dir(&spare.0).is_ok_and(|it| it.count() == OWN_FILES);
        if has_only_own_files && spare.clear().is_ok() {
            let mut state = self.lock();
            if state.spares.len() < SPARES_MAX {
                state.spares.push(spare);
                return Ok(());
            }
        }
        remove(&spare.0)
    }

    /// Returns where to keep a directory, if it can be reused.
    fn spare_path(&self, directory: &RuntimeDirectory) -> Option<RuntimeDirectory> {
        let mut state = self.lock();
        let is_released = state.candidates.remove(&directory.0)?;
        let store = self.store.as_ref().filter(|_| is_released)?;
        state.next += 1;
        Some(RuntimeDirectory(store.join(state.next.to_string())))
    }

    /// Moves a spare to `directory`, and returns whether that succeeded.
    fn reuse(&self, directory: &RuntimeDirectory, spec: &Spec) -> bool {
        let Some(spare) = self.lock().spares.pop() else { return false };
        let moved = spare.refill(spec).and_then(|()| fs::rename(&spare.0, &directory.0));
        // If the removal fails too, the next agent process repeats it.
        moved.inspect_err(|_| drop(remove(&spare.0))).is_ok()
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn create_files(directory: &RuntimeDirectory, spec: &Spec) -> io::Result<()> {
    // Private: the environment may hold secrets, and the FIFO accepts kill commands.
    DirBuilder::new().recursive(true).mode(0o700).create(&directory.0)?;
    match mkfifo(&directory.control(), Mode::S_IRUSR | Mode::S_IWUSR) {
        Ok(()) | Err(nix::Error::EEXIST) => {}
        Err(error) => return Err(error.into()),
    }
    directory.open_claim()?;
    directory.write_spec(spec)
}

#[cfg(test)]
mod tests {
    use agent_model::exit::Exit;
    use agent_model::launch::Process;

    use super::*;

    fn spec(argument: &str) -> Spec {
        Spec { arguments: vec![argument.to_owned()], ..Spec::default() }
    }

    /// Runs a container, with `steps` before its removal, and checks whether its directory is kept for the next.
    fn check(steps: impl FnOnce(&Recycler, &RuntimeDirectory), is_kept: bool) {
        let work = tempfile::tempdir().expect("a temporary directory");
        let store = work.path().join("store");
        fs::create_dir_all(store.join("of-an-earlier-agent")).expect("created");
        let recycler = Recycler::new(store.clone());
        let spares = || fs::read_dir(&store).expect("listed").flatten().map(|it| it.path());
        let [first, second] = ["a", "b"].map(|id| RuntimeDirectory(work.path().join(id)));
        recycler.create(&first, &spec("a long secret")).expect("created");
        let process = Process { pid: 7, start_time_ticks: 7 };
        assert!(first.claim(&process, false).expect("claimed"));
        first.record_started(&process).expect("written");
        first.record_exit(&Exit::default()).expect("written");
        steps(&recycler, &first);
        recycler.remove(&first).expect("removed");
        assert!(!first.0.exists());
        let kept: Vec<_> = spares().map(|it| fs::read(it.join("spec")).expect("read")).collect();
        assert_eq!(kept, vec![Vec::<u8>::new(); usize::from(is_kept)]);

        recycler.create(&second, &spec("b")).expect("created");
        assert_eq!(spares().count(), 0);
        assert_eq!(second.read_spec().expect("read").arguments, ["b"]);
        assert_eq!((second.started().expect("read"), second.exit().expect("read")), (None, None));
        assert!(second.control().exists() && second.claim(&process, false).expect("claimed"));
    }

    #[test]
    fn a_released_directory_is_emptied_and_reused() {
        check(Recycler::release, true);
    }

    #[test]
    fn a_directory_that_may_be_in_use_is_deleted() {
        check(|_, _| (), false);
        let commanded = |recycler: &Recycler, directory: &RuntimeDirectory| {
            recycler.exclude(directory);
            recycler.release(directory);
        };
        check(commanded, false);
    }

    #[test]
    fn a_directory_with_other_files_is_deleted() {
        let with_file = |recycler: &Recycler, directory: &RuntimeDirectory| {
            fs::write(directory.0.join("hosts"), "").expect("written");
            recycler.release(directory);
        };
        check(with_file, false);
    }

    #[test]
    fn a_deleted_store_does_not_fail_a_launch_or_a_removal() {
        let work = tempfile::tempdir().expect("a temporary directory");
        let store = work.path().join("store");
        let recycler = Recycler::new(store.clone());
        for id in ["a", "b"] {
            let directory = RuntimeDirectory(work.path().join(id));
            recycler.create(&directory, &spec(id)).expect("created");
            assert_eq!(directory.read_spec().expect("read").arguments, [id]);
            recycler.release(&directory);
            recycler.remove(&directory).expect("removed");
            remove(&store).expect("removed");
        }
        assert_eq!(fs::read_dir(work.path()).expect("listed").count(), 0);
    }
}
