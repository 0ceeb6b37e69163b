//! How a leader shares its path with another cluster, and the result that it reports.

use tokio::sync::watch;
use tokio::time::Instant;

/// How a leader treats the entries of another cluster, such as Apache Mesos.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stance {
    /// Publishes behind them.
    Shared,
    /// Publishes once they have been gone for a session timeout, and then stays ahead of new ones across elections.
    AfterOthers,
    /// Deletes those that precede its own entry. That entry is persistent, so the other cluster never leads.
    Exclusive,
    /// Publishes nothing, and deletes the entries of its own cluster.
    Standby,
}

/// What a master knows about its path.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Publication {
    /// Since when ZooKeeper has been unreachable.
    pub(crate) disconnected_since: Option<Instant>,
    /// Since when ZooKeeper has rejected the leader's requests.
    pub(crate) failing_since: Option<Instant>,
    /// Whether clients follow this master's entry.
    pub is_first: bool,
    /// Whether the path has an entry of this cluster. Only a leader knows.
    pub has_entry: bool,
    /// The addresses in the entries of other clusters, lowest entry first. Only a leader knows them.
    pub others: Vec<String>,
}

impl Publication {
    /// Returns since when this master has been unable to publish itself.
    pub fn outage_since(&self) -> Option<Instant> {
        self.disconnected_since.into_iter().chain(self.failing_since).min()
    }
}

/// Sets whether the session is connected, and keeps the start of a disconnection.
pub(crate) fn set_connected(report: &watch::Sender<Publication>, is_connected: bool) {
    report.send_modify(|it| {
        let since = it.disconnected_since.unwrap_or_else(Instant::now);
        it.disconnected_since = (!is_connected).then_some(since);
    });
}
