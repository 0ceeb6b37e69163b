//! Lookups and updates of frameworks that several events share.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::State;
use crate::model::constraints::OfferConstraints;
use crate::model::effect::{Directive, Effect, FrameworkMessage};
use crate::model::framework::counters::FrameworkCounts;
use crate::model::framework::outcome::{Fate, Outcome};
use crate::model::framework::tenant::Tenant;
use crate::model::framework::{Description, Framework, UNHEARD_MAX};
use crate::model::offer::Offer;
use crate::types::connection::Connection;
use crate::types::deadline::Deadline;
use crate::types::id::{AgentId, ExecutorKey, FrameworkId, OfferId, Role};
use crate::types::status::TaskState;
use crate::types::time::Time;

impl State {
    /// Returns the framework for modification (copy on write).
    pub(crate) fn framework_mut(&mut self, framework: FrameworkId) -> Option<&mut Framework> {
        self.frameworks.get_mut(&framework).map(Arc::make_mut)
    }

    /// Returns the framework with this wire id, unless it has been removed.
    pub fn framework_by_wire_id(&self, wire_id: &str) -> Option<&Arc<Framework>> {
        self.frameworks.get(self.framework_ids.get(wire_id)?)
    }

    /// Returns the namespace of a framework, removed or not.
    pub fn tenant_of(&self, id: FrameworkId) -> Option<&Tenant> {
        let completed = || {
            let mut all = self.completed_frameworks.iter().map(|completed| &completed.framework);
            all.find(|framework| framework.id == id)
        };
        self.frameworks.get(&id).or_else(completed)?.tenant()
    }

    /// Finds a framework, removed or not, by its wire id or by a unique suffix such as `0003`.
    pub fn find_framework(&self, text: &str) -> Option<FrameworkId> {
        self.framework_ids.get(text).copied().or_else(|| {
            let suffix = format!("-{text}");
            let own =
                self.framework_ids.iter().filter(|(name, _)| name.starts_with(&*self.cluster.id));
            let mut found = own.filter(|(name, _)| name.ends_with(&suffix)).map(|(_, id)| *id);
            found.next().filter(|_| found.next().is_none())
        })
    }

    /// Returns whether a framework exists and is partition-aware.
    pub(crate) fn is_partition_aware(&self, framework: FrameworkId) -> bool {
        let framework = self.frameworks.get(&framework);
        framework.is_some_and(|framework| framework.description.is_partition_aware())
    }

    /// Sends `message` if the framework is connected.
    pub(crate) fn send(
        &self,
        framework: FrameworkId,
        message: FrameworkMessage,
        effects: &mut Vec<Effect>,
    ) {
        if let Some(session) = self.frameworks.get(&framework).and_then(|it| it.session()) {
            effects.push(Effect::Framework { to: framework, session, message });
        }
    }

    /// Replaces a framework's description, suppressed roles and constraints. If the description changed, notifies its
    /// agents and returns true.
    pub(crate) fn update_description(
        &mut self,
        id: FrameworkId,
        description: &Arc<Description>,
        (suppressed, constraints): (&[Role], &OfferConstraints),
        effects: &mut Vec<Effect>,
    ) -> bool {
        let mut before = description.clone();
        self.alter_framework(id, |framework| {
            framework.constraints = constraints.clone();
            framework.suppressed = suppressed.iter().cloned().collect();
            std::mem::swap(&mut framework.description, &mut before);
        });
        if before == *description {
            return false;
        }
        for dropped_role in before.roles.iter().filter(|role| !description.roles.contains(role)) {
            self.book.filters.clear_framework(id, Some(dropped_role));
        }
        self.book.retain_roles(id, &description.roles);
        let agents: BTreeSet<AgentId> = self.tasks_of(id).map(|task| task.agent).collect();
        for agent in agents {
            self.direct(agent, Directive::FrameworkChanged(id), effects);
        }
        true
    }

    /// Notifies a framework that an executor terminated, or queues the notification until it resubscribes.
    pub(crate) fn notify_executor_exit(
        &mut self,
        key: &ExecutorKey,
        status: i32,
        effects: &mut Vec<Effect>,
    ) {
        let Some(framework) = self.framework_mut(key.framework) else { return };
        if framework.session().is_none() {
            framework.unheard.push_back((key.agent, key.executor.clone(), status));
            while framework.unheard.len() > UNHEARD_MAX {
                framework.unheard.pop_front();
            }
            return;
        }
        let executor = Some((key.executor.clone(), status));
        self.send(key.framework, FrameworkMessage::Failed { agent: key.agent, executor }, effects);
    }

    /// Removes a framework's deadline.
    pub(crate) fn remove_deadline(&mut self, framework: FrameworkId) {
        let connection = self.frameworks.get(&framework).map(|framework| framework.connection);
        if let Some(deadline) = connection.and_then(|connection| deadline(framework, connection)) {
            self.deadlines.remove(&deadline);
        }
    }

    /// Sets a framework's connection state and the corresponding deadline.
    pub(crate) fn connect_framework(&mut self, framework: FrameworkId, connection: Connection) {
        self.remove_deadline(framework);
        if !self.frameworks.contains_key(&framework) {
            return;
        }
        self.alter_framework(framework, |framework| framework.connection = connection);
        self.deadlines.extend(deadline(framework, connection));
    }

    /// Updates the counters of a framework, unless it has been removed.
    pub(crate) fn count_of(
        &mut self,
        framework: FrameworkId,
        count: impl FnOnce(&mut FrameworkCounts),
    ) {
        if let Some(framework) = self.framework_mut(framework) {
            count(&mut framework.counts);
        }
    }

    /// Counts a task that reached a terminal state.
    pub(crate) fn count_end(&mut self, framework: FrameworkId, end: TaskState) {
        self.count_of(framework, |counts| *counts.tasks_ended.entry(end).or_default() += 1);
    }

    /// Retains an outcome. Old events that name no offer are ignored, so that replaying them reproduces the states in
    /// old snapshots.
    pub(crate) fn note_outcome(&mut self, framework: FrameworkId, what: Fate) {
        if what.offer().is_none() {
            return;
        }
        let next = Some(OfferId(self.cluster.offers));
        if let Some(framework) = self.framework_mut(framework) {
            framework.keep_outcome(Outcome { what, next });
        }
    }

    /// Records that a framework responded to an offer, which shows that it received earlier outcomes.
    pub(crate) fn note_answer(&mut self, offer: &Offer) {
        let has_outcomes = |framework: &Arc<Framework>| !framework.outcomes.is_empty();
        if self.frameworks.get(&offer.framework).is_some_and(has_outcomes)
            && let Some(framework) = self.framework_mut(offer.framework)
        {
            framework.answered = framework.answered.max(Some(offer.id));
        }
    }

    /// Sends `message` to every connected framework.
    pub(crate) fn broadcast(&self, message: &FrameworkMessage, effects: &mut Vec<Effect>) {
        for framework in self.frameworks.keys() {
            self.send(*framework, message.clone(), effects);
        }
    }

    /// Modifies a framework and keeps the index consistent.
    pub(crate) fn alter_framework(&mut self, id: FrameworkId, change: impl FnOnce(&mut Framework)) {
        let Some(framework) = self.frameworks.get_mut(&id).map(Arc::make_mut) else { return };
        self.book.roster.remove(framework);
        change(framework);
        self.book.roster.insert(framework);
    }

    /// Adds a framework to the state and the index.
    pub(crate) fn add_framework(&mut self, framework: Framework) {
        self.book.roster.insert(&framework);
        self.frameworks.insert(framework.id, Arc::new(framework));
    }

    /// Removes a framework from the state and the index.
    pub(crate) fn take_framework(&mut self, id: FrameworkId) -> Option<Arc<Framework>> {
        let framework = self.frameworks.remove(&id)?;
        self.book.roster.remove(&framework);
        Some(framework)
    }
}

fn deadline(framework: FrameworkId, connection: Connection) -> Option<(Time, Deadline)> {
    match connection {
        Connection::Connected(_) => None,
        Connection::Awaited { until } => Some((until, Deadline::FrameworkAbsent(framework))),
        Connection::Disconnected { until } => Some((until, Deadline::FrameworkFailover(framework))),
    }
}
