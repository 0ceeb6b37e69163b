//! Oversubscription: allocated but unused resources are offered as revocable.
//!
//! The agent sends its estimate at registration and on every change. Its revocable total is that estimate, plus
//! any excess that is still used or offered.

#[cfg(test)]
mod tests;

use crate::commands::draft::{Decide, Draft, Reply};
use crate::events::agent::registration::AgentOversubscribed;
use crate::types::id::{AgentId, Session};
use crate::types::rejection::Rejection;
use crate::types::resources::{Resource, Resources};

/// Updates an agent's oversubscription estimate.
#[derive(Clone, Debug, PartialEq)]
pub struct Oversubscribe {
    /// The reporting agent.
    pub agent: AgentId,
    /// The session that carried the report.
    pub session: Session,
    /// Total revocable resources, including those already allocated.
    pub estimate: Resources,
}

impl Decide for Oversubscribe {
    fn decide(&self, draft: &mut Draft<'_>) -> Result<Reply, Rejection> {
        let state = draft.state();
        let known = state.agents.get(&self.agent);
        if known.is_none_or(|agent| agent.session() != Some(self.session)) {
            return Err(Rejection::AgentNotConnected(state.agent_text(self.agent).into()));
        }
        check_estimate(&self.estimate)?;
        note_estimate(draft, self.agent, &self.estimate);
        Ok(Reply::Done)
    }
}

/// Rejects an estimate with non-revocable, reserved or shared resources, or with volumes.
pub(super) fn check_estimate(estimate: &Resources) -> Result<(), Rejection> {
    let is_plain = |it: &&Resource| {
        it.revocable && it.reservations.is_empty() && it.disk.is_none() && !it.shared
    };
    match estimate.iter().find(|resource| !is_plain(resource)) {
        None => Ok(()),
        Some(invalid) => Err(Rejection::Invalid(
            format!(
                "oversubscribed resources must be revocable, unreserved and not volumes: {invalid}"
            )
            .into(),
        )),
    }
}

/// Records an agent's estimate if it has changed.
pub(super) fn note_estimate(draft: &mut Draft<'_>, id: AgentId, estimate: &Resources) {
    if draft.state().agents.get(&id).is_some_and(|agent| agent.estimate != *estimate) {
        draft.record(AgentOversubscribed { id, estimate: estimate.clone() });
    }
}
