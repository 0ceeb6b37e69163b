//! Tracks which peers respond, and how quickly, across all connections to them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use crate::runtime;
use crate::types::lease::READ_LEASE;
use crate::types::transport::TransportError;

/// Bounds how far one late response extends the time allowed for an election.
const ROUND_TRIP_MAX: Duration = Duration::from_secs(2);

/// The reachability of all peers; clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct PeerHealth(Arc<Mutex<BTreeMap<u64, PeerState>>>);

#[derive(Debug, Default)]
struct PeerState {
    /// When the first request after the last response was sent.
    waiting_since: Option<Instant>,
    has_failed: bool,
    round_trip: Option<Duration>,
    /// When the latest acknowledged append or heartbeat was sent.
    acknowledged: Option<Instant>,
}

impl PeerHealth {
    pub(super) fn expect_response(&self, node: u64) {
        self.lock().entry(node).or_default().waiting_since.get_or_insert_with(runtime::now);
    }

    /// Records the result of a request, and logs a change of reachability.
    pub(super) fn record<T>(&self, node: u64, result: &Result<T, TransportError>) {
        match (self.update(node, result.is_err()), result) {
            (false, _) => {}
            (true, Ok(_)) => tracing::info!(node, "peer is reachable again"),
            (true, Err(error)) => tracing::warn!(node, %error, "peer is unreachable"),
        }
    }

    pub(super) fn record_round_trip(&self, node: u64, duration: Duration) {
        self.lock().entry(node).or_default().round_trip = Some(duration.min(ROUND_TRIP_MAX));
    }

    /// Records that `node` accepted this leader's request that was sent at `sent`.
    pub(super) fn record_acknowledgement(&self, node: u64, sent: Instant) {
        let mut peers = self.lock();
        let peer = peers.entry(node).or_default();
        peer.acknowledged = peer.acknowledged.max(Some(sent));
    }

    /// Returns whether a majority of `voters` acknowledged a request whose read lease lasts beyond `at`.
    pub(crate) fn grants_lease(&self, leader: u64, voters: &BTreeSet<u64>, at: Instant) -> bool {
        let peers = self.lock();
        let grants = |node: &&u64| {
            let sent = peers.get(*node).and_then(|peer| peer.acknowledged);
            **node == leader || sent.is_some_and(|sent| at < sent + READ_LEASE)
        };
        voters.iter().filter(grants).count() > voters.len() / 2
    }

    /// Returns the latest round trip to the nearest peer. The minimum ignores a peer that was paused.
    pub(crate) fn round_trip(&self) -> Duration {
        self.lock().values().filter_map(|peer| peer.round_trip).min().unwrap_or_default()
    }

    /// Returns for how long `node` has not responded, if a request failed or has been pending for over `timeout`.
    pub(crate) fn unreachable_for(&self, node: u64, timeout: Duration) -> Option<Duration> {
        let peers = self.lock();
        let peer = peers.get(&node)?;
        Some(runtime::elapsed(peer.waiting_since?))
            .filter(|waited| peer.has_failed || *waited > timeout)
    }

    /// Returns whether the peer's reachability changed.
    fn update(&self, node: u64, has_failed: bool) -> bool {
        let mut peers = self.lock();
        let peer = peers.entry(node).or_default();
        peer.waiting_since = has_failed.then(|| peer.waiting_since.unwrap_or_else(runtime::now));
        std::mem::replace(&mut peer.has_failed, has_failed) != has_failed
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, PeerState>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_runs_from_the_requests_that_a_majority_acknowledged() {
        let (peers, voters) = (PeerHealth::default(), BTreeSet::from([1, 2, 3, 4, 5]));
        let start = Instant::now();
        let end = start + READ_LEASE;
        assert!(peers.grants_lease(1, &BTreeSet::from([1]), start));
        peers.record_acknowledgement(2, end);
        peers.record_acknowledgement(6, end);
        assert!(!peers.grants_lease(1, &voters, start), "a learner does not count");
        peers.record_acknowledgement(3, start);
        assert_eq!([start, end].map(|at| peers.grants_lease(1, &voters, at)), [true, false]);
        peers.record_acknowledgement(3, end);
        peers.record_acknowledgement(3, start);
        assert!(peers.grants_lease(1, &voters, end), "a late response does not shorten it");
    }

    #[test]
    fn only_changes_of_reachability_are_logged() {
        let peers = PeerHealth::default();
        let results = [(2, false), (2, true), (3, true), (2, true), (2, false), (2, false)];
        let logged = results.map(|(node, has_failed)| peers.update(node, has_failed));
        assert_eq!(logged, [false, true, true, false, true, false]);
        assert_eq!(
            [2, 3].map(|node| peers.unreachable_for(node, Duration::MAX).is_some()),
            [false, true]
        );
    }
}
