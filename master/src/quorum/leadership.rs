//! Reports whether this master may serve as leader, or which master clients are redirected to.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use journal::{LeaderContact, Leadership, Lease};
use tokio::sync::{Notify, watch};

/// How often a leader whose lease has expired checks whether it is renewed.
const LEASE_INTERVAL: Duration = Duration::from_millis(100);

/// Whether this master may serve requests for the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum LeaderStatus {
    /// This master leads in this term and serves requests.
    Leading(u64),
    /// This master leads, but has not committed its first entry.
    Recovering,
    /// The master at this address leads.
    Following(String),
    /// No leader is known.
    Electing,
    /// The journal has stopped, for this reason.
    Stopped(String),
}

/// Provides this master's current leader status.
#[derive(Clone, Debug)]
pub(crate) struct LeadershipWatch {
    leadership: watch::Receiver<Leadership>,
    lease: Lease,
    heard: LeaderContact,
    serving: Arc<AtomicU64>,
    began_serving: Arc<Notify>,
}

impl LeadershipWatch {
    pub(crate) fn new(
        leadership: watch::Receiver<Leadership>,
        lease: Lease,
        heard: LeaderContact,
    ) -> Self {
        Self { leadership, lease, heard, serving: Arc::default(), began_serving: Arc::default() }
    }

    /// Returns the current status. An expired lease takes effect immediately, even if this process was paused and has
    /// not learned of a new leader.
    pub(crate) fn now(&self) -> LeaderStatus {
        let leader_status = self.reported();
        match leader_status {
            // A master with a full disk still receives the leader's messages.
            LeaderStatus::Electing | LeaderStatus::Stopped(_) => match self.heard.leader() {
                Some((_, address)) => LeaderStatus::Following(address),
                None => leader_status,
            },
            leader_status => leader_status,
        }
    }

    /// Waits until this master serves as leader, and returns its term.
    pub(crate) async fn leading(&self) -> u64 {
        loop {
            let began = self.began_serving.notified();
            if let LeaderStatus::Leading(term) = self.now() {
                return term;
            }
            if self.serving.load(Ordering::Acquire) == 0 {
                began.await;
            } else {
                journal::runtime::sleep(LEASE_INTERVAL).await;
            }
        }
    }

    fn reported(&self) -> LeaderStatus {
        match &*self.leadership.borrow() {
            Leadership::Leader { .. } if !self.lease.holds() => LeaderStatus::Electing,
            Leadership::Leader { term } if self.serving.load(Ordering::Acquire) == *term => {
                LeaderStatus::Leading(*term)
            }
            Leadership::Leader { .. } => LeaderStatus::Recovering,
            Leadership::Follower { leader: (_, address) } => {
                LeaderStatus::Following(address.clone())
            }
            Leadership::Electing => LeaderStatus::Electing,
            Leadership::Stopped(reason) => LeaderStatus::Stopped(reason.clone()),
        }
    }

    /// Starts serving: the leader of `term` has committed its first decision.
    pub(crate) fn serve(&self, term: u64) {
        self.serving.store(term, Ordering::Release);
        self.began_serving.notify_waiters();
    }

    /// Stops serving as leader.
    pub(crate) fn stop_serving(&self) {
        self.serving.store(0, Ordering::Release);
    }

    /// Returns a receiver of the journal's leadership changes.
    pub(crate) fn subscribe(&self) -> watch::Receiver<Leadership> {
        self.leadership.clone()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;

    #[test]
    fn a_leader_serves_only_in_its_committed_term() {
        let (sender, receiver) = watch::channel(Leadership::Electing);
        let lease = Lease::new();
        lease.renew(Instant::now(), Duration::MAX);
        let leadership = LeadershipWatch::new(receiver, lease.clone(), LeaderContact::default());
        assert_eq!(leadership.now(), LeaderStatus::Electing);
        sender.send_replace(Leadership::Leader { term: 2 });
        assert_eq!(leadership.now(), LeaderStatus::Recovering);
        leadership.serve(2);
        assert_eq!(leadership.now(), LeaderStatus::Leading(2));
        lease.end();
        assert_eq!(leadership.now(), LeaderStatus::Electing, "the lease has ended");
        lease.renew(Instant::now(), Duration::MAX);
        sender.send_replace(Leadership::Leader { term: 4 });
        assert_eq!(leadership.now(), LeaderStatus::Recovering);
        sender.send_replace(Leadership::Follower { leader: (3, "c:1".into()) });
        assert_eq!(leadership.now(), LeaderStatus::Following("c:1".into()));
    }
}
