//! The agents that report that they cannot run tasks, and are therefore not offered.
//!
//! A report belongs to a session and is not replicated: an agent repeats it to each new leader.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use protocol::agents::HealthFault;
use protocol::explanation::Explanation;
use serde::Serialize;
use statemachine::allocator::Allocate;
use statemachine::{AgentId, Session, State};

/// The current fault of each agent session that has one. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct AgentFaults(Arc<Mutex<BTreeMap<Session, HealthFault>>>);

/// An agent that cannot run tasks, as the API lists it.
#[derive(Debug, Serialize)]
pub(crate) struct UnhealthyAgent {
    pub(crate) agent_id: String,
    pub(crate) hostname: String,
    pub(crate) cause: String,
    pub(crate) message: String,
}

impl AgentFaults {
    /// Replaces a session's fault, and drops those of sessions that are not open.
    pub(crate) fn set(
        &self,
        session: Session,
        fault: Option<HealthFault>,
        is_open: impl Fn(Session) -> bool,
    ) {
        let mut faults = self.lock();
        faults.remove(&session);
        faults.extend(fault.map(|fault| (session, fault)));
        faults.retain(|session, _| is_open(*session));
    }

    /// Lists the connected agents that have a fault.
    pub(crate) fn list(&self, state: &State) -> Vec<UnhealthyAgent> {
        let faults = self.lock().clone();
        if faults.is_empty() {
            return Vec::new();
        }
        let unhealthy = state.agents.values().filter_map(|agent| {
            let HealthFault { cause, message } = faults.get(&agent.session()?)?.clone();
            let hostname = agent.description.hostname.to_string();
            Some(UnhealthyAgent { agent_id: state.agent_text(agent.id), hostname, cause, message })
        });
        unhealthy.collect()
    }

    /// Removes the unhealthy agents from an allocation cycle, and returns them.
    pub(super) fn exclude(&self, state: &State, cycle: &mut Allocate) -> Vec<AgentId> {
        let faults = self.lock();
        if faults.is_empty() {
            return Vec::new();
        }
        let is_unhealthy = |id: &mut AgentId| {
            let session = state.agents.get(&*id).and_then(|agent| agent.session());
            session.is_some_and(|it| faults.contains_key(&it))
        };
        let agents = cycle.agents.get_or_insert_with(|| state.agents.keys().copied().collect());
        agents.extract_if(.., is_unhealthy).collect()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Session, HealthFault>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Replaces the verdicts on unhealthy agents, except those that name an offer or an operator's decision.
pub(crate) fn annotate_unhealthy(explanation: &mut Explanation, unhealthy: &[UnhealthyAgent]) {
    let messages: BTreeMap<_, _> = unhealthy.iter().map(|it| (&it.agent_id, &it.message)).collect();
    for agent in explanation.roles.iter_mut().flat_map(|role| &mut role.agents) {
        if let Some(message) = messages.get(&agent.agent_id)
            && !matches!(agent.verdict.as_str(), "OFFERED" | "DEACTIVATED" | "DRAINING" | "DRAINED")
        {
            (agent.verdict, agent.message) =
                ("UNHEALTHY".to_owned(), format!("the agent cannot run tasks: {message}"));
        }
    }
}
