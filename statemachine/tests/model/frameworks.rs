//! The model of framework commands.

use std::collections::BTreeSet;

use statemachine::{AgentId, FrameworkId, OfferId, Session, TaskState};

use crate::messages::Message;
use crate::model::{Framework, Link, Model, Outcome, TaskRejection};

impl Model {
    pub(crate) fn subscribe(&mut self, id: FrameworkId, framework: Framework) {
        assert!(!self.removed.contains(&id), "the number {id} was given before");
        assert!(self.frameworks.insert(id, framework).is_none(), "the number {id} is in use");
    }

    pub(crate) fn resubscribe(
        &mut self,
        id: FrameworkId,
        session: Session,
        (roles, suppressed): (BTreeSet<String>, BTreeSet<String>),
    ) -> Outcome {
        let Some(framework) = self.frameworks.get(&id) else { return Err("FrameworkRemoved") };
        let is_taken_over = matches!(framework.link, Link::Up(_));
        let since = framework.subscribed_at;
        self.send(id, Message::Error);
        let held = self.offers_of(id);
        if let Some(framework) = self.frameworks.get_mut(&id) {
            framework.link = Link::Up(session);
            framework.subscribed_at = self.now;
        }
        for offer in held {
            let role = &self.offers[&offer].role;
            if is_taken_over {
                self.offers.remove(&offer);
            } else if !roles.contains(role) || suppressed.contains(role) {
                self.rescind(offer);
            }
        }
        self.update_description(id, roles, suppressed);
        let offers: Vec<u64> = self.offers_of(id).iter().map(|offer| offer.0).collect();
        if !offers.is_empty() {
            self.send(id, Message::Offers(offers));
        }
        let inverse =
            self.inverse.iter().filter(|((_, framework), inverse)| *framework == id && inverse.0);
        for agent in inverse.map(|((agent, _), _)| *agent).collect::<Vec<_>>() {
            let start = self.machines[&self.agents[&agent].machine].0;
            self.send(id, Message::InverseOffered(agent, start));
        }
        let owed = self.tasks.iter().filter(|((framework, _), _)| *framework == id);
        let owed = owed.filter_map(|((_, task), it)| Some((task.clone(), it.pending?)));
        for (task, (update, state, reason)) in owed.collect::<Vec<_>>() {
            self.send(id, Message::Updated { task, state, reason, update: Some(update) });
        }
        let ends = self.frameworks.get_mut(&id).map(|it| std::mem::take(&mut it.undelivered_exits));
        for (agent, executor) in ends.into_iter().flatten() {
            self.send(id, Message::Failed(agent, Some(executor)));
        }
        self.resend_master_updates(id, since);
        self.resend_rejections(id);
        Ok(())
    }

    /// Resends rejections that the framework may have missed, unless the task id has run since.
    fn resend_rejections(&mut self, id: FrameworkId) {
        let framework = &self.frameworks[&id];
        let has_run = |it: &TaskRejection| {
            let name = (id, it.task.clone());
            let since = &self.history[it.after..];
            self.tasks.contains_key(&name) || since.iter().any(|(of, _)| *of == name)
        };
        let unread = framework.rejections.iter().filter(|it| framework.answered <= it.next);
        let messages: Vec<_> =
            unread.filter(|it| !has_run(it)).map(TaskRejection::messages).collect();
        for messages in messages {
            self.send(id, messages);
        }
    }

    /// Resends the latest master-generated task updates since a time, except for completed tasks whose id is in use
    /// again.
    fn resend_master_updates(&mut self, id: FrameworkId, since: u64) {
        let removed = self.history.iter().filter(|(name, _)| !self.tasks.contains_key(name));
        let all = removed.map(|(name, task)| (name, task)).chain(&self.tasks);
        let messages = all.filter(|(name, _)| name.0 == id).filter_map(|(name, task)| {
            let (reason, _) = task.by_master.filter(|(_, at)| *at >= since)?;
            Some((name.1.clone(), task.sent_state?, reason))
        });
        for (task, state, reason) in messages.collect::<Vec<_>>() {
            self.send(id, Message::Updated { task, state, reason, update: None });
        }
    }

    pub(crate) fn update_framework(
        &mut self,
        id: FrameworkId,
        (roles, suppressed): (BTreeSet<String>, BTreeSet<String>),
    ) -> Outcome {
        if !self.frameworks.contains_key(&id) {
            return Err("FrameworkUnknown");
        }
        for offer in self.offers_of(id) {
            if !roles.contains(&self.offers[&offer].role) {
                self.rescind(offer);
            }
        }
        self.update_description(id, roles, suppressed);
        Ok(())
    }

    fn update_description(
        &mut self,
        id: FrameworkId,
        roles: BTreeSet<String>,
        suppressed: BTreeSet<String>,
    ) {
        self.filters.retain(|it| it.client.0 != id || roles.contains(&it.client.1));
        if let Some(framework) = self.frameworks.get_mut(&id) {
            framework.roles = roles;
            framework.suppressed = suppressed;
        }
    }

    pub(crate) fn offers_of(&self, id: FrameworkId) -> Vec<OfferId> {
        let held = self.offers.iter().filter(|(_, offer)| offer.framework == id);
        held.map(|(offer, _)| *offer).collect()
    }

    pub(crate) fn disconnect(&mut self, id: FrameworkId, session: Session) -> Outcome {
        let Some(framework) = self.frameworks.get(&id) else { return Err("FrameworkUnknown") };
        if framework.link != Link::Up(session) {
            return Ok(());
        }
        let timeout_ms = framework.timeout_ms;
        self.mark_disconnected(id, self.now + timeout_ms);
        if timeout_ms == 0 {
            self.remove_framework(id);
        }
        Ok(())
    }

    /// Disconnects a framework, which removes its offers and filters.
    pub(crate) fn mark_disconnected(&mut self, id: FrameworkId, until: u64) {
        self.send(id, Message::Closed);
        self.offers.retain(|_, offer| offer.framework != id);
        self.filters.retain(|filter| filter.client.0 != id);
        let inverse = self.inverse.iter_mut().filter(|((_, framework), _)| *framework == id);
        inverse.filter(|(_, inverse)| inverse.0).for_each(|(_, inverse)| *inverse = (false, None));
        if let Some(framework) = self.frameworks.get_mut(&id) {
            framework.link = Link::Down(until);
        }
    }

    pub(crate) fn teardown(&mut self, id: FrameworkId) -> Outcome {
        if !self.frameworks.contains_key(&id) {
            return Err("FrameworkUnknown");
        }
        self.remove_framework(id);
        Ok(())
    }

    pub(crate) fn remove_framework(&mut self, id: FrameworkId) {
        self.send(id, Message::Closed);
        self.offers.retain(|_, offer| offer.framework != id);
        self.filters.retain(|filter| filter.client.0 != id);
        self.inverse.retain(|(_, framework), _| *framework != id);
        let tasks = self.tasks.iter().filter(|(name, _)| name.0 == id).map(|(_, it)| it.agent);
        let executors = self.executors.keys().filter(|name| name.1 == id).map(|name| name.0);
        let agents: BTreeSet<AgentId> = tasks.chain(executors).collect();
        for agent in agents {
            self.direct(agent, Message::ShutdownFramework(self.wire_id(id)));
        }
        self.let_linger(id);
        self.tasks.retain(|name, _| name.0 != id);
        self.executors.retain(|name, _| name.1 != id);
        self.frameworks.remove(&id);
        self.removed.insert(id);
    }

    /// Keeps a framework's resources in use on agents that report stops.
    fn let_linger(&mut self, id: FrameworkId) {
        let tasks =
            self.tasks.iter().filter(|(name, task)| name.0 == id && !task.state.is_terminal());
        let tasks =
            tasks.map(|(_, it)| (it.agent, it.holds(), (it.role.clone(), it.amounts.clone())));
        let executors = self.executors.iter().filter(|(name, _)| name.1 == id);
        let executors =
            executors.map(|(name, it)| (name.0, it.holds, (it.role.clone(), it.amounts.clone())));
        for (agent, holds, label) in tasks.chain(executors).collect::<Vec<_>>() {
            let known = &self.agents[&agent];
            let (reports_stops, counts) = (known.reports_stops, holds || known.is_unreachable);
            if reports_stops {
                let all = self.lingering.entry((agent, id)).or_default();
                all.extend(counts.then_some(label));
            }
        }
    }

    /// Handles SUPPRESS and REVIVE for the named roles, or for all. A call that names a foreign role is ignored.
    pub(crate) fn set_revived(
        &mut self,
        id: FrameworkId,
        named: &[String],
        wants: bool,
    ) -> Outcome {
        let Some(framework) = self.frameworks.get_mut(&id) else { return Err("FrameworkUnknown") };
        let all: Vec<String> = framework.roles.iter().cloned().collect();
        let roles = if named.is_empty() { &all[..] } else { named };
        if !roles.iter().all(|role| framework.roles.contains(role)) {
            return Ok(());
        }
        for role in roles {
            if wants {
                framework.suppressed.remove(role);
                self.filters.retain(|it| it.client != (id, role.clone()));
            } else {
                framework.suppressed.insert(role.clone());
            }
        }
        if wants {
            let inverse = self.inverse.iter_mut().filter(|((_, framework), _)| *framework == id);
            inverse.filter(|(_, inverse)| !inverse.0).for_each(|(_, inverse)| inverse.1 = None);
        }
        Ok(())
    }

    /// Handles RECONCILE of `tasks` with their named agents, or of all tasks if it is empty.
    pub(crate) fn reconcile(
        &mut self,
        id: FrameworkId,
        tasks: &[(String, Option<AgentId>)],
    ) -> Outcome {
        if !self.frameworks.contains_key(&id) {
            return Err("FrameworkUnknown");
        }
        let mut requested = tasks.to_vec();
        if tasks.is_empty() {
            let own = self.tasks.iter().filter(|(name, _)| name.0 == id);
            let own = own.filter(|(_, task)| task.state != TaskState::Unreachable);
            requested = own.map(|(name, _)| (name.1.clone(), None)).collect();
        }
        for (task, agent) in requested {
            self.answer(id, task, agent);
        }
        Ok(())
    }

    /// Sends the reconciliation response for one task.
    pub(crate) fn answer(&mut self, id: FrameworkId, task: String, named: Option<AgentId>) {
        let held = self.tasks.get(&(id, task.clone()));
        let state = match held {
            Some(held) if held.state != TaskState::Unreachable => {
                held.sent_state.unwrap_or(held.state)
            }
            _ => {
                let agent = held.map(|held| held.agent).or(named);
                let is_gone = agent.is_some_and(|agent| self.gone.contains_key(&agent));
                match agent.and_then(|agent| self.agents.get(&agent)) {
                    _ if !self.is_aware(id) => TaskState::Lost,
                    _ if is_gone => TaskState::GoneByOperator,
                    Some(agent) if agent.is_unreachable || held.is_some() => TaskState::Unreachable,
                    Some(_) => TaskState::Gone,
                    None => TaskState::Unknown,
                }
            }
        };
        self.send(id, Message::Updated { task, state, reason: Some(9), update: None });
    }

    /// Returns the wire id that the master has assigned to a framework, or one that it does not know.
    pub(crate) fn wire_id(&self, id: FrameworkId) -> String {
        self.wire_ids.get(&id).cloned().unwrap_or_else(|| format!("unknown-{}", id.0))
    }
}
