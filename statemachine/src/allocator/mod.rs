//! The allocator: hierarchical dominant resource fairness (DRF) over free resources.
//!
//! - [`AllocatorState`]: allocated, free and total resources, and offer filters.
//! - [`Turns`]: round-robin positions of frameworks that declined an agent.
//! - [`Roster`]: the frameworks that accept offers for each role.
//! - [`allocate`]: offers each agent to the first eligible framework in the role tree.

mod allocations;
mod bloom;
mod build_tree;
mod candidate;
mod coalescing;
mod cursor;
mod cycle;
mod describe;
mod explain;
mod filters;
mod framework_sorter;
mod free_resources;
mod proposal;
mod queue;
mod roster;
mod rotation;
mod sampler;
mod search;
mod shuffle;
mod siblings;
mod state;
#[cfg(test)]
mod tests;
mod trace;
mod tree;

#[expect(deprecated, reason = "keeps the released name")]
pub use crate::compat::Book;
pub use allocations::{Held, Holding};
pub(crate) use candidate::is_eligible_for;
pub use cycle::allocate;
pub(crate) use cycle::{OFFER_BYTES_PER_CYCLE, OFFERS_PER_CYCLE_MAX};
pub use explain::{Inactive, Question, RoleAnswer, Standing, Taken, Verdict, explain};
pub use filters::{Filters, OFFER_FILTERS_MAX, OfferFilter};
pub use proposal::{OfferProposal, ProposeOffers, Recipient, changed_between};
pub use roster::Roster;
pub(crate) use rotation::ClientKey;
pub use rotation::{ASKED_MAX, Turns};
pub use state::AllocatorState;
pub(crate) use state::exclusive;
pub use trace::{Obstacle, Skip, Step, Trace};

use std::collections::BTreeSet;

use crate::command::Decide;
use crate::draft::{Draft, Reply};
use crate::id::{AgentId, OfferId};
use crate::maintenance::make_inverse_offers;
use crate::offer::{OfferSpec, OffersMade};
use crate::rejection::Rejection;

/// Runs an allocation cycle.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Allocate {
    /// The agents to allocate; none for all.
    pub agents: Option<Vec<AgentId>>,
    /// Agents whose freed resources are coalesced: they are not offered until every framework's minimum is met
    /// (decision 0041).
    pub busy: BTreeSet<AgentId>,
}

impl Allocate {
    /// Returns a cycle limited to these agents.
    pub fn of(agents: Vec<AgentId>) -> Self {
        Self { agents: Some(agents), busy: BTreeSet::new() }
    }

    /// Records the offers and inverse offers of this cycle.
    fn record(&self, draft: &mut Draft<'_>, offers: Vec<OfferSpec>, is_cut_short: bool) -> Reply {
        let context = draft.context();
        if !offers.is_empty() {
            let until = context.settings.offer_timeout_ms.map(|after| context.now.after_ms(after));
            let first = Some(OfferId(draft.state().cluster.offers));
            draft.record(OffersMade { offers, until, first });
        }
        make_inverse_offers(draft, self.agents.as_deref());
        if is_cut_short { Reply::Unfinished } else { Reply::Done }
    }
}

impl Decide for Allocate {
    fn decide(&self, draft: &mut Draft<'_>) -> Result<Reply, Rejection> {
        let context = draft.context();
        let (agents, busy) = (self.agents.as_deref(), &self.busy);
        let (offers, is_cut_short) = cycle::run(draft.state(), context, (agents, busy), &mut ());
        Ok(self.record(draft, offers, is_cut_short))
    }
}
