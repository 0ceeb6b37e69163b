//! Runs the state machine on its own thread. Jobs see the state and its applied index together.

use std::io;
use std::sync::{Arc, Mutex, MutexGuard, mpsc};
use std::thread;

use tokio::sync::oneshot;

use crate::runtime;
use crate::types::machine::Machine;
use crate::types::raft::{LogId, StoredMembership};

/// A state machine with its last applied entry and membership.
pub(crate) struct AppliedState {
    pub(crate) machine: Box<dyn Machine>,
    pub(crate) applied: Option<LogId>,
    pub(crate) membership: StoredMembership,
}

type Job = Box<dyn FnOnce(&mut AppliedState) + Send>;

/// A handle on the thread, which exits when the last clone is dropped. Callers wait for their results, so the number of
/// callers bounds the queue.
#[derive(Clone)]
pub(crate) struct Applier {
    jobs: mpsc::Sender<Job>,
    state: Arc<Mutex<AppliedState>>,
}

impl Applier {
    pub(crate) fn spawn(machine: Box<dyn Machine>) -> io::Result<Self> {
        let (sender, jobs) = mpsc::channel::<Job>();
        let membership = StoredMembership::default();
        let state = Arc::new(Mutex::new(AppliedState { machine, applied: None, membership }));
        let applier = Self { jobs: sender, state: state.clone() };
        if !runtime::is_simulated() {
            thread::Builder::new().name("journal-machine".into()).spawn(move || {
                for job in jobs {
                    let Ok(mut state) = state.lock() else { return };
                    job(&mut state);
                }
            })?;
        }
        Ok(applier)
    }

    /// Locks the state unless the thread is using it.
    pub(crate) fn try_lock(&self) -> Option<MutexGuard<'_, AppliedState>> {
        self.state.try_lock().ok()
    }

    /// Runs `job` on the thread, after the jobs that are already queued.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        job: impl FnOnce(&mut AppliedState) -> T + Send + 'static,
    ) -> io::Result<T> {
        let panicked = || io::Error::other("the state machine thread panicked");
        if runtime::is_simulated() {
            return self.state.lock().map(|mut state| job(&mut state)).map_err(|_| panicked());
        }
        let (sender, receiver) = oneshot::channel();
        let job: Job = Box::new(move |state| {
            // The receiver is gone if the caller was cancelled.
            let _ = sender.send(job(state));
        });
        self.jobs.send(job).map_err(|_| panicked())?;
        receiver.await.map_err(|_| panicked())
    }
}
