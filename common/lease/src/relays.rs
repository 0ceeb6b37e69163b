//! An agent's part as a relay, which connects the leader to a holder that the leader cannot reach.
//!
//! A relay grants nothing by itself. It reports the holder's latest request, and delivers the leader's grant of it.

use std::collections::BTreeMap;

use crate::RENEWAL_MS;
use crate::message::{Order, Orders, Peer};

/// A relay's request to a holder.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Relay {
    pub holder: Peer,
    pub name: String,
    pub epoch: u64,
    pub ticket: String,
    /// The holder's request that the leader has granted.
    pub granted: Option<u64>,
}

/// A holder's response to a [`Relay`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Relayed {
    /// The number of its latest request.
    pub request: u64,
    /// Whether its host is shutting down.
    pub is_leaving: bool,
}

#[derive(Clone, Debug)]
struct Link {
    relay: Relay,
    sent_ms: Option<u64>,
    response: Option<Relayed>,
}

/// The current orders to relay, by the name of their lease. They are not stored.
#[derive(Clone, Debug, Default)]
pub(crate) struct Relays(BTreeMap<String, Link>);

impl Relays {
    pub(crate) fn follow(&mut self, orders: &Orders) {
        let mut earlier = std::mem::take(&mut self.0);
        for (name, order) in orders {
            let Order::Relay { epoch, holder, ticket, granted } = order.clone() else { continue };
            let relay = Relay { holder, name: name.clone(), epoch, ticket, granted };
            let known = earlier.remove(name).filter(|known| known.relay.epoch == epoch);
            let response = known.as_ref().and_then(|known| known.response);
            // A new grant is delivered at once.
            let sent_ms = known.filter(|known| known.relay == relay).and_then(|it| it.sent_ms);
            self.0.insert(name.clone(), Link { relay, sent_ms, response });
        }
    }

    /// Returns the requests that are due.
    pub(crate) fn start(&mut self, now_ms: u64) -> Vec<Relay> {
        let mut due = Vec::new();
        for link in self.0.values_mut() {
            if link.sent_ms.is_none_or(|at_ms| now_ms.saturating_sub(at_ms) >= RENEWAL_MS) {
                link.sent_ms = Some(now_ms);
                due.push(link.relay.clone());
            }
        }
        due
    }

    pub(crate) fn receive(&mut self, relay: &Relay, response: Relayed) {
        let link = self.0.get_mut(&relay.name);
        if let Some(link) = link.filter(|link| link.relay.epoch == relay.epoch) {
            link.response = Some(response);
        }
    }

    /// Iterates over the latest response about each lease.
    pub(crate) fn responses(&self) -> impl Iterator<Item = (&String, Relayed)> {
        self.0.iter().filter_map(|(name, link)| Some((name, link.response?)))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}
