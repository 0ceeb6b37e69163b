//! Records the offers of an allocation cycle.

use crate::allocator::cycle;
use crate::allocator::cycle::Allocate;
use crate::allocator::exclusions::Exclusions;
use crate::allocator::proposal::ProposeOffers;
use crate::commands::Command;
use crate::commands::agent::drain::finish_drains;
use crate::commands::draft::{Decide, Decision, Draft, Reply};
use crate::commands::maintenance::inverse::make_inverse_offers;
use crate::events::offer::OffersMade;
use crate::model::context::Context;
use crate::model::offer::OfferSpec;
use crate::model::state::State;
use crate::types::id::OfferId;
use crate::types::rejection::Rejection;

/// The timeout of the offers to a namespace's frameworks, unless `--offer-timeout` is shorter.
pub const TENANT_OFFER_TIMEOUT_MS: u64 = 10_000;

impl Allocate {
    /// Records the offers and inverse offers of this cycle.
    fn record(&self, draft: &mut Draft<'_>, offers: Vec<OfferSpec>, is_cut_short: bool) -> Reply {
        let (now, timeout) = (draft.context().now, draft.context().settings.offer_timeout_ms);
        let (of_tenants, others): (Vec<_>, Vec<_>) =
            offers.into_iter().partition(|it| draft.state().tenant_of(it.framework).is_some());
        let shorter = timeout.unwrap_or(u64::MAX).min(TENANT_OFFER_TIMEOUT_MS);
        for (offers, timeout) in [(others, timeout), (of_tenants, Some(shorter))] {
            if !offers.is_empty() {
                let until = timeout.map(|after| now.after_ms(after));
                let first = Some(OfferId(draft.state().cluster.offers));
                draft.record(OffersMade { offers, until, first });
            }
        }
        make_inverse_offers(draft, self.agents.as_deref());
        if is_cut_short { Reply::Unfinished } else { Reply::Done }
    }
}

impl Exclusions {
    /// Decides an `Allocate` or a `ProposeOffers` as [`decide`](crate::LeaderSettings::decide) does, but offers no excluded agent.
    /// Returns `None` for any other command.
    pub fn decide(
        &self,
        state: &mut State,
        context: &Context,
        command: &Command,
    ) -> Option<Decision> {
        let mut draft = Draft::new(state, context);
        let reply = if let Command::Allocate(cycle) = command {
            self.allocate(&mut draft, cycle)
        } else if let Command::ProposeOffers(proposed) = command {
            self.propose(&mut draft, proposed)
        } else {
            return None;
        };
        finish_drains(&mut draft);
        Some(draft.finish(reply))
    }

    fn allocate(&self, draft: &mut Draft<'_>, cycle: &Allocate) -> Reply {
        let scope = (cycle.agents.as_deref(), &cycle.busy);
        let (offers, is_cut_short) =
            cycle::run(draft.state(), draft.context(), scope, self, &mut ());
        cycle.record(draft, offers, is_cut_short)
    }

    fn propose(&self, draft: &mut Draft<'_>, proposed: &ProposeOffers) -> Reply {
        let (offers, is_cut_short) = proposed.validate(draft.state(), draft.context(), self);
        proposed.cycle.record(draft, offers, is_cut_short)
    }
}

impl Decide for Allocate {
    fn decide(&self, draft: &mut Draft<'_>) -> Result<Reply, Rejection> {
        Ok(Exclusions::default().allocate(draft, self))
    }
}

impl Decide for ProposeOffers {
    fn decide(&self, draft: &mut Draft<'_>) -> Result<Reply, Rejection> {
        Ok(Exclusions::default().propose(draft, self))
    }
}
