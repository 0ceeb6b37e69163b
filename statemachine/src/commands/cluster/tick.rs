//! Fires expired deadlines.

use super::history::prune_history;
use crate::commands::agent::prune::prune_agent;
use crate::commands::agent::removal_limits::Expiry;
use crate::commands::draft::{Decide, Draft, Reply};
use crate::commands::framework::disconnect::{expire, mark_absent};
use crate::events::offer::OffersRescinded;
use crate::types::deadline::Deadline;
use crate::types::rejection::Rejection;

/// The maximum number of deadlines that one tick fires. The next tick fires the rest.
pub const DEADLINES_PER_TICK_MAX: usize = 1000;

/// The number of events that ends a tick. Each task of an unreachable agent adds one, and journal entries are limited
/// in size.
const EVENTS_PER_TICK: usize = 20_000;

/// Fires the deadlines that have expired.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tick;

impl Decide for Tick {
    fn decide(&self, draft: &mut Draft<'_>) -> Result<Reply, Rejection> {
        let now = draft.context().now;
        let due: Vec<Deadline> = draft
            .state()
            .deadlines
            .iter()
            .take_while(|(at, _)| *at <= now)
            .take(DEADLINES_PER_TICK_MAX)
            .map(|(_, deadline)| *deadline)
            .collect();
        let mut expired = Vec::new();
        let mut agent_expiry = Expiry::default();
        for deadline in due {
            if draft.len() >= EVENTS_PER_TICK {
                break;
            }
            match deadline {
                Deadline::FrameworkAbsent(id) => mark_absent(draft, id),
                Deadline::FrameworkFailover(id) => expire(draft, id),
                Deadline::AgentReregister(id) => agent_expiry.of(draft, id),
                Deadline::AgentForgotten(id) => prune_agent(draft, id),
                Deadline::OfferExpiry(id) => expired.push(id),
                Deadline::HistoryForgotten => prune_history(draft),
            }
        }
        agent_expiry.finish(draft);
        expired.retain(|offer| draft.state().offers.contains_key(offer));
        if !expired.is_empty() {
            draft.record(OffersRescinded { offers: expired });
        }
        Ok(Reply::Done)
    }
}
