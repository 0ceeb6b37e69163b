//! Watches this member's vote, role and membership.

use openraft::alias::WatchReceiverOf;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::Fatal;
use openraft::metrics::RaftServerMetrics;

use crate::raft::Raft;
use crate::types::raft::TypeConfig;

type Metrics = RaftServerMetrics<TypeConfig>;

/// openraft's server metrics without the time of the last leader contact, which every heartbeat changes.
pub(crate) struct ServerWatch {
    receiver: WatchReceiverOf<TypeConfig, Metrics>,
    seen: Metrics,
}

impl ServerWatch {
    pub(crate) fn new(raft: &Raft) -> Self {
        let receiver = raft.server_metrics();
        Self { seen: read(&receiver), receiver }
    }

    /// Returns the current metrics.
    pub(crate) fn current(&self) -> Metrics {
        read(&self.receiver)
    }

    /// Waits until the metrics differ from those at the previous return.
    pub(crate) async fn changed(&mut self) -> Result<(), Fatal<TypeConfig>> {
        loop {
            let current = self.current();
            if current != self.seen {
                self.seen = current;
                return Ok(());
            }
            self.receiver.changed().await.map_err(|_| Fatal::Stopped)?;
        }
    }
}

fn read(receiver: &WatchReceiverOf<TypeConfig, Metrics>) -> Metrics {
    Metrics { last_leader_contact: None, ..receiver.borrow_watched().clone() }
}
