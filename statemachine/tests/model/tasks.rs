//! The model of tasks and executors.

use statemachine::{AgentId, FrameworkId, Session, TaskState, UpdateId};

use crate::messages::Message;
use crate::model::{ExecutorName, Link, Model, Outcome, TaskName};

/// A task status update from an agent.
#[derive(Clone, Debug)]
pub(crate) struct Report {
    pub(crate) agent: AgentId,
    pub(crate) session: Session,
    pub(crate) task: TaskName,
    pub(crate) state: TaskState,
    /// The latest state known to the agent.
    pub(crate) latest: TaskState,
    pub(crate) update: UpdateId,
}

impl Model {
    /// Moves a task to `latest` and sends its framework the given state. A master-generated terminal update completes
    /// the task; an agent's must be acknowledged first.
    pub(crate) fn update(
        &mut self,
        name: &TaskName,
        sent_state: TaskState,
        reason: Option<i32>,
        update: Option<UpdateId>,
        latest: TaskState,
    ) {
        let Some(task) = self.tasks.get_mut(name) else { return };
        task.state = latest;
        task.sent_state = Some(sent_state);
        task.is_reported |= update.is_some();
        task.by_master = update.is_none().then_some((reason, self.now));
        if let Some(update) = update {
            task.pending = Some((update, sent_state, reason));
        }
        self.send(
            name.0,
            Message::Updated { task: name.1.clone(), state: sent_state, reason, update },
        );
        if latest.is_terminal() && update.is_none() {
            self.complete(name);
        }
    }

    pub(crate) fn complete(&mut self, name: &TaskName) {
        if let Some(task) = self.tasks.remove(name) {
            self.history.push((name.clone(), task));
        }
    }

    /// Returns whether the task is completed and this was its last acknowledged update.
    fn is_completed(&self, name: &TaskName, update: UpdateId) -> bool {
        let mut removed = self.history.iter();
        removed.any(|(it, task)| it == name && task.acknowledged == Some(update))
    }

    /// Sends a task's terminal state on behalf of its lost agent.
    pub(crate) fn send_terminal_update(&mut self, name: &TaskName) {
        let task = &self.tasks[name];
        if !task.sent_state.is_some_and(TaskState::is_terminal) {
            let state = task.state;
            self.update(name, state, Some(11), None, state);
        }
    }

    pub(crate) fn end_executor(&mut self, name: &ExecutorName) {
        if self.executors.remove(name).is_none() {
            return;
        }
        match self.frameworks.get_mut(&name.1) {
            Some(away) if !matches!(away.link, Link::Up(_)) => {
                away.undelivered_exits.push((name.0, name.2.clone()));
            }
            _ => self.send(name.1, Message::Failed(name.0, Some(name.2.clone()))),
        }
    }

    pub(crate) fn kill(
        &mut self,
        id: FrameworkId,
        task: String,
        named: Option<AgentId>,
    ) -> Outcome {
        if !self.frameworks.contains_key(&id) {
            return Err("FrameworkUnknown");
        }
        let name = (id, task.clone());
        if self.tasks.get(&name).is_none_or(|held| held.state == TaskState::Unreachable) {
            self.answer(id, task.clone(), named);
        }
        let Some(held) = self.tasks.get_mut(&name) else { return Ok(()) };
        if named.is_none_or(|named| named == held.agent) && !held.state.is_terminal() {
            held.is_killed = true;
            let agent = held.agent;
            self.direct(agent, Message::Kill(id, task));
        }
        Ok(())
    }

    pub(crate) fn acknowledge(
        &mut self,
        id: FrameworkId,
        agent: AgentId,
        task: String,
        update: UpdateId,
    ) -> Outcome {
        if !self.frameworks.contains_key(&id) {
            return Err("FrameworkUnknown");
        }
        let name = (id, task.clone());
        let named = self.tasks.get(&name).filter(|task| task.agent == agent);
        let pending = named.and_then(|task| task.pending);
        let Some((_, state, _)) = pending.filter(|pending| pending.0 == update) else {
            self.direct(agent, Message::Acknowledge(task, update));
            return Ok(());
        };
        self.direct(agent, Message::Acknowledge(task, update));
        if let Some(task) = self.tasks.get_mut(&name) {
            task.pending = None;
            task.acknowledged = Some(update);
        }
        if state.is_terminal() {
            self.complete(&name);
        }
        Ok(())
    }

    pub(crate) fn report(&mut self, report: &Report) -> Outcome {
        let agent = self.agents.get(&report.agent);
        if !agent.is_some_and(|it| it.link == Link::Up(report.session) && !it.is_unreachable) {
            return Err("AgentNotConnected");
        }
        let known = self.tasks.get(&report.task).filter(|task| task.agent == report.agent);
        let is_known = known.is_some();
        let acknowledgement = Message::Acknowledge(report.task.1.clone(), report.update);
        let acknowledged = Some(report.update);
        if !self.frameworks.contains_key(&report.task.0)
            || known.is_some_and(|task| task.acknowledged == acknowledged)
            || !is_known && self.is_completed(&report.task, report.update)
        {
            // The acknowledgement stops the agent's retries.
            self.direct(report.agent, acknowledgement);
        } else if !is_known {
            self.send(
                report.task.0,
                Message::Updated {
                    task: report.task.1.clone(),
                    state: report.state,
                    reason: None,
                    update: Some(report.update),
                },
            );
        } else {
            self.report_known(report, acknowledgement);
        }
        Ok(())
    }

    fn report_known(&mut self, report: &Report, acknowledgement: Message) {
        let (id, name) = (report.agent, &report.task);
        let task = self.tasks[name].clone();
        let repeated = task.pending.filter(|pending| pending.0 == report.update);
        if repeated.is_none() && task.pending.is_some_and(|pending| pending.1.is_terminal()) {
            // No update follows a terminal one.
            return self.direct(id, acknowledgement);
        }
        if let Some((previous, ..)) = task.pending.filter(|_| repeated.is_none()) {
            // The next update proves that the framework acknowledged the previous one.
            self.acknowledge(name.0, id, name.1.clone(), previous).expect("the framework exists");
        }
        let fits = task.holds() || self.free(id).covers(&task.amounts);
        let stays = task.state.is_terminal() || !report.latest.is_terminal() && !fits;
        let latest = if stays { task.state } else { self.as_drained(name, report.latest) };
        let is_drained = self.agents[&id].is_draining()
            && matches!(report.state, TaskState::Killing | TaskState::Killed);
        let fresh = if is_drained {
            (self.as_drained(name, report.state), Some(34))
        } else {
            (report.state, None)
        };
        let (sent_state, reason) = repeated.map_or(fresh, |(_, state, reason)| (state, reason));
        if repeated.is_some() && latest == task.state {
            let (task, update) = (name.1.clone(), Some(report.update));
            self.send(name.0, Message::Updated { task, state: sent_state, reason, update });
        } else {
            self.update(name, sent_state, reason, Some(report.update), latest);
        }
    }

    /// Returns `TASK_GONE_BY_OPERATOR` for a partition-aware framework's task killed by a drain that marks the agent
    /// gone.
    fn as_drained(&self, name: &TaskName, state: TaskState) -> TaskState {
        let agent = &self.agents[&self.tasks[name].agent];
        let marks_gone = agent.drain == Some((true, false));
        if marks_gone && self.is_aware(name.0) && state == TaskState::Killed {
            TaskState::GoneByOperator
        } else {
            state
        }
    }

    pub(crate) fn shut_down(&mut self, name: &ExecutorName) {
        if let Some(executor) = self.executors.get_mut(name) {
            executor.is_shut_down = true;
            self.direct(name.0, Message::ShutdownExecutor(name.1, name.2.clone()));
        }
    }

    pub(crate) fn executor_exits(&mut self, name: &ExecutorName, session: Session) {
        if self.agents.get(&name.0).is_some_and(|agent| agent.link == Link::Up(session)) {
            self.end_executor(name);
        }
    }
}
