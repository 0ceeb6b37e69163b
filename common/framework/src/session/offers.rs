//! Keeps the framework's view of its offers correct across a hidden resubscription.
//!
//! A new leader resends the offers that are still valid, under the same IDs. The framework must not receive those twice,
//! and must see the others rescinded.

use std::collections::BTreeSet;
use std::mem::take;

#[derive(Default)]
pub(super) struct OfferTracker {
    /// Delivered, and not yet accepted, declined or rescinded.
    held: BTreeSet<String>,
    /// Delivered on an earlier subscription, and not yet resent on this one.
    awaiting_resend: BTreeSet<String>,
}

impl OfferTracker {
    /// Records an offer from the master, and returns whether it is new to the framework.
    pub(super) fn receive(&mut self, id: &str) -> bool {
        !self.awaiting_resend.remove(id) && self.held.insert(id.to_owned())
    }

    /// Records that an offer was accepted, declined or rescinded.
    pub(super) fn release(&mut self, id: &str) {
        self.held.remove(id);
    }

    /// Starts a subscription. `queued` are the offers in ACCEPT and DECLINE calls that are still undelivered.
    pub(super) fn resubscribe(&mut self, queued: impl Iterator<Item = String>) {
        self.awaiting_resend = queued.chain(self.held.iter().cloned()).collect();
    }

    /// Removes and returns the held offers that were not resent. One that arrives later counts as new.
    pub(super) fn take_missing(&mut self) -> Vec<String> {
        let missing: Vec<_> = self.held.intersection(&self.awaiting_resend).cloned().collect();
        for id in &missing {
            self.held.remove(id);
            self.awaiting_resend.remove(id);
        }
        missing
    }

    pub(super) fn take_held(&mut self) -> BTreeSet<String> {
        take(&mut self.held)
    }
}
