//! Keeps the resources of a removed framework allocated until the agent reports that its containers have stopped
//! (`docs/internals/decisions/state-machine.md#framework-removal`).

use std::sync::Arc;

use imbl::OrdMap;

use super::State;
use crate::model::agent::lifecycle::Lingering;
use crate::types::id::{AgentId, FrameworkId};

impl State {
    /// Keeps the resources of a removed framework allocated, because its containers may still run on the agent.
    pub(crate) fn linger(
        &mut self,
        id: AgentId,
        framework: FrameworkId,
        lingering_resources: Lingering,
    ) {
        let Some(agent) = self.agent_mut(id) else { return };
        let counts = agent.counts();
        let lingering_resources = Arc::new(lingering_resources);
        agent.lingering.insert(framework, lingering_resources.clone());
        // Removing the framework's tasks may have queued the agent as drained.
        self.emptied.remove(&id);
        for (role, allocated) in lingering_resources.holds.iter().filter(|_| counts) {
            self.keep(id, framework, role, allocated);
        }
    }

    /// Releases the resources of a removed framework whose containers have stopped.
    pub(crate) fn settle(&mut self, id: AgentId, framework: FrameworkId) {
        let Some(agent) = self.agent_mut(id) else { return };
        let counts = agent.counts();
        let Some(lingering_resources) = agent.lingering.remove(&framework) else { return };
        for (role, allocated) in lingering_resources.holds.iter().filter(|_| counts) {
            self.release_used(id, framework, role, allocated);
        }
        self.book.retain_roles(framework, &[]);
        self.note_emptied(id);
    }

    /// Releases all lingering resources of an agent that is being removed.
    pub(crate) fn drop_lingering(&mut self, id: AgentId) {
        for (framework, _) in self.lingering_on(id) {
            self.settle(id, framework);
        }
    }

    /// Releases lingering resources while the agent is unreachable. Call before it is marked unreachable.
    pub(crate) fn suspend_lingering(&mut self, id: AgentId) {
        for (framework, lingering_resources) in self.lingering_on(id) {
            for (role, allocated) in &lingering_resources.holds {
                self.release_used(id, framework, role, allocated);
            }
        }
    }

    /// Allocates lingering resources again when an unreachable agent re-registers. Those of a task that the agent did
    /// not report at once may have been reallocated ([`State::may_return`]).
    pub(crate) fn restore_lingering(&mut self, id: AgentId) {
        for (framework, lingering_resources) in self.lingering_on(id) {
            let mut holds = Vec::new();
            for (role, allocated) in &lingering_resources.holds {
                if self.agents.get(&id).is_some_and(|agent| agent.has_free(allocated)) {
                    self.keep(id, framework, role, allocated);
                    holds.push((role.clone(), allocated.clone()));
                }
            }
            let lingering_resources =
                Lingering { wire_id: lingering_resources.wire_id.clone(), holds };
            if let Some(agent) = self.agent_mut(id) {
                agent.lingering.insert(framework, Arc::new(lingering_resources));
            }
        }
    }

    fn lingering_on(&self, id: AgentId) -> OrdMap<FrameworkId, Arc<Lingering>> {
        self.agents.get(&id).map_or_default(|agent| agent.lingering.clone())
    }
}
