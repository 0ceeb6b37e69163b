//! A drain that asks the frameworks of namespaces, through inverse offers, before it kills their tasks.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use super::DrainAgent;
use crate::commands::draft::{Decide, Draft, Reply};
use crate::commands::maintenance::inverse::make_inverse_offers;
use crate::events::agent::consent::DrainConsentRequested;
use crate::model::agent::Agent;
use crate::model::state::State;
use crate::types::id::FrameworkId;
use crate::types::rejection::Rejection;

/// `DRAIN_AGENT`, except that it kills the tasks of a namespace's framework only once that has consented. If a drain
/// is in progress, the frameworks that it waits for keep their responses, and no others are asked.
#[derive(Clone, Debug, PartialEq)]
pub struct DrainWithConsent(pub DrainAgent);

impl DrainWithConsent {
    /// Returns the frameworks that a drain of the agent would wait for, if it started now.
    pub fn frameworks(state: &State, agent: &Agent) -> BTreeSet<FrameworkId> {
        if agent.is_draining() {
            return state.consents_on(agent.id).map(|(framework, _)| framework).collect();
        }
        let tasks = agent.tasks.iter().filter_map(|key| state.tasks.get(key));
        let active = tasks.filter(|task| !task.state.is_terminal()).map(|task| task.key.framework);
        active
            .filter(|id| state.frameworks.get(id).is_some_and(|it| it.tenant().is_some()))
            .collect()
    }
}

impl Decide for DrainWithConsent {
    fn decide(&self, draft: &mut Draft<'_>) -> Result<Reply, Rejection> {
        let agent = self.0.check(draft.state())?;
        let frameworks = Vec::from_iter(Self::frameworks(draft.state(), agent));
        if !agent.is_draining() && !frameworks.is_empty() {
            draft.record(DrainConsentRequested { agent: self.0.agent, frameworks });
        }
        self.0.start(draft);
        make_inverse_offers(draft, Some(&[self.0.agent]));
        Ok(Reply::Done)
    }
}
