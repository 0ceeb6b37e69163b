//! The allocator: hierarchical dominant resource fairness (DRF) over free resources.
//!
//! - [`AllocatorState`]: allocated, free and total resources, and offer filters.
//! - [`Turns`]: round-robin positions of frameworks that declined an agent.
//! - [`Roster`]: the frameworks that accept offers for each role.
//! - [`allocate`]: offers each agent to the first eligible framework in the role tree.

mod along;
mod bloom;
mod candidate;
mod cycle;
mod explain;
mod filters;
mod framework_sorter;
mod free_resources;
mod held;
mod least;
mod line;
mod lottery;
mod plant;
mod proposal;
mod queue;
mod roster;
mod search;
mod shuffle;
mod state;
#[cfg(test)]
mod tests;
mod trace;
mod tree;
mod turns;
mod words;

#[expect(deprecated, reason = "keeps the released name")]
pub use crate::compat::Book;
pub(crate) use candidate::could_have;
pub use cycle::allocate;
pub(crate) use cycle::{OFFER_BYTES_PER_CYCLE, OFFERS_PER_CYCLE_MAX};
pub use explain::{Inactive, Question, RoleAnswer, Standing, Taken, Verdict, explain};
pub use filters::{Filters, OFFER_FILTERS_MAX, OfferFilter};
pub use held::{Held, Holding};
pub use proposal::{OfferProposal, ProposeOffers, Recipient, changed_between};
pub use roster::Roster;
pub use state::AllocatorState;
pub(crate) use state::exclusive;
pub use trace::{Obstacle, Skip, Step, Trace};
pub(crate) use turns::ClientKey;
pub use turns::{ASKED_MAX, Turns};

use std::collections::BTreeSet;

use crate::command::Decide;
use crate::draft::{Draft, Reply};
use crate::id::{AgentId, OfferId};
use crate::maintenance::ask_back;
use crate::offer::{OfferSpec, OffersMade};
use crate::rejection::Rejection;

/// Offer what is free to whom it is due.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Allocate {
    /// Agents to look at; none for all.
    pub agents: Option<Vec<AgentId>>,
    /// On these pieces add up: nothing is offered before there is as much as anybody wants at least (decision 0041).
    pub busy: BTreeSet<AgentId>,
}

impl Allocate {
    /// What is free on these agents.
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
        ask_back(draft, self.agents.as_deref());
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
