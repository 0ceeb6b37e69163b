//! Oversubscription: allocated but unused resources are offered as revocable.
//!
//! The agent sends its estimate at registration and on every change. Its revocable total is that estimate, plus
//! any excess that is still used or offered.

use serde::{Deserialize, Serialize};

use super::Agent;
use crate::command::Decide;
use crate::draft::{Draft, Reply};
use crate::effect::Effect;
use crate::event::Apply;
use crate::id::{AgentId, Session};
use crate::rejection::Rejection;
use crate::resources::{Resource, Resources};
use crate::state::State;
use crate::time::Time;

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

/// An agent's oversubscription estimate changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentOversubscribed {
    /// The agent's number.
    #[serde(rename = "i")]
    pub id: AgentId,
    /// Total revocable resources.
    #[serde(rename = "r")]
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

impl Agent {
    /// Returns the non-revocable part of the total.
    pub fn firm(&self) -> Resources {
        self.total.filtered(|resource| !resource.revocable)
    }

    /// Recomputes the revocable part of the total.
    pub(crate) fn fit_revocable(&mut self) {
        let revocable = self.revocable();
        let mut total = self.firm();
        total.add_all(&revocable);
        self.total = total;
    }

    /// Returns the revocable total: the estimate, plus used or offered resources in excess of it.
    pub(crate) fn revocable(&self) -> Resources {
        let mut allocated = self.used.filtered(|resource| resource.revocable);
        allocated.add_all(&self.offered.filtered(|resource| resource.revocable));
        self.estimate.united(&allocated)
    }
}

impl Apply for AgentOversubscribed {
    fn apply(&self, state: &mut State, _at: Time, effects: &mut Vec<Effect>) {
        let known = state.agents.get(&self.id);
        if known.is_some_and(|agent| !self.estimate.contains(&agent.estimate)) {
            state.rescind_revocable(self.id, effects);
        }
        state.recount(self.id, |agent| {
            agent.estimate = self.estimate.clone();
            agent.fit_revocable();
        });
    }
}

impl State {
    /// Rescinds an agent's offers of revocable resources.
    fn rescind_revocable(&mut self, agent: AgentId, effects: &mut Vec<Effect>) {
        let Some(agent) = self.agents.get(&agent) else { return };
        let is_revocable = |offer: &&_| {
            let offer = self.offers.get(*offer);
            offer.is_some_and(|offer| offer.resources.iter().any(|resource| resource.revocable))
        };
        let offers: Vec<_> = agent.offers.iter().filter(is_revocable).copied().collect();
        for offer in offers {
            self.rescind(offer, effects);
        }
    }
}

#[cfg(test)]
mod tests;
