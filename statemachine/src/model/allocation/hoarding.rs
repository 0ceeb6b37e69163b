//! How long each namespace's frameworks have kept offers (`docs/internals/decisions/allocation.md#hoarded-offers`).
//!
//! `apply` uses these constants, so a change needs a feature level.

use std::collections::BTreeSet;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use crate::types::id::{OfferId, Role};
use crate::types::time::Time;

/// The time for which an offer can be kept without a penalty.
const FREE_MS: u64 = 250;
/// The penalty for each further millisecond. A penalty decreases with the clock.
const PENALTY_FACTOR: u64 = 4;
/// The penalty above which a namespace ranks last.
const TOLERATED_MS: u64 = 20_000;
const PENALTY_MAX_MS: u64 = 60_000;

/// The ages of the namespaces' offers, and the penalties for earlier ones.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hoarding {
    #[serde(rename = "o")]
    made_at: OrdMap<OfferId, Time>,
    #[serde(rename = "p")]
    penalties: OrdMap<Role, Penalty>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Penalty {
    /// The time up to which offers are charged. Offers that are kept together count once.
    #[serde(rename = "c")]
    charged_to: Time,
    /// When the penalty reaches zero.
    #[serde(rename = "u")]
    until: Time,
}

impl Hoarding {
    /// Returns whether it has neither offers nor penalties.
    pub fn is_empty(&self) -> bool {
        self.made_at.is_empty() && self.penalties.is_empty()
    }

    /// Records an offer to a framework of a namespace.
    pub(crate) fn begin(&mut self, offer: OfferId, now: Time) {
        self.made_at.insert(offer, now);
    }

    /// Charges the role for an offer that has ended. No scheduler could respond to the leader before `elected_at`.
    pub(crate) fn end(&mut self, offer: OfferId, role: &Role, elected_at: Time, now: Time) {
        let Some(made_at) = self.made_at.remove(&offer) else { return };
        let before = self.penalties.get(role).copied().unwrap_or_default();
        let since = made_at.max(elected_at).after_ms(FREE_MS).max(before.charged_to);
        if now <= since {
            return;
        }
        let added = now.since_ms(since).saturating_mul(PENALTY_FACTOR);
        let until = before.until.max(now).after_ms(added).min(now.after_ms(PENALTY_MAX_MS));
        if self.penalties.insert(role.clone(), Penalty { charged_to: now, until }).is_none() {
            let current = self.penalties.iter().filter(|(_, penalty)| penalty.until > now);
            self.penalties = current.map(|(role, penalty)| (role.clone(), *penalty)).collect();
        }
    }

    /// Returns the roles of the namespaces whose frameworks rank behind all others.
    pub fn demoted(&self, now: Time) -> BTreeSet<&Role> {
        let tolerated = now.after_ms(TOLERATED_MS);
        let demoted = self.penalties.iter().filter(|(_, penalty)| penalty.until > tolerated);
        demoted.map(|(role, _)| role).collect()
    }
}
