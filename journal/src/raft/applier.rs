//! Runs the state machine on its own thread. Jobs see the state and its applied index together.

use std::io;
use std::sync::mpsc;
use std::thread;

use tokio::sync::oneshot;

use crate::types::machine::Machine;
use crate::types::raft::{LogId, StoredMembership};

/// A machine and how far it is.
pub(crate) struct AppliedState {
    pub(crate) machine: Box<dyn Machine>,
    pub(crate) applied: Option<LogId>,
    pub(crate) membership: StoredMembership,
}

type Job = Box<dyn FnOnce(&mut AppliedState) + Send>;

/// A handle on the thread; clones share it. The thread ends when the last is gone. Callers wait for
/// their answers, so that no more jobs wait than there are callers.
#[derive(Clone)]
pub(crate) struct Applier(mpsc::Sender<Job>);

impl Applier {
    pub(crate) fn spawn(machine: Box<dyn Machine>) -> io::Result<Self> {
        let (sender, jobs) = mpsc::channel::<Job>();
        let membership = StoredMembership::default();
        let mut state = AppliedState { machine, applied: None, membership };
        thread::Builder::new()
            .name("journal-machine".into())
            .spawn(move || jobs.into_iter().for_each(|job| job(&mut state)))?;
        Ok(Self(sender))
    }

    /// Runs `job` on the thread, after those that were sent before.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        job: impl FnOnce(&mut AppliedState) -> T + Send + 'static,
    ) -> io::Result<T> {
        let (sender, receiver) = oneshot::channel();
        let job: Job = Box::new(move |state| {
            // nobody waits any more when the caller was cancelled
            let _ = sender.send(job(state));
        });
        let gone = || io::Error::other("the state machine thread panicked");
        self.0.send(job).map_err(|_| gone())?;
        receiver.await.map_err(|_| gone())
    }
}
