//! The interface of the features that put keys into the feed.

use network::feed::Table;

use super::master::Master;
use crate::quorum::replica::Machines;

/// Keeps some keys of the table current. It is created for each leadership, which starts with an empty table.
pub(crate) trait Source: Send {
    /// Returns false while an update would do nothing.
    fn is_used(&self, _machines: &Machines) -> bool {
        true
    }

    /// Updates its keys. This runs on a blocking thread: after commits, after a wake-up, and once a second.
    fn update(&mut self, master: &Master, machines: &Machines, table: &mut Table);
}
