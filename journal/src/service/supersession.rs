//! The journal's interface for distinguishing a recovered quorum from the one that it superseded.

use std::sync::atomic::Ordering;

use crate::raft::fingerprint::{self, Fingerprint};
use crate::service::journal::Journal;

impl Journal {
    /// Returns the term in which the latest recovery started, or 0. A quorum in a lower term is superseded.
    pub fn recovery_term(&self) -> u64 {
        self.core.network.recovery_term.load(Ordering::Relaxed)
    }

    /// Returns a digest of the committed membership, for [`compare_fingerprint`](Self::compare_fingerprint) on another
    /// master. Members exchange it by themselves unless the transport rejects them.
    pub fn fingerprint(&self) -> Option<String> {
        Fingerprint::committed(&self.core, &self.run().ok()?).map(|it| it.to_string())
    }

    /// Stops the journal permanently if the master at `address` belongs to a quorum that superseded this one.
    pub fn compare_fingerprint(&self, address: &str, fingerprint: &str) {
        if let Ok(run) = self.run() {
            fingerprint::compare(&self.core, &run, address, fingerprint);
        }
    }

    /// Waits until this quorum turns out to be superseded, and returns the reason.
    pub async fn superseded(&self) -> String {
        let mut reason = self.core.superseded.subscribe();
        let reason = reason.wait_for(Option::is_some).await;
        reason.ok().and_then(|reason| reason.clone()).unwrap_or_default()
    }
}
