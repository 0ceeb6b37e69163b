//! Replays external events in the simulation: framework, agent and operator changes.

use statemachine::agent::{self, AgentReregistered};
use statemachine::framework::{FrameworkResubscribed, FrameworkSubscribed, FrameworkUpdated};
use statemachine::task::ExecutorEnded;
use statemachine::{AgentId, Event, FrameworkId, Role, TaskKey, TaskState};

use super::simulate::Simulation;

impl Simulation<'_> {
    /// Returns the roles for which a framework has no pending runs.
    fn idle(&self, framework: FrameworkId, roles: &[Role]) -> Vec<Role> {
        let waits = |role: &&Role| !self.waiting.contains_key(&(framework, (*role).clone()));
        roles.iter().filter(waits).cloned().collect()
    }

    /// Applies a recorded external event. Frameworks stay until all their runs have finished, and leader changes are
    /// ignored.
    pub(super) fn take(&mut self, event: &Event) {
        let builtin = &self.record.script.frameworks;
        match event {
            // The simulated scheduler keeps its subscription current, and ends its own executors.
            Event::FrameworkResubscribed(FrameworkResubscribed { id, .. })
            | Event::FrameworkUpdated(FrameworkUpdated { id, .. })
                if builtin.contains(id) => {}
            Event::ExecutorEnded(event) if builtin.contains(&event.key.framework) => {}
            Event::AgentOversubscribed(event)
                if !builtin.is_empty() && self.state.agents.contains_key(&event.id) =>
            {
                self.apply_event(event.clone());
            }
            Event::FrameworkSubscribed(event) => {
                let suppressed = self.idle(event.id, &event.description.roles);
                self.apply_event(FrameworkSubscribed { suppressed, ..event.clone() });
            }
            Event::FrameworkResubscribed(event) => {
                let suppressed = self.idle(event.id, &event.description.roles);
                let (event, discarded) = (event.clone(), Vec::new());
                self.apply_event(FrameworkResubscribed { suppressed, discarded, ..event });
            }
            Event::FrameworkUpdated(event) => {
                let suppressed = self.idle(event.id, &event.description.roles);
                let (event, rescinded) = (event.clone(), Vec::new());
                self.apply_event(FrameworkUpdated { suppressed, rescinded, ..event });
            }
            Event::FrameworkRemoved(event) => {
                let ended = self.state.executors.keys().filter(|key| key.framework == event.id);
                for key in ended.cloned().collect::<Vec<_>>() {
                    self.apply_event(ExecutorEnded { key, status: 0 });
                }
            }
            Event::ExecutorEnded(event) => self.apply_event(event.clone()),
            Event::WeightsUpdated(event) => {
                let mut event = event.clone();
                event.weights.retain(|(role, _)| !self.fixed.contains(role));
                self.apply_event(event);
            }
            Event::QuotasUpdated(event) => {
                let mut event = event.clone();
                event.quotas.retain(|(role, _)| !self.fixed.contains(role));
                self.apply_event(event);
            }
            Event::AgentRegistered(agent::AgentRegistered { id, .. })
            | Event::AgentReregistered(agent::AgentReregistered { id, .. })
            | Event::AgentDisconnected(agent::AgentDisconnected { id, .. })
            | Event::AgentDeactivated(agent::AgentDeactivated { id, .. })
            | Event::AgentReactivated(agent::AgentReactivated { id, .. })
            | Event::AgentDraining(agent::AgentDraining { id, .. })
            | Event::AgentUnreachable(agent::AgentUnreachable { id, .. })
            | Event::AgentUnregistered(agent::AgentUnregistered { id, .. })
            | Event::AgentGone(agent::AgentGone { id, .. })
                if self.gone.contains(id) => {}
            Event::AgentReregistered(event) => self.reregister(event),
            Event::AgentDeactivated(_)
            | Event::AgentDisconnected(_)
            | Event::AgentReactivated(_)
            | Event::AgentRegistered(_) => self.apply_event(event.clone()),
            Event::AgentUnreachable(it) => {
                self.suspend_tasks(it.id);
                self.apply_event(event.clone());
            }
            Event::AgentDraining(agent::AgentDraining { id, .. })
            | Event::AgentUnregistered(agent::AgentUnregistered { id, .. })
            | Event::AgentGone(agent::AgentGone { id, .. }) => {
                self.lose_tasks(*id);
                self.apply_event(event.clone());
            }
            _ => {}
        }
    }

    /// Marks the runs that really were on an agent unreachable, and requeues the others.
    fn suspend_tasks(&mut self, agent: AgentId) {
        self.evacuate(agent);
        for (key, run) in self.running_on(agent) {
            if self.was_on(run, agent) {
                self.runs[run].release(self.now);
                self.set_task_state(&key, TaskState::Unreachable);
            } else {
                self.stop(&key);
                self.requeue(run);
            }
        }
    }

    /// Reregisters an agent with its simulated resources, ignoring recorded reservations, and resumes its runs.
    fn reregister(&mut self, event: &AgentReregistered) {
        let Some(agent) = self.state.agents.get(&event.id) else { return };
        if !agent.is_reachable() {
            let total = agent.total.filtered(|it| !it.revocable);
            self.apply_event(AgentReregistered { total, ..event.clone() });
            for (key, run) in self.running_on(event.id) {
                self.runs[run].hold(self.now);
                self.set_task_state(&key, TaskState::Running);
            }
        }
    }

    fn running_on(&self, agent: AgentId) -> Vec<(TaskKey, usize)> {
        let tasks = self.state.agents.get(&agent).into_iter().flat_map(|agent| &agent.tasks);
        tasks.filter_map(|key| Some((key.clone(), *self.running.get(key)?))).collect()
    }

    fn lose_tasks(&mut self, agent: AgentId) {
        self.evacuate(agent);
        let tasks = self.state.agents.get(&agent).map_or_default(|it| it.tasks.clone());
        for key in tasks {
            if let Some(run) = self.stop(&key)
                && !self.was_on(run, agent)
            {
                self.requeue(run);
            }
        }
    }

    /// Returns whether a run had really started on that agent by now, in which case its outcome there is recorded.
    fn was_on(&self, run: usize, agent: AgentId) -> bool {
        let run = &self.record.runs[run];
        run.agent == agent && run.started().is_some_and(|at| at <= self.now)
    }
}
