//! The model of offer eligibility and ACCEPT.

use std::collections::BTreeSet;

use statemachine::{AgentId, FrameworkId, OfferId, TaskState};

use crate::amounts::Amounts;
use crate::messages::Message;
use crate::model::{Executor, Filter, Link, Model, Offer, Outcome, Task, TaskRejection, is_within};

/// The number of filters that the master retains per framework, role and agent.
const FILTERS_MAX: usize = 16;

/// A task to launch.
#[derive(Clone, Debug)]
pub(crate) struct TaskRequest {
    pub(crate) id: String,
    pub(crate) agent: AgentId,
    pub(crate) amounts: Amounts,
}

/// One operation of an ACCEPT.
#[derive(Clone, Debug)]
pub(crate) enum Operation {
    Launch(Vec<TaskRequest>),
    /// A task group with its executor's id and resources.
    Group(String, Amounts, Vec<TaskRequest>),
    Convert(Conversion),
}

/// A resource operation with the resources that it names.
#[derive(Clone, Debug)]
pub(crate) enum Conversion {
    Reserve(Amounts),
    Unreserve(Amounts),
    Create(Amounts),
    Destroy(Amounts),
}

/// The resources available while an ACCEPT runs.
#[derive(Debug)]
struct AcceptContext {
    offer: Option<OfferId>,
    framework: FrameworkId,
    role: String,
    agent: AgentId,
    rest: Amounts,
}

impl Model {
    /// Checks that an offer made by the master is allowed, and records it.
    pub(crate) fn offer(&mut self, id: OfferId, offer: Offer) {
        let framework = &self.frameworks[&offer.framework];
        let label = format!("offer {id}: {offer:?}");
        assert!(matches!(framework.link, Link::Up(_)), "{label} to a disconnected framework");
        assert!(framework.roles.contains(&offer.role), "{label} for another role");
        assert!(!framework.suppressed.contains(&offer.role), "{label} though suppressed");
        assert!(self.agents[&offer.agent].is_active(), "{label} of an agent that is not active");
        assert!(
            self.free(offer.agent).covers(&offer.amounts),
            "{label} of resources that are not free"
        );
        assert!(is_enough(&offer.amounts), "{label} is below the minimum");
        assert_eq!(
            open_to(&offer.amounts, &offer.role),
            offer.amounts,
            "{label} is reserved for another role"
        );
        assert!(!self.is_filtered(&offer), "{label} despite a filter");
        self.offers.insert(id, offer);
        self.next_offer = self.next_offer.max(id.0 + 1);
    }

    /// Records that a framework has received all messages that preceded an offer.
    fn note_answer(&mut self, id: FrameworkId, offer: OfferId) {
        if let Some(framework) = self.frameworks.get_mut(&id) {
            framework.answered = framework.answered.max(offer.0 + 1);
        }
    }

    fn is_filtered(&self, offer: &Offer) -> bool {
        let client = (offer.framework, offer.role.clone());
        let own = self.filters.iter();
        let own = own.filter(|it| it.agent == offer.agent && it.client == client);
        let live: Vec<&Filter> = own.filter(|filter| filter.until > self.now).collect();
        live.len() < FILTERS_MAX && live.iter().any(|filter| filter.amounts.covers(&offer.amounts))
    }

    /// Checks that a full cycle left nothing that could be offered, unless quota limits apply.
    pub(crate) fn check_nothing_is_kept_back(&self) {
        for (agent, _) in self.agents.iter().filter(|(_, agent)| agent.is_active()) {
            for (id, framework) in &self.frameworks {
                let wants = framework.roles.difference(&framework.suppressed);
                for role in wants.filter(|_| matches!(framework.link, Link::Up(_))) {
                    let amounts = open_to(&self.free(*agent), role);
                    let (framework, role, agent) = (*id, role.clone(), *agent);
                    let offer = Offer { framework, role, agent, amounts, until: None };
                    let takes = is_enough(&offer.amounts) && !self.is_filtered(&offer);
                    assert!(!takes || !self.limits.is_empty(), "not offered: {offer:?}");
                }
            }
        }
    }

    pub(crate) fn decline(
        &mut self,
        id: FrameworkId,
        offers: &[OfferId],
        refuse_ms: Option<u64>,
    ) -> Outcome {
        if !self.frameworks.contains_key(&id) {
            return Err("FrameworkUnknown");
        }
        for offer in offers {
            if self.offers.get(offer).is_none_or(|offer| offer.framework != id) {
                continue;
            }
            if let Some(gone) = self.offers.remove(offer) {
                self.note_answer(id, *offer);
                self.refuse((id, gone.role), gone.agent, gone.amounts, refuse_ms);
            }
        }
        Ok(())
    }

    pub(crate) fn refuse(
        &mut self,
        client: (FrameworkId, String),
        agent: AgentId,
        amounts: Amounts,
        refuse_ms: Option<u64>,
    ) {
        let Some(refuse_ms) = refuse_ms.filter(|_| !amounts.is_empty()) else { return };
        self.filters.retain(|filter| filter.until > self.now);
        self.filters.push(Filter { client, agent, amounts, until: self.now + refuse_ms });
    }

    /// Handles ACCEPT. `left_over` is what the master filtered: at most the unused resources, and all of them if
    /// nothing was converted.
    pub(crate) fn accept(
        &mut self,
        id: FrameworkId,
        offers: &[OfferId],
        operations: &[Operation],
        (refuse_ms, left_over): (Option<u64>, Option<Amounts>),
    ) -> Outcome {
        if !self.frameworks.contains_key(&id) {
            return Err("FrameworkUnknown");
        }
        let is_valid = self.are_together(id, offers);
        let own = offers
            .iter()
            .filter(|offer| self.offers.get(offer).is_some_and(|offer| offer.framework == id));
        let own: BTreeSet<OfferId> = own.copied().collect();
        let taken: Vec<Offer> = own.iter().filter_map(|offer| self.offers.remove(offer)).collect();
        for offer in &own {
            self.note_answer(id, *offer);
        }
        if !is_valid {
            self.reject_all(id, offers, operations);
            return Ok(());
        }
        let (role, agent) = (taken[0].role.clone(), taken[0].agent);
        let offer = own.first().copied();
        let mut accepted =
            AcceptContext { offer, framework: id, role, agent, rest: Amounts::default() };
        for offer in &taken {
            accepted.rest.add(&offer.amounts);
        }
        let mut is_converted = false;
        for operation in operations {
            match operation {
                Operation::Launch(tasks) => {
                    for task in tasks {
                        self.launch(&mut accepted, None, std::slice::from_ref(task));
                    }
                }
                Operation::Group(executor, own, tasks) => {
                    self.launch(&mut accepted, Some((executor, own)), tasks);
                }
                Operation::Convert(conversion) => {
                    is_converted |= self.convert_accepted(&mut accepted, conversion);
                }
            }
        }
        let expected = if refuse_ms.is_some() { accepted.rest } else { Amounts::default() };
        let rejected = left_over.unwrap_or_default();
        assert!(expected.covers(&rejected), "{rejected:?} filtered of {expected:?}");
        assert!(is_converted || rejected == expected, "{rejected:?} filtered, not {expected:?}");
        self.refuse((id, accepted.role), agent, rejected, refuse_ms);
        Ok(())
    }

    /// Returns whether the offers exist, belong to this framework, and share one agent and role.
    fn are_together(&self, id: FrameworkId, offers: &[OfferId]) -> bool {
        let known: Vec<&Offer> = offers.iter().filter_map(|it| self.offers.get(it)).collect();
        let distinct: BTreeSet<_> = offers.iter().collect();
        let place = |offer: &Offer| (offer.framework, offer.agent, offer.role.clone());
        let positions: BTreeSet<_> = known.iter().map(|offer| place(offer)).collect();
        let is_own = known.iter().all(|offer| offer.framework == id);
        known.len() == offers.len()
            && distinct.len() == offers.len()
            && positions.len() == 1
            && is_own
    }

    /// Rejects all tasks of an invalid call. A retry gets each task's earlier result.
    fn reject_all(&mut self, id: FrameworkId, offers: &[OfferId], operations: &[Operation]) {
        for operation in operations {
            let (Operation::Launch(tasks) | Operation::Group(_, _, tasks)) = operation else {
                continue;
            };
            let state = if self.is_aware(id) { TaskState::Dropped } else { TaskState::Lost };
            for task in tasks {
                let name = (id, task.id.clone());
                let is_its = |it: &&Task| it.offer.is_some_and(|offer| offers.contains(&offer));
                let mut removed = self.history.iter().filter(|it| it.0 == name).map(|it| &it.1);
                if self.tasks.get(&name).as_ref().is_some_and(is_its) {
                    self.answer(id, name.1, None);
                } else if let Some(removed) = removed.find(is_its) {
                    let (state, reason) = (removed.sent_state.unwrap_or(removed.state), Some(9));
                    self.send(id, Message::Updated { task: name.1, state, reason, update: None });
                } else if let Some(refusal) = self.refusal(id, &name.1, offers) {
                    self.send(id, refusal.messages());
                } else {
                    self.send_rejection((id, offers.first().copied()), task, (state, 6));
                }
            }
        }
    }

    /// Returns the latest rejection of a task on any of these offers.
    fn refusal(&self, id: FrameworkId, task: &str, offers: &[OfferId]) -> Option<TaskRejection> {
        let is_its = |it: &&TaskRejection| {
            it.task == task && it.offer.is_none_or(|offer| offers.contains(&offer))
        };
        self.frameworks[&id].rejections.iter().rev().find(is_its).cloned()
    }

    fn send_rejection(
        &mut self,
        (id, offer): (FrameworkId, Option<OfferId>),
        task: &TaskRequest,
        (state, reason): (TaskState, i32),
    ) {
        let (task, reason) = (task.id.clone(), Some(reason));
        let (after, next) = (self.history.len(), self.next_offer);
        let refusal = TaskRejection { task, offer, state, reason, after, next };
        self.send(id, refusal.messages());
        // A rejection without an offer is not retained.
        if let Some(framework) = self.frameworks.get_mut(&id).filter(|_| offer.is_some()) {
            framework.rejections.push(refusal);
        }
    }

    /// Launches all tasks or none. Their ids must be new, their agent must match, and their resources must fit.
    fn launch(
        &mut self,
        accepted: &mut AcceptContext,
        executor: Option<(&String, &Amounts)>,
        tasks: &[TaskRequest],
    ) {
        let ids: BTreeSet<&String> = tasks.iter().map(|task| &task.id).collect();
        let name = |task: &TaskRequest| (accepted.framework, task.id.clone());
        let are_new = tasks.iter().all(|task| !self.tasks.contains_key(&name(task)));
        let are_here = tasks.iter().all(|task| task.agent == accepted.agent);
        let mut needed = Amounts::default();
        for task in tasks {
            needed.add(&task.amounts);
        }
        let starting = executor.filter(|(executor, _)| {
            !self.executors.contains_key(&(accepted.agent, accepted.framework, (*executor).clone()))
        });
        if let Some((_, own)) = starting {
            needed.add(own);
        }
        let fits = ids.len() == tasks.len() && are_new && are_here && accepted.rest.covers(&needed);
        if !fits {
            let reason = if executor.is_some() { 25 } else { 14 };
            for task in tasks {
                self.send_rejection(
                    (accepted.framework, accepted.offer),
                    task,
                    (TaskState::Error, reason),
                );
            }
            return;
        }
        accepted.rest.take(&needed);
        if let Some((executor, own)) = starting {
            let key = (accepted.agent, accepted.framework, executor.clone());
            let (role, amounts) = (accepted.role.clone(), own.clone());
            let executor =
                Executor { role, amounts, holds: true, is_shut_down: false, launched: 0 };
            self.executors.insert(key, executor);
        }
        for task in tasks {
            let launched = Task {
                offer: accepted.offer,
                agent: accepted.agent,
                role: accepted.role.clone(),
                amounts: task.amounts.clone(),
                state: TaskState::Staging,
                sent_state: None,
                by_master: None,
                pending: None,
                acknowledged: None,
                is_killed: false,
                launched: 0,
                is_reported: false,
            };
            self.tasks.insert((accepted.framework, task.id.clone()), launched);
        }
        let ids = tasks.iter().map(|task| task.id.clone()).collect();
        self.direct(accepted.agent, Message::Launch(accepted.framework, ids));
    }

    /// Converts accepted resources, and returns whether that succeeded.
    fn convert_accepted(&mut self, accepted: &mut AcceptContext, conversion: &Conversion) -> bool {
        let is_for_role = match conversion {
            Conversion::Reserve(target) => {
                let roles = &self.frameworks[&accepted.framework].roles;
                let last = |kind: &crate::amounts::Kind| kind.roles.last() == Some(&accepted.role);
                roles.contains(&accepted.role) && target.0.keys().all(last)
            }
            _ => true,
        };
        let plan = self.plan(accepted.agent, conversion).filter(|_| is_for_role);
        let Some((consumed, produced)) = plan.filter(|plan| accepted.rest.covers(&plan.0)) else {
            return false;
        };
        let before = self.consumptions(Some((&accepted.role, &accepted.rest)));
        let mut rest = accepted.rest.clone();
        rest.take(&consumed);
        rest.add(&produced);
        let total = self.convert_total(accepted.agent, &consumed, &produced);
        if self.passes(&before, &self.consumptions(Some((&accepted.role, &rest)))) {
            self.set_total(accepted.agent, total);
            return false;
        }
        accepted.rest = rest;
        let total = self.agents[&accepted.agent].total.clone();
        self.direct(accepted.agent, Message::Total(total));
        true
    }
}

impl TaskRejection {
    pub(crate) fn messages(&self) -> Message {
        let (task, state, reason) = (self.task.clone(), self.state, self.reason);
        Message::Updated { task, state, reason, update: None }
    }
}

/// Returns the resources that a role may be offered.
pub(crate) fn open_to(amounts: &Amounts, role: &str) -> Amounts {
    amounts.only(|kind| kind.roles.last().is_none_or(|reserved| is_within(role, reserved)))
}

/// Returns whether the resources meet the minimum of 0.01 CPUs or 32 MB.
fn is_enough(amounts: &Amounts) -> bool {
    amounts.amount("cpus") >= 10 || amounts.amount("mem") >= 32_000
}
