//! Reports whether this master may serve as leader, or which master clients are redirected to.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use journal::{LeaderContact, Leadership, Lease};
use tokio::sync::watch;

/// Whether this master may answer for the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum LeaderStatus {
    /// It leads in this term, and serves.
    Leading(u64),
    /// It leads, and is about to serve.
    Recovering,
    /// Another one leads, at this address.
    Following(String),
    /// Nobody does, as far as is known.
    Electing,
    /// Its journal has stopped; the text says why.
    Stopped(String),
}

/// Tells where this master stands at any moment.
#[derive(Clone, Debug)]
pub(crate) struct LeadershipWatch {
    leadership: watch::Receiver<Leadership>,
    lease: Lease,
    heard: LeaderContact,
    serving: Arc<AtomicU64>,
}

impl LeadershipWatch {
    pub(crate) fn new(
        leadership: watch::Receiver<Leadership>,
        lease: Lease,
        heard: LeaderContact,
    ) -> Self {
        Self { leadership, lease, heard, serving: Arc::new(AtomicU64::new(0)) }
    }

    /// Where this master stands now. Leadership that is gone is gone here at once, also when this
    /// process stood still meanwhile and has not heard of it yet.
    pub(crate) fn now(&self) -> LeaderStatus {
        let standing = self.told();
        match standing {
            // a master whose disk is full still hears from the one that leads
            LeaderStatus::Electing | LeaderStatus::Stopped(_) => match self.heard.leader() {
                Some((_, address)) => LeaderStatus::Following(address),
                None => standing,
            },
            standing => standing,
        }
    }

    fn told(&self) -> LeaderStatus {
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

    /// The leader of `term` has committed its first decision: from now on it serves.
    pub(crate) fn serve(&self, term: u64) {
        self.serving.store(term, Ordering::Release);
    }

    /// The leader that served does not any more.
    pub(crate) fn rest(&self) {
        self.serving.store(0, Ordering::Release);
    }

    /// What the journal says, now and from now on.
    pub(crate) fn leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership.clone()
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::*;

    #[test]
    fn a_leader_serves_only_in_the_term_it_was_told() {
        let (sender, receiver) = watch::channel(Leadership::Electing);
        let lease = Lease::new();
        lease.renew(Instant::now(), Duration::MAX);
        let stand = LeadershipWatch::new(receiver, lease.clone(), LeaderContact::default());
        assert_eq!(stand.now(), LeaderStatus::Electing);
        sender.send_replace(Leadership::Leader { term: 2 });
        assert_eq!(stand.now(), LeaderStatus::Recovering);
        stand.serve(2);
        assert_eq!(stand.now(), LeaderStatus::Leading(2));
        lease.end();
        assert_eq!(stand.now(), LeaderStatus::Electing, "nothing confirms it");
        lease.renew(Instant::now(), Duration::MAX);
        sender.send_replace(Leadership::Leader { term: 4 });
        assert_eq!(stand.now(), LeaderStatus::Recovering);
        sender.send_replace(Leadership::Follower { leader: (3, "c:1".into()) });
        assert_eq!(stand.now(), LeaderStatus::Following("c:1".into()));
    }
}
