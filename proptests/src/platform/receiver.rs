//! The receiver of the webhook.

use std::collections::BTreeSet;
use std::sync::Arc;

use platform_state::webhooks::{Notification, Outage, State};
use statemachine::Time;

use crate::invariants::{Violation, require};

#[derive(Debug, Default)]
pub(super) struct Receiver {
    /// The times and numbers of all notifications that were ever committed.
    committed: BTreeSet<(Time, u64)>,
    /// The starts and numbers of the outages whose begin it has accepted.
    begun: BTreeSet<(Time, u64)>,
    /// The accepted notifications that the oracle has yet to see.
    pub(super) accepted: Vec<Arc<Notification>>,
}

impl Receiver {
    pub(super) fn committed(&mut self, state: &State) {
        let pending = state.webhooks.values().flat_map(|webhook| webhook.pending.values());
        self.committed.extend(pending.map(|notification| (notification.at, notification.number)));
    }

    pub(super) fn accept(&mut self, notification: &Arc<Notification>) -> Result<(), Violation> {
        self.accepted.push(notification.clone());
        let is_committed = self.committed.contains(&(notification.at, notification.number));
        require(is_committed, "a webhook receives only committed notifications", || {
            format!("{notification:?}")
        })?;
        match &notification.outage {
            Some(outage) if outage.end.is_some() => self.repeat(std::slice::from_ref(outage)),
            outage => {
                self.begun.extend(outage.iter().map(|it| (it.start, it.number)));
                Ok(())
            }
        }
    }

    /// Checks the outages of an end, or of repeated alerts.
    pub(super) fn repeat(&self, outages: &[Arc<Outage>]) -> Result<(), Violation> {
        let unknown = outages.iter().find(|it| !self.begun.contains(&(it.start, it.number)));
        require(unknown.is_none(), "an outage's begin arrives first", || format!("{unknown:?}"))
    }
}
