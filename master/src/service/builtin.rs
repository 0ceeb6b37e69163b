//! Runs requests against the built-in scheduler's state.

use std::sync::Arc;

use scheduler_core::View;
use statemachine::{Settings, Time};
use tokio::sync::Semaphore;

use super::master::Master;
use crate::config::{Config, Options};
use crate::quorum::replica::Machines;
use crate::wire::builtin::BuiltinWire;

/// The number of reads that are rendered at a time.
const CONCURRENT_READS: usize = 2;

/// What reads of the scheduler's state need besides the state.
#[derive(Debug)]
pub(crate) struct Builtin {
    pub(crate) marathon: marathon::Options,
    settings: Settings,
    readers: Arc<Semaphore>,
}

/// The committed states, and the flags to evaluate them with.
#[derive(Debug)]
pub(crate) struct Snapshot {
    pub(crate) machines: Arc<Machines>,
    settings: Settings,
    now: Time,
}

impl Builtin {
    pub(crate) fn new(config: &Config, options: &Options) -> Self {
        let readers = Arc::new(Semaphore::new(CONCURRENT_READS));
        Self { marathon: options.services.marathon(), settings: config.settings(), readers }
    }
}

impl Snapshot {
    pub(crate) fn latest(master: &Master) -> Self {
        let whitelist = master.config.allowlists.whitelist.as_ref().map(|it| it.hosts.get());
        let settings = Settings { whitelist, ..master.builtin.settings.clone() };
        Self { machines: master.committed.machines(), settings, now: master.now() }
    }

    pub(crate) fn view(&self) -> View<'_> {
        let cluster = &self.machines.cluster.state;
        View { cluster, settings: &self.settings, now: self.now, wire: &BuiltinWire }
    }
}

/// Renders from the latest states on a blocking thread. Returns `None` if the master is shutting down.
pub(crate) async fn read<R: Send + 'static>(
    master: &Arc<Master>,
    render: impl FnOnce(&Master, &Snapshot) -> R + Send + 'static,
) -> Option<R> {
    let permit = master.builtin.readers.clone().acquire_owned().await.ok()?;
    let master = master.clone();
    let rendering = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        render(&master, &Snapshot::latest(&master))
    });
    rendering.await.ok()
}
