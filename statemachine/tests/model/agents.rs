//! The model of agent commands.

use std::collections::BTreeSet;

use statemachine::{AgentId, FrameworkId, OfferId, Session, TaskState};

use crate::messages::Message;
use crate::model::{Agent, ExecutorName, Link, MEMORY_MS, Model, Outcome, TaskName};

/// The leader's default settings: the agent re-registration timeout, the framework reconnect timeout, and the minimum
/// failover timeout after a leader change.
const REREGISTER_MS: u64 = 600_000;
const RECONNECT_MS: u64 = 30_000;
const FAILOVER_MIN_MS: u64 = 600_000;
/// A failover may be a restore, after which an unknown agent would be adopted.
const GONE_MEMORY_AFTER_FAILOVER_MS: u64 = 36_525 * 24 * 3_600_000;

/// An agent's re-registration.
#[derive(Clone, Debug)]
pub(crate) struct Hello {
    pub(crate) session: Session,
    /// The running tasks.
    pub(crate) tasks: Vec<TaskName>,
    pub(crate) executors: BTreeSet<ExecutorName>,
    /// Removed frameworks that still have containers.
    pub(crate) running: BTreeSet<FrameworkId>,
    /// The latest launch that the agent received.
    pub(crate) last_launch: u64,
}

impl Model {
    pub(crate) fn register(&mut self, id: AgentId, agent: Agent) -> Outcome {
        if self.machines.get(&agent.machine).is_some_and(|(_, is_down)| *is_down) {
            return Err("AgentDismissed");
        }
        assert!(self.agents.insert(id, agent).is_none(), "the number {id} is in use");
        Ok(())
    }

    pub(crate) fn reregister(&mut self, id: AgentId, machine: u8, hello: &Hello) -> Outcome {
        if self.machines.get(&machine).is_some_and(|(_, is_down)| *is_down) {
            return Err("AgentDismissed");
        }
        if self.gone.contains_key(&id) {
            return Err("AgentGone");
        }
        let Some(agent) = self.agents.get_mut(&id) else { return Err("AgentUnknown") };
        let was_unreachable = std::mem::take(&mut agent.is_unreachable);
        agent.link = Link::Up(hello.session);
        self.lingering.retain(|name, _| name.0 != id || hello.running.contains(&name.1));
        if was_unreachable {
            self.drop_undelivered(id, hello.last_launch);
            let own = self.executors.iter_mut().filter(|(name, _)| name.0 == id);
            own.for_each(|(_, executor)| executor.holds = true);
            self.restore_lingering(id);
        }
        self.resend_directives(id, hello.last_launch);
        if was_unreachable {
            self.restore_tasks(id, hello);
        }
        let lost = self.executors.iter().filter(|(name, executor)| {
            let is_late = executor.launched > hello.last_launch && !was_unreachable;
            name.0 == id && !hello.executors.contains(name) && !is_late
        });
        for name in lost.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            self.end_executor(&name);
        }
        self.reconcile_missing(id, hello);
        // The agent sends no further update of a terminal task that it has discarded.
        for name in self.tasks_on(id) {
            if self.tasks[&name].state.is_terminal() && !hello.tasks.contains(&name) {
                self.send_terminal_update(&name);
            }
        }
        if was_unreachable {
            self.rescind_quota_conflicts();
        }
        Ok(())
    }

    /// Allocates the lingering resources of a formerly unreachable agent again, if they are still free.
    fn restore_lingering(&mut self, id: AgentId) {
        let own: Vec<_> = self.lingering.keys().filter(|name| name.0 == id).copied().collect();
        let all: Vec<_> = own
            .into_iter()
            .filter_map(|name| self.lingering.insert(name, Vec::new()).map(|it| (name, it)))
            .collect();
        for (name, (role, amounts)) in
            all.into_iter().flat_map(|(name, all)| all.into_iter().map(move |it| (name, it)))
        {
            if self.free(id).covers(&amounts) {
                self.lingering.entry(name).or_default().push((role, amounts));
            }
        }
    }

    /// Handles an agent's report that a framework has stopped.
    pub(crate) fn stopped(&mut self, id: AgentId, framework: FrameworkId, session: Session) {
        if self.agents.get(&id).is_some_and(|agent| agent.link == Link::Up(session)) {
            self.lingering.remove(&(id, framework));
        }
    }

    fn drop_undelivered(&mut self, id: AgentId, last_launch: u64) {
        for name in self.tasks_on(id) {
            let task = &self.tasks[&name];
            if task.state == TaskState::Unreachable && task.launched > last_launch {
                let state =
                    if self.is_aware(name.0) { TaskState::Dropped } else { TaskState::Lost };
                self.update(&name, state, Some(32), None, state);
            }
        }
    }

    fn resend_directives(&mut self, id: AgentId, last_launch: u64) {
        let total = self.agents[&id].total.clone();
        self.direct(id, Message::Total(total));
        let is_draining = self.agents[&id].is_draining();
        let mut launches: Vec<(u64, FrameworkId, Vec<String>)> = Vec::new();
        for name in self.tasks_on(id) {
            let task = self.tasks[&name].clone();
            if task.state.is_terminal() {
                continue;
            }
            if !task.was_delivered(last_launch) {
                match launches.iter_mut().find(|it| it.0 == task.launched) {
                    Some((_, _, together)) => together.push(name.1.clone()),
                    None => launches.push((task.launched, name.0, vec![name.1.clone()])),
                }
            }
            if task.is_killed || is_draining {
                self.direct(id, Message::Kill(name.0, name.1));
            }
        }
        for (_, framework, tasks) in launches {
            self.direct(id, Message::Launch(framework, tasks));
        }
        let own = self.executors.iter().filter(|(name, it)| name.0 == id && it.is_shut_down);
        for name in own.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            self.direct(id, Message::ShutdownExecutor(name.1, name.2));
        }
        let removed = self.lingering.keys().filter(|name| name.0 == id);
        for framework in removed.map(|name| name.1).collect::<Vec<_>>() {
            self.direct(id, Message::ShutdownFramework(self.wire_id(framework)));
        }
    }

    /// Restores unreachable tasks that still run, if their resources are still free.
    fn restore_tasks(&mut self, id: AgentId, hello: &Hello) {
        for name in &hello.tasks {
            let Some(task) = self.tasks.get(name) else { continue };
            let is_lost = task.agent == id && task.state == TaskState::Unreachable;
            if is_lost && self.free(id).covers(&task.amounts) {
                self.update(name, TaskState::Running, Some(32), None, TaskState::Running);
            }
        }
    }

    fn reconcile_missing(&mut self, id: AgentId, hello: &Hello) {
        let removed: BTreeSet<FrameworkId> = hello
            .tasks
            .iter()
            .map(|name| name.0)
            .chain(hello.executors.iter().map(|name| name.1))
            .chain(hello.running.iter().copied())
            .filter(|framework| !self.frameworks.contains_key(framework))
            .filter(|framework| !self.lingering.contains_key(&(id, *framework)))
            .collect();
        for framework in removed {
            self.direct(id, Message::ShutdownFramework(self.wire_id(framework)));
        }
        for framework in self.frameworks.keys().copied().collect::<Vec<_>>() {
            let missing = self.tasks.iter().filter(|(name, task)| {
                name.0 == framework
                    && task.agent == id
                    && !task.state.is_terminal()
                    && task.was_delivered(hello.last_launch)
                    && !hello.tasks.contains(name)
            });
            let missing: Vec<String> = missing.map(|(name, _)| name.1.clone()).collect();
            if !missing.is_empty() {
                self.direct(id, Message::Missing(framework, missing));
            }
        }
    }

    pub(crate) fn disconnect_agent(
        &mut self,
        id: AgentId,
        session: Session,
        is_silent: bool,
    ) -> Outcome {
        let Some(agent) = self.agents.get_mut(&id) else { return Err("AgentUnknown") };
        if agent.link != Link::Up(session) {
            return Ok(());
        }
        agent.link = Link::Down(self.now + if is_silent { 0 } else { REREGISTER_MS });
        self.rescind_agent(id);
        if is_silent {
            self.mark_unreachable(id);
        }
        Ok(())
    }

    /// Marks an agent unreachable.
    fn mark_unreachable(&mut self, id: AgentId) {
        self.rescind_agent(id);
        self.rescind_inverse_offers(id);
        let until = self.now + MEMORY_MS;
        if let Some(agent) = self.agents.get_mut(&id) {
            agent.link = Link::Down(until);
            agent.is_unreachable = true;
        }
        self.executors.iter_mut().filter(|it| it.0.0 == id).for_each(|it| it.1.holds = false);
        self.filters.retain(|filter| filter.agent != id);
        self.broadcast(&Message::Failed(id, None));
        for name in self.tasks_on(id) {
            if self.tasks[&name].state.is_terminal() {
                self.send_terminal_update(&name);
            } else {
                let aware = self.is_aware(name.0);
                let sent_state = if aware { TaskState::Unreachable } else { TaskState::Lost };
                self.update(&name, sent_state, Some(11), None, TaskState::Unreachable);
            }
        }
    }

    fn forget(&mut self, id: AgentId) {
        for name in self.tasks_on(id) {
            if !self.tasks[&name].state.is_terminal() {
                self.complete(&name);
            }
        }
        self.executors.retain(|name, _| name.0 != id);
        self.lingering.retain(|name, _| name.0 != id);
        self.agents.remove(&id);
    }

    pub(crate) fn unregister(&mut self, id: AgentId, session: Session) -> Outcome {
        let Some(agent) = self.agents.get(&id) else { return Err("AgentUnknown") };
        if agent.link != Link::Up(session) {
            return Err("AgentNotConnected");
        }
        self.remove_agent(id);
        Ok(())
    }

    /// Removes an agent, whose tasks are lost.
    pub(crate) fn remove_agent(&mut self, id: AgentId) {
        self.end_tasks(id, (TaskState::Lost, 11), (TaskState::Lost, 11));
        self.dismiss(id);
    }

    pub(crate) fn mark_agent_gone(&mut self, id: AgentId) {
        self.end_tasks(id, (TaskState::GoneByOperator, 31), (TaskState::Lost, 11));
        self.direct(id, Message::Leave);
        self.dismiss(id);
        let memory_ms = if self.has_epoch { GONE_MEMORY_AFTER_FAILOVER_MS } else { MEMORY_MS };
        self.gone.insert(id, self.now + memory_ms);
    }

    fn end_tasks(&mut self, id: AgentId, aware: (TaskState, i32), unaware: (TaskState, i32)) {
        for name in self.tasks_on(id) {
            if self.tasks[&name].state.is_terminal() {
                self.send_terminal_update(&name);
                continue;
            }
            let (sent_state, reason) = if self.is_aware(name.0) { aware } else { unaware };
            self.update(&name, sent_state, Some(reason), None, sent_state);
        }
    }

    fn dismiss(&mut self, id: AgentId) {
        self.rescind_agent(id);
        self.rescind_inverse_offers(id);
        self.executors.retain(|name, _| name.0 != id);
        self.lingering.retain(|name, _| name.0 != id);
        self.filters.retain(|filter| filter.agent != id);
        self.broadcast(&Message::Failed(id, None));
        self.agents.remove(&id);
    }

    pub(crate) fn rescind_inverse_offers(&mut self, id: AgentId) {
        for framework in self.frameworks.keys().copied().collect::<Vec<_>>() {
            if self.inverse.remove(&(id, framework)).is_some_and(|(is_awaited, _)| is_awaited) {
                self.send(framework, Message::InverseOfferRescinded(id));
            }
        }
    }

    /// Elects a leader, which awaits all connected clients.
    pub(crate) fn lead(&mut self) {
        self.elected_at = self.now;
        self.has_epoch = true;
        self.next_offer = self.next_offer.max(self.now * 1000);
        for framework in self.frameworks.values_mut() {
            if let Link::Up(_) = framework.link {
                framework.link = Link::Awaited(self.now + RECONNECT_MS);
            }
        }
        for agent in self.agents.values_mut() {
            if let Link::Up(_) = agent.link {
                agent.link = Link::Awaited(self.now + REREGISTER_MS);
            }
        }
    }

    /// Fires the expired deadlines in time order.
    pub(crate) fn tick(&mut self) {
        for (_, due) in self.due() {
            match due {
                Due::FrameworkAbsent(id) => {
                    let timeout_ms = self.frameworks[&id].timeout_ms.max(FAILOVER_MIN_MS);
                    self.mark_disconnected(id, (self.elected_at + timeout_ms).max(self.now));
                }
                Due::FrameworkFailover(id) => self.remove_framework(id),
                Due::AgentAbsent(id) if self.agents[&id].is_unreachable => self.forget(id),
                Due::AgentAbsent(id) => self.mark_unreachable(id),
                Due::GoneForgotten(id) => drop(self.gone.remove(&id)),
                Due::OfferOver(id) => self.rescind(id),
            }
        }
    }

    fn due(&self) -> Vec<(u64, Due)> {
        let mut due = Vec::new();
        for (id, framework) in &self.frameworks {
            match framework.link {
                Link::Up(_) => {}
                Link::Awaited(until) => due.push((until, Due::FrameworkAbsent(*id))),
                Link::Down(until) => due.push((until, Due::FrameworkFailover(*id))),
            }
        }
        for (id, agent) in &self.agents {
            if let Link::Awaited(until) | Link::Down(until) = agent.link {
                due.push((until, Due::AgentAbsent(*id)));
            }
        }
        due.extend(self.gone.iter().map(|(id, until)| (*until, Due::GoneForgotten(*id))));
        let offers = self.offers.iter().filter_map(|(id, it)| Some((it.until?, *id)));
        due.extend(offers.map(|(until, id)| (until, Due::OfferOver(id))));
        due.retain(|(at, _)| *at <= self.now);
        due.sort();
        due
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Due {
    FrameworkAbsent(FrameworkId),
    FrameworkFailover(FrameworkId),
    AgentAbsent(AgentId),
    GoneForgotten(AgentId),
    OfferOver(OfferId),
}
