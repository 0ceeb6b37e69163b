//! Watches this member's vote, role and membership.

use openraft::alias::WatchReceiverOf;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::Fatal;
use openraft::metrics::RaftServerMetrics;
use tokio::sync::watch;

use crate::raft::Raft;
use crate::runtime;
use crate::types::raft::TypeConfig;

type Metrics = RaftServerMetrics<TypeConfig>;
type Source = WatchReceiverOf<TypeConfig, Metrics>;

/// openraft's server metrics without the time of the last leader contact. Every append changes that time, so one task
/// filters it out for all watchers.
#[derive(Clone)]
pub(crate) struct ServerWatch {
    source: Source,
    changes: watch::Receiver<()>,
}

impl ServerWatch {
    /// Starts the filtering task, which ends with `raft`.
    pub(crate) fn start(raft: &Raft) -> Self {
        let (sender, changes) = watch::channel(());
        let mut source = raft.server_metrics();
        let (watch, mut seen) = (Self { source: source.clone(), changes }, read(&source));
        runtime::spawn(async move {
            while source.changed().await.is_ok() {
                let current = read(&source);
                if current != seen {
                    seen = current;
                    sender.send_replace(());
                }
            }
        });
        watch
    }

    /// Returns a watch of the changes from now on.
    pub(crate) fn subscribe(&self) -> Subscription {
        Subscription { seen: self.current(), watch: self.clone() }
    }

    /// Returns the current metrics.
    pub(crate) fn current(&self) -> Metrics {
        read(&self.source)
    }
}

/// One watcher's position in the changes.
pub(crate) struct Subscription {
    watch: ServerWatch,
    seen: Metrics,
}

impl Subscription {
    /// Returns the current metrics.
    pub(crate) fn current(&self) -> Metrics {
        self.watch.current()
    }

    /// Waits until the metrics differ from those at the previous return.
    pub(crate) async fn changed(&mut self) -> Result<(), Fatal<TypeConfig>> {
        loop {
            let current = self.current();
            if current != self.seen {
                self.seen = current;
                return Ok(());
            }
            self.watch.changes.changed().await.map_err(|_| Fatal::Stopped)?;
        }
    }
}

fn read(source: &Source) -> Metrics {
    Metrics { last_leader_contact: None, ..source.borrow_watched().clone() }
}
