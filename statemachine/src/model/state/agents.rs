//! Updates of agents that several events share.

use std::sync::Arc;

use super::State;
use crate::model::agent::Agent;
use crate::model::effect::{Directive, Effect, FrameworkMessage};
use crate::model::task::Task;
use crate::types::connection::Connection;
use crate::types::deadline::Deadline;
use crate::types::id::{AgentId, EventNumber};
use crate::types::time::Time;

impl Agent {
    /// Returns the directive that sends the agent its checkpointed resources.
    pub(crate) fn resources_directive(&self, number: EventNumber) -> Directive {
        Directive::Resources { total: self.firm(), destroyed: self.destroyed.clone(), number }
    }
}

impl State {
    /// Returns the agent for modification (copy on write).
    pub(crate) fn agent_mut(&mut self, agent: AgentId) -> Option<&mut Agent> {
        self.agents.get_mut(&agent).map(Arc::make_mut)
    }

    /// Sends `directive` if the agent is connected. Directives that must not be lost are derived again when it
    /// re-registers ([`crate::events::outstanding`]).
    pub(crate) fn direct(&self, agent: AgentId, directive: Directive, effects: &mut Vec<Effect>) {
        if let Some(session) = self.agents.get(&agent).and_then(|it| it.session()) {
            effects.push(Effect::Agent { to: agent, session, directive });
        }
    }

    /// Removes an agent and its deadline from the state.
    pub(crate) fn remove_agent_record(&mut self, agent: AgentId) {
        self.remove_from_sums(agent);
        self.book.turns.remove_agent(agent);
        self.emptied.remove(&agent);
        self.maintenance.agents.remove(&agent);
        let Some(agent) = self.agents.remove(&agent) else {
            return;
        };
        if let Some(process) = &agent.first_process {
            self.agent_processes.remove(process);
        }
        if let Some(until) = agent.connection.deadline() {
            self.deadlines.remove(&(until, Deadline::AgentReregister(agent.id)));
        }
    }

    /// Sets an agent's connection state and the corresponding deadline.
    pub(crate) fn connect_agent(&mut self, agent: AgentId, connection: Connection) {
        let Some(changed) = self.agent_mut(agent) else {
            return;
        };
        let before = std::mem::replace(&mut changed.connection, connection);
        changed.spared = None;
        if let Some(until) = before.deadline() {
            self.deadlines.remove(&(until, Deadline::AgentReregister(agent)));
        }
        if let Some(until) = connection.deadline() {
            self.deadlines.insert((until, Deadline::AgentReregister(agent)));
        }
    }

    /// Counts a re-registration. Call before the agent's state changes.
    pub(crate) fn count_return(&mut self, id: AgentId) {
        self.agent_counts.reregistered += 1;
        let was_scheduled = self.agents.get(&id).is_some_and(|agent| {
            agent.unreachable_since.is_none()
                && matches!(agent.connection, Connection::Disconnected { .. })
        });
        self.agent_counts.canceled += u64::from(was_scheduled);
    }

    /// Counts a transition to unreachable. Call before the agent's state changes.
    pub(crate) fn count_loss(&mut self, id: AgentId) {
        let connection = self.agents.get(&id).map(|agent| agent.connection);
        if matches!(connection, Some(Connection::Awaited { .. })) {
            self.agent_counts.unrecovered += 1;
        } else {
            self.agent_counts.unreachable += 1;
        }
    }

    /// Records the time of a removal, retaining the latest `counted` for the rate limit.
    pub(crate) fn note_removal(&mut self, at: Time, counted: u32) {
        let removals = &mut self.cluster.removals;
        removals.push_back(at);
        while removals.len() > counted as usize {
            removals.pop_front();
        }
    }

    /// Removes an agent with its executors and offers permanently. Terminal tasks are retained until their framework
    /// acknowledges the terminal update.
    pub(crate) fn dismiss(&mut self, agent: AgentId, effects: &mut Vec<Effect>) {
        self.rescind_agent(agent, effects);
        self.rescind_inverse_offers(agent, effects);
        self.withdraw_consents(agent, effects);
        let executors: Vec<_> =
            self.executors_on(agent).map(|executor| executor.key.clone()).collect();
        for key in executors {
            self.end_executor(&key);
        }
        self.drop_lingering(agent);
        self.lose_operations(agent, effects);
        self.remove_agent_record(agent);
        self.book.filters.clear_agent(agent);
        self.broadcast(&FrameworkMessage::Failed { agent, executor: None }, effects);
    }

    /// Iterates over the tasks that a drain of an agent waits for. A terminal one counts until its update is acknowledged,
    /// as in Mesos, unless it is a namespace's: no team may delay a drain by its absence.
    pub fn tasks_holding<'a>(&'a self, agent: &'a Agent) -> impl Iterator<Item = &'a Arc<Task>> {
        let tasks = agent.tasks.iter().filter_map(|key| self.tasks.get(key));
        tasks.filter(|it| !it.state.is_terminal() || self.tenant_of(it.key.framework).is_none())
    }

    /// Returns whether an agent is draining and has become empty.
    pub(crate) fn is_emptied(&self, agent: &Agent) -> bool {
        agent.is_draining()
            && agent.operations.is_empty()
            && agent.lingering.is_empty()
            && self.tasks_holding(agent).next().is_none()
    }

    /// Queues a draining agent for the transition to drained if it is now empty. Call after ending or removing a task,
    /// an operation or lingering resources.
    pub(crate) fn note_emptied(&mut self, agent: AgentId) {
        if self.agents.get(&agent).is_some_and(|agent| self.is_emptied(agent)) {
            self.emptied.insert(agent);
        }
    }

    /// Returns whether a directive was based on stale state and discarded when its agent was adopted.
    pub fn is_directive_discarded(&self, agent: AgentId, directive: EventNumber) -> bool {
        let adoption = self.agents.get(&agent).and_then(|agent| agent.adoption);
        adoption.is_some_and(|it| it.fork < directive && directive < it.through)
            && self.cluster.epoch_that_skipped(directive).is_none()
    }
}
