//! Computes a re-registering agent's total resources and checks that they cover the resources in use.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::register::{Register, key};
use crate::commands::draft::Draft;
use crate::events::framework::removal::FrameworkStopped;
use crate::events::task::status::{ExecutorEnded, TaskUpdated};
use crate::model::agent::Agent;
use crate::model::agent::lifecycle::Lingering;
use crate::model::allocation::state::exclusive;
use crate::model::state::State;
use crate::model::task::Task;
use crate::types::id::{AgentId, TaskKey};
use crate::types::rejection::Rejection;
use crate::types::resources::Resources;
use crate::types::status::{Reason, Status, TaskState};

/// Applies the dynamic reservations and volumes in `previous` to the resources configured by the agent's flags.
pub(crate) fn convert(mut total: Resources, previous: &Resources) -> Result<Resources, Rejection> {
    for converted in previous.converted() {
        if !total.take(&converted.original()) {
            let reason = format!(
                "the agent's resources no longer cover its reservations and volumes: {converted}"
            );
            return Err(Rejection::Invalid(reason.into()));
        }
        total.add(converted);
    }
    Ok(total)
}

/// Terminates these tasks and all executors of an agent, so that its total can shrink below what they used.
pub(super) fn release(draft: &mut Draft<'_>, agent: AgentId, tasks: Vec<(TaskKey, TaskState)>) {
    for (key, latest) in tasks {
        let message = "Task terminated before its agent restarted with fewer resources";
        let status =
            Status::by_master(latest, Reason::AGENT_REREGISTERED, message, draft.context().now);
        draft.record(TaskUpdated { key, status: Arc::new(status), latest });
    }
    let executors: Vec<_> = draft.state().executors_on(agent).map(|it| it.key.clone()).collect();
    for key in executors {
        draft.record(ExecutorEnded { key, status: -1 });
    }
}

impl Register {
    /// Returns the reported terminal state of every active task, if nothing runs on the agent, as after a reboot.
    pub(super) fn all_ended(
        &self,
        state: &State,
        agent: &Agent,
    ) -> Option<Vec<(TaskKey, TaskState)>> {
        let is_idle = self.executors.is_empty()
            && self.running.is_empty()
            && self.tasks.iter().all(|report| report.state.is_terminal());
        if !is_idle {
            return None;
        }
        let reports = self.tasks.iter();
        let reported: BTreeMap<_, _> = reports
            .filter_map(|it| Some((key(state, &it.framework, &it.task)?, it.state)))
            .collect();
        let tasks = agent.tasks.iter().filter_map(|key| state.tasks.get(key));
        let active =
            tasks.filter(|task| !task.state.is_terminal() && task.state != TaskState::Unreachable);
        active.map(|task| Some((task.key.clone(), *reported.get(&task.key)?))).collect()
    }

    /// Returns the agent's total, including dynamic reservations and volumes, after a possible change of its flags. The
    /// total must still cover the resources in use.
    pub(super) fn carry_over(&self, state: &State, agent: &Agent) -> Result<Resources, Rejection> {
        let resources = &self.description.resources;
        if agent.description.resources == *resources {
            return Ok(agent.firm());
        }
        let total = convert(resources.clone(), &agent.total)?;
        let used = self.still_used(state, agent);
        let mut remaining = total.clone();
        if !exclusive(&used).filter(|it| !it.revocable).all(|resource| remaining.take(resource)) {
            let reason = format!(
                "the agent's resources {total} no longer cover the resources in use: {used}"
            );
            return Err(Rejection::Invalid(reason.into()));
        }
        Ok(total)
    }

    /// Returns the unreachable tasks that the agent still runs, each with its reported state.
    pub(super) fn returning<'a>(
        &'a self,
        state: &'a State,
        agent: AgentId,
    ) -> impl Iterator<Item = (&'a Arc<Task>, TaskState)> {
        let alive = self.tasks.iter().filter(|report| !report.state.is_terminal());
        alive.filter_map(move |report| {
            let task = state.tasks.get(&key(state, &report.framework, &report.task)?)?;
            let was_lost = task.agent == agent && task.state == TaskState::Unreachable;
            was_lost.then_some((task, report.state))
        })
    }

    /// Returns the resources in use on a re-registering agent, including tasks and executors that were released while
    /// it was unreachable.
    fn still_used(&self, state: &State, agent: &Agent) -> Resources {
        let mut used = agent.used.clone();
        self.returning(state, agent.id).for_each(|(task, _)| used.add_all(&task.resources));
        for executor in state.executors_on(agent.id).filter(|executor| !executor.holds) {
            used.add_all(&executor.resources);
        }
        for lingering in agent.lingering.values() {
            let held = lingering.holds.iter().map(|(_, held)| held);
            match (agent.counts(), self.runs(lingering)) {
                (true, false) => held.for_each(|held| used.remove_all(held)),
                (false, true) => held.for_each(|held| used.add_all(held)),
                (true, true) | (false, false) => {}
            }
        }
        used
    }

    /// Releases the resources of removed frameworks that the agent no longer runs, or whose termination it would not
    /// report.
    pub(crate) fn settle_stopped(&self, agent: &Agent, draft: &mut Draft<'_>) {
        for (id, lingering) in &agent.lingering {
            if !self.runs(lingering) {
                draft.record(FrameworkStopped { id: *id, agent: agent.id });
            }
        }
    }

    fn runs(&self, lingering: &Lingering) -> bool {
        self.description.tells_stops && self.running.contains(&lingering.wire_id)
    }
}
