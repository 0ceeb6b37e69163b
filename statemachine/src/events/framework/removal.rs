//! Events that disconnect or remove a framework.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use imbl::Vector;
use serde::{Deserialize, Serialize};

use crate::events::apply::Apply;
use crate::model::agent::lifecycle::Lingering;
use crate::model::effect::{Directive, Effect, FrameworkMessage, OperatorMessage};
use crate::model::framework::CompletedFramework;
use crate::model::state::State;
use crate::types::connection::Connection;
use crate::types::id::{AgentId, FrameworkId, Role};
use crate::types::resources::Resources;
use crate::types::status::{Reason, Status, TaskState};
use crate::types::time::Time;

/// A framework disconnected. Its offers are removed, and it is removed at `until` unless it resubscribes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FrameworkDisconnected {
    /// The framework's number.
    #[serde(rename = "i")]
    pub id: FrameworkId,
    /// When the failover timeout expires.
    #[serde(rename = "u")]
    pub until: Time,
}

impl Apply for FrameworkDisconnected {
    fn apply(&self, state: &mut State, at: Time, effects: &mut Vec<Effect>) {
        // Closes a half-open stream that may remain.
        state.send(self.id, FrameworkMessage::Closed, effects);
        state.connect_framework(self.id, Connection::Disconnected { until: self.until });
        let Some(framework) = state.framework_mut(self.id) else {
            return;
        };
        framework.disconnected_at = Some(at);
        for offer in framework.offers.clone() {
            state.remove_offer(offer);
        }
        state.book.filters.clear_framework(self.id, None);
        state.remove_inverse_offers(self.id, false);
    }
}

/// A framework was removed: its tasks are killed and it cannot resubscribe. Each agent reports later that the
/// containers have stopped ([`crate::framework::FrameworkStopped`]).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FrameworkRemoved {
    /// The framework's number.
    #[serde(rename = "i")]
    pub id: FrameworkId,
    /// Agents that may still run its containers and will report when they have stopped. Until then, its resources there
    /// remain in use.
    #[serde(rename = "l", default, skip_serializing_if = "Vec::is_empty")]
    pub lingers: Vec<AgentId>,
}

/// Returns the role and resources of a framework's tasks and executors, by agent. Those on an unreachable agent are
/// included.
pub(crate) fn held_by(state: &State, id: FrameworkId) -> BTreeMap<AgentId, Vec<(Role, Resources)>> {
    let is_lost = |agent: &AgentId| state.agents.get(agent).is_none_or(|agent| !agent.counts());
    let tasks = state
        .tasks_of(id)
        .filter(|task| !task.state.is_terminal())
        .map(|task| (task.agent, task.holds(), &task.role, &task.resources));
    let executors = state.executors.values().filter(|executor| executor.key.framework == id);
    let executors = executors
        .map(|executor| (executor.key.agent, executor.holds, &executor.role, &executor.resources));
    let mut held: BTreeMap<AgentId, Vec<_>> = BTreeMap::new();
    for (agent, holds, role, resources) in tasks.chain(executors) {
        let held = held.entry(agent).or_default();
        if holds || is_lost(&agent) {
            held.push((role.clone(), resources.clone()));
        }
    }
    held
}

impl Apply for FrameworkRemoved {
    fn apply(&self, state: &mut State, at: Time, effects: &mut Vec<Effect>) {
        let Some(framework) = state.frameworks.get(&self.id).cloned() else {
            return;
        };
        state.send(self.id, FrameworkMessage::Closed, effects);
        for offer in &framework.offers {
            state.remove_offer(*offer);
        }
        let mut held = held_by(state, self.id);
        let agents = end_all(state, self.id, at, effects);
        for agent in &self.lingers {
            let (wire_id, holds) =
                (framework.wire_id.clone(), held.remove(agent).unwrap_or_default());
            state.linger(*agent, self.id, Lingering { wire_id, holds });
        }
        for agent in agents {
            let directive = Directive::ShutdownFramework {
                framework: framework.wire_id.clone(),
                number: state.cluster.events,
            };
            state.direct(agent, directive, effects);
        }
        let operations: Vec<_> = state.operations_of(self.id).map(|it| it.key.clone()).collect();
        for key in operations {
            state.untrack_operation(&key);
        }
        state.book.filters.clear_framework(self.id, None);
        state.remove_inverse_offers(self.id, true);
        state.book.retain_roles(self.id, &[]);
        state.remove_deadline(self.id);
        complete(state, self.id, at, effects);
    }
}

/// Terminates all tasks and executors of a framework, and returns their agents. Operators are notified, but no status
/// update is sent, because the framework is gone.
fn end_all(
    state: &mut State,
    framework: FrameworkId,
    at: Time,
    effects: &mut Vec<Effect>,
) -> BTreeSet<AgentId> {
    let mut agents = BTreeSet::new();
    let tasks: Vec<_> = state.tasks_of(framework).cloned().collect();
    for task in tasks {
        agents.insert(task.agent);
        let status = Arc::new(Status::by_master(
            TaskState::Killed,
            Reason::FRAMEWORK_REMOVED,
            "Framework has been removed",
            at,
        ));
        if !task.state.is_terminal() {
            let killed = state.advance(&task.key, &status, TaskState::Killed);
            let message = killed.map(|(killed, _)| OperatorMessage::TaskUpdated(killed, status));
            effects.extend(message.map(Effect::Operators));
        }
        state.complete_task(&task.key);
    }
    let executors: Vec<_> =
        state.executors.keys().filter(|key| key.framework == framework).cloned().collect();
    for key in executors {
        agents.insert(key.agent);
        state.end_executor(&key);
    }
    agents
}

fn complete(state: &mut State, id: FrameworkId, at: Time, effects: &mut Vec<Effect>) {
    let Some(mut framework) = state.take_framework(id) else {
        return;
    };
    if !framework.outcomes.is_empty() {
        // A removed framework cannot retry calls.
        Arc::make_mut(&mut framework).outcomes = Vector::new();
    }
    effects.push(Effect::Operators(OperatorMessage::FrameworkRemoved(framework.clone())));
    state.note_history(at, state.cluster.retention.completed_framework_age_ms);
    state.completed_frameworks.push_back(Arc::new(CompletedFramework { framework, ended_at: at }));
    while state.completed_frameworks.len() > state.cluster.retention.completed_frameworks as usize {
        let position = first_to_prune(state);
        state.completed_frameworks.remove(position);
    }
}

/// Returns the position of the oldest completed framework of the namespace that has the most, so that one namespace cannot
/// displace the history of the others. The frameworks outside namespaces count as one.
fn first_to_prune(state: &State) -> usize {
    let mut groups = BTreeMap::new();
    for (position, completed) in state.completed_frameworks.iter().enumerate() {
        groups.entry(completed.framework.tenant()).or_insert((0_usize, Reverse(position))).0 += 1;
    }
    groups.into_values().max().map_or(0, |(_, Reverse(position))| position)
}

/// A removed framework's containers on an agent stopped, which frees their resources.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FrameworkStopped {
    /// The framework's number.
    #[serde(rename = "i")]
    pub id: FrameworkId,
    /// The agent.
    #[serde(rename = "a")]
    pub agent: AgentId,
}

impl Apply for FrameworkStopped {
    fn apply(&self, state: &mut State, _at: Time, _effects: &mut Vec<Effect>) {
        state.settle(self.agent, self.id);
    }
}
