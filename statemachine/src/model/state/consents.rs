//! Lookups and updates of the consents that drains wait for.

use std::sync::Arc;

use super::State;
use crate::model::effect::Effect;
use crate::model::maintenance::{Consent, Unavailability};
use crate::model::task::Task;
use crate::types::id::{AgentId, FrameworkId};

impl State {
    /// Iterates over the frameworks whose consent the drain of an agent waits for.
    pub fn consents_on(&self, agent: AgentId) -> impl Iterator<Item = (FrameworkId, Consent)> {
        let all = (agent, FrameworkId(0))..=(agent, FrameworkId(u32::MAX));
        self.maintenance.consents.range(all).map(|(key, consent)| (key.1, *consent))
    }

    /// Iterates over a framework's tasks on an agent that are not terminal.
    pub fn active_tasks_on(
        &self,
        agent: AgentId,
        framework: FrameworkId,
    ) -> impl Iterator<Item = &Arc<Task>> {
        let keys = self.agents.get(&agent).into_iter().flat_map(|agent| &agent.tasks);
        let own = keys.filter(move |key| key.framework == framework);
        own.filter_map(|key| self.tasks.get(key)).filter(|task| !task.state.is_terminal())
    }

    /// Returns the period that an inverse offer announces. That of a drain starts with it, or when its maximum grace period ends.
    pub(crate) fn announced_period(&self, key: (AgentId, FrameworkId)) -> Option<Unavailability> {
        if !self.maintenance.consents.contains_key(&key) {
            return self.unavailability(key.0);
        }
        let drain = self.agents.get(&key.0)?.drain.as_ref()?;
        let start = drain.deadline().unwrap_or(drain.started_at);
        let start_ns = i64::try_from(start.0.saturating_mul(1_000_000)).unwrap_or(i64::MAX);
        Some(Unavailability { start_ns, duration_ns: None })
    }

    /// Removes the request for a framework's consent, and rescinds its inverse offer.
    pub(crate) fn withdraw_consent(
        &mut self,
        key: (AgentId, FrameworkId),
        effects: &mut Vec<Effect>,
    ) {
        self.maintenance.consents.remove(&key);
        self.rescind_inverse_offer(key, effects);
    }

    /// Removes the requests of a drain that is over.
    pub(crate) fn withdraw_consents(&mut self, agent: AgentId, effects: &mut Vec<Effect>) {
        let asked: Vec<_> = self.consents_on(agent).map(|(framework, _)| framework).collect();
        for framework in asked {
            self.withdraw_consent((agent, framework), effects);
        }
    }
}
