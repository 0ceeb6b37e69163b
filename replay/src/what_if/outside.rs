//! Replays external events in the simulation: framework, agent and operator changes.

use statemachine::agent::AgentReregistered;
use statemachine::framework::{FrameworkResubscribed, FrameworkSubscribed, FrameworkUpdated};
use statemachine::task::ExecutorEnded;
use statemachine::{AgentId, Event, FrameworkId, Role, TaskKey, TaskState};

use super::simulate::Simulation;

impl Simulation<'_> {
    /// Roles for which a framework wants nothing.
    fn idle(&self, framework: FrameworkId, roles: &[Role]) -> Vec<Role> {
        let waits = |role: &&Role| !self.waiting.contains_key(&(framework, (*role).clone()));
        roles.iter().filter(waits).cloned().collect()
    }

    /// What came from outside. Frameworks stay until all that they wanted has run, and leaders do not change.
    pub(super) fn take(&mut self, event: &Event) {
        match event {
            Event::FrameworkSubscribed(event) => {
                let suppressed = self.idle(event.id, &event.description.roles);
                self.fold(FrameworkSubscribed { suppressed, ..event.clone() });
            }
            Event::FrameworkResubscribed(event) => {
                let suppressed = self.idle(event.id, &event.description.roles);
                let (event, discarded) = (event.clone(), Vec::new());
                self.fold(FrameworkResubscribed { suppressed, discarded, ..event });
            }
            Event::FrameworkUpdated(event) => {
                let suppressed = self.idle(event.id, &event.description.roles);
                let (event, rescinded) = (event.clone(), Vec::new());
                self.fold(FrameworkUpdated { suppressed, rescinded, ..event });
            }
            Event::FrameworkRemoved(event) => {
                let ended = self.state.executors.keys().filter(|key| key.framework == event.id);
                for key in ended.cloned().collect::<Vec<_>>() {
                    self.fold(ExecutorEnded { key, status: 0 });
                }
            }
            Event::ExecutorEnded(event) => self.fold(event.clone()),
            Event::WeightsUpdated(event) => {
                let mut event = event.clone();
                event.weights.retain(|(role, _)| !self.fixed.contains(role));
                self.fold(event);
            }
            Event::QuotasUpdated(event) => {
                let mut event = event.clone();
                event.quotas.retain(|(role, _)| !self.fixed.contains(role));
                self.fold(event);
            }
            other => self.take_agent(other),
        }
    }

    fn take_agent(&mut self, event: &Event) {
        let id = match event {
            Event::AgentRegistered(event) => event.id,
            Event::AgentReregistered(event) => event.id,
            Event::AgentDisconnected(event) => event.id,
            Event::AgentDeactivated(event) => event.id,
            Event::AgentReactivated(event) => event.id,
            Event::AgentDraining(event) => event.id,
            Event::AgentUnreachable(event) => event.id,
            Event::AgentUnregistered(event) => event.id,
            Event::AgentGone(event) => event.id,
            _ => return,
        };
        if self.gone.contains(&id) {
            return;
        }
        match event {
            Event::AgentReregistered(event) => self.come_back(event),
            Event::AgentRegistered(_)
            | Event::AgentDisconnected(_)
            | Event::AgentDeactivated(_)
            | Event::AgentReactivated(_) => self.fold(event.clone()),
            Event::AgentUnreachable(_) => {
                for (key, run) in self.running_on(id) {
                    if self.was_on(run, id) {
                        self.runs[run].release(self.now);
                        self.turn(&key, TaskState::Unreachable);
                    } else {
                        self.stop(&key);
                        self.want_rest(run);
                    }
                }
                self.fold(event.clone());
            }
            _ => {
                self.lose_tasks(id);
                self.fold(event.clone());
            }
        }
    }

    /// It has what it had here, whatever was reserved on it in the meantime, and what still runs on it.
    fn come_back(&mut self, event: &AgentReregistered) {
        let Some(agent) = self.state.agents.get(&event.id) else { return };
        if !agent.is_reachable() {
            let total = agent.total.filtered(|it| !it.revocable);
            self.fold(AgentReregistered { total, ..event.clone() });
            for (key, run) in self.running_on(event.id) {
                self.runs[run].hold(self.now);
                self.turn(&key, TaskState::Running);
            }
        }
    }

    fn running_on(&self, agent: AgentId) -> Vec<(TaskKey, usize)> {
        let tasks = self.state.agents.get(&agent).into_iter().flat_map(|agent| &agent.tasks);
        tasks.filter_map(|key| Some((key.clone(), *self.running.get(key)?))).collect()
    }

    fn lose_tasks(&mut self, agent: AgentId) {
        let tasks = self.state.agents.get(&agent).map(|it| it.tasks.clone()).unwrap_or_default();
        for key in tasks {
            if let Some(run) = self.stop(&key)
                && !self.was_on(run, agent)
            {
                self.want_rest(run);
            }
        }
    }

    /// Whether a run was on that agent by now in truth, too: what became of it there is known.
    fn was_on(&self, run: usize, agent: AgentId) -> bool {
        let run = &self.record.runs[run];
        run.agent == agent && run.started().is_some_and(|at| at <= self.now)
    }
}
