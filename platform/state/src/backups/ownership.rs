//! Decides which copy of a cluster may write to its repository.
//!
//! A restore creates a second cluster with the same id and keys. Each claim of a repository therefore starts an epoch, which
//! is its time, and every snapshot carries the epoch of its writer. The highest epoch in the repository owns it.

use std::sync::Arc;

use statemachine::Time;

use super::comparison::Comparison;
use super::{Event, Policy, State};
use crate::Rejection;

/// The number of its own epochs that a cluster retains.
pub(super) const EPOCHS_MAX: usize = 32;
const TAKEN: &str = "a restored copy of this cluster has taken over the repository";
const REMEDY: &str = "stop that cluster and run `mesolith backup enable` with --take-over, or choose another repository";

impl State {
    /// Returns the epoch of this cluster's snapshots.
    pub fn epoch(&self) -> Time {
        self.epochs.last().copied().unwrap_or_default()
    }

    /// Returns whether this cluster wrote a snapshot, and not a copy that continued after their histories had parted.
    pub(super) fn has_owned(&self, epoch: Time, at: Time) -> bool {
        (epoch == Time(0) || self.epochs.contains(&epoch))
            && self.epochs.iter().find(|next| **next > epoch).is_none_or(|next| at <= *next)
    }

    /// Returns why this cluster must not write to the repository, if another has claimed it.
    pub fn displacement(&self) -> Option<String> {
        self.displaced_by.map(|_| format!("{TAKEN}; {REMEDY}"))
    }

    /// Returns the event that starts an epoch after that of the repository's `owner`.
    pub(super) fn claim(&self, now: Time, owner: Time) -> Event {
        let highest = owner.max(self.epoch()).max(self.displaced_by.unwrap_or_default());
        Event::RepositoryClaimed { epoch: now.max(highest.after_ms(1)) }
    }

    /// Returns the event that ends this cluster's ownership, if the repository has a later owner.
    pub(super) fn notice(&self, owner: Time) -> Option<Event> {
        (owner > self.epoch() && self.displaced_by.is_none() && !self.is_rehearsal())
            .then_some(Event::RepositoryLost { epoch: owner })
    }

    /// Decides an administrator's choice of a repository.
    pub(super) fn attach(
        &self,
        now: Time,
        (policy, comparison): (&Arc<Policy>, &Comparison),
        takes_over: bool,
    ) -> Result<Vec<Event>, Rejection> {
        policy.check().map_err(Rejection::Invalid)?;
        let is_same = self.policy.as_ref().is_some_and(|it| it.repository == policy.repository);
        let owner = comparison.listing.owner;
        if !takes_over && (owner > self.epoch() || !is_same && !self.has_owned(owner, owner)) {
            return Err(Rejection::Conflict(format!("{TAKEN}; {REMEDY}")));
        }
        let mut events =
            vec![Event::BackupsConfigured { policy: policy.clone(), keeps_catalog: true }];
        // A backup that ended during the listing is in the previous location.
        let through = if is_same { comparison.through } else { u64::MAX };
        events.extend(self.compare(now, &Comparison { through, ..comparison.clone() }, !is_same));
        if takes_over || !is_same || self.displaced_by.is_some() {
            events.push(self.claim(now, owner));
        }
        Ok(events)
    }
}
