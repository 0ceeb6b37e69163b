//! Handles an ACCEPT with invalid offers, including a retry of a call that already succeeded.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Accept, Operation, consume};
use crate::draft::Draft;
use crate::effect::FrameworkMessage;
use crate::framework::Fate;
use crate::id::{OfferId, OperationId, OperationKey, TaskId, TaskKey};
use crate::offer::Offer;
use crate::operation::{self, OperationRefused};
use crate::state::State;
use crate::status::{Reason, Status, TaskState};
use crate::task::{GroupSpec, Question, Task, TaskRefused, TaskSpec, answer, known};

/// What was refused or is over of what was asked for on the offers of an ACCEPT.
#[derive(Default)]
struct Past {
    tasks: BTreeMap<TaskId, FrameworkMessage>,
    operations: BTreeMap<OperationId, FrameworkMessage>,
}

impl Accept {
    /// Consumes what was valid, without a filter, and refuses all that is asked for (semantics 80) but what was decided
    /// on already: whoever repeats a call, not knowing whether it was heard, is told what has become of it.
    pub(super) fn refuse_all(&self, draft: &mut Draft<'_>, found: &[Arc<Offer>], fault: &str) {
        // all of it first: what is refused now takes the place of older outcomes
        let mut past = self.past(draft);
        consume(draft, found);
        for operation in &self.operations {
            match operation {
                Operation::Launch(tasks) | Operation::LaunchGroup(GroupSpec { tasks, .. }) => {
                    for task in tasks {
                        let outcome = self.task_under_way(draft, task);
                        let outcome = outcome.or_else(|| past.tasks.get(&task.id).cloned());
                        if let Some(outcome) = outcome {
                            draft.tell(self.framework, outcome);
                        } else {
                            let refused = self.drop_task(draft, task, fault);
                            past.tasks.insert(task.id.clone(), refused);
                        }
                    }
                }
                Operation::Convert(_, Some(id)) => {
                    let key = OperationKey { framework: self.framework, operation: id.clone() };
                    let outcome = self.operation_under_way(draft.state(), &key);
                    let outcome = outcome.or_else(|| past.operations.get(id).cloned());
                    if let Some(outcome) = outcome {
                        draft.tell(self.framework, outcome);
                    } else {
                        let why = format!("Operation attempted with invalid offers: {fault}");
                        operation::refuse(draft, (key, self.first_offer()), &why);
                    }
                }
                Operation::Convert(_, None) => {}
            }
        }
    }

    fn first_offer(&self) -> Option<OfferId> {
        self.offers.iter().find_map(|offer| offer.id)
    }

    /// Whether something was asked for on these offers; of what was before that was noted, it may have been.
    fn is_about(&self, offer: Option<OfferId>) -> bool {
        offer.is_none() || self.offers.iter().any(|named| named.id == offer)
    }

    fn past(&self, draft: &Draft<'_>) -> Past {
        let (state, now, mut past) = (draft.state(), draft.context().now, Past::default());
        let Some(framework) = state.frameworks.get(&self.framework) else { return past };
        let outcomes = framework.outcomes.iter().map(|outcome| &outcome.what);
        for outcome in outcomes.filter(|outcome| self.is_about(outcome.offer())) {
            match outcome {
                Fate::TaskRefused(it) => {
                    past.tasks.insert(it.task.clone(), outcome.message());
                }
                Fate::OperationRefused(OperationRefused { key, .. }) => {
                    past.operations.insert(key.operation.clone(), outcome.message());
                }
                Fate::OperationFinished(it) | Fate::OperationGone(it) => {
                    past.operations.insert(it.key.operation.clone(), outcome.message());
                }
            }
        }
        // that a task has run is the last word on its id
        for task in framework.completed.iter().filter(|task| self.has_launched(task)) {
            past.tasks.insert(task.key.task.clone(), known(state, task, now));
        }
        past
    }

    fn has_launched(&self, task: &Task) -> bool {
        task.offer.is_some() && self.is_about(task.offer)
    }

    fn task_under_way(&self, draft: &Draft<'_>, task: &TaskSpec) -> Option<FrameworkMessage> {
        let (state, framework) = (draft.state(), self.framework);
        let key = TaskKey { framework, task: task.id.clone() };
        state.tasks.get(&key).filter(|task| self.has_launched(task))?;
        let question = Question { task: key.task, agent: None };
        Some(answer(state, framework, &question, draft.context().now))
    }

    fn operation_under_way(&self, state: &State, key: &OperationKey) -> Option<FrameworkMessage> {
        let followed = state.operations.get(key).filter(|it| self.is_about(it.offer))?;
        Some(FrameworkMessage::OperationUpdated(state.operation_status(followed)))
    }

    /// Tells the framework that a task was not launched for a reason that lies outside of it:
    /// `TASK_DROPPED`, or `TASK_LOST` for those that cannot tell (semantics 80).
    fn drop_task(&self, draft: &mut Draft<'_>, task: &TaskSpec, fault: &str) -> FrameworkMessage {
        let aware = draft.state().is_partition_aware(self.framework);
        let state = if aware { TaskState::Dropped } else { TaskState::Lost };
        let message = format!("Task launched with invalid offers: {fault}");
        let now = draft.context().now;
        let status = Status::by_master(state, Reason::INVALID_OFFERS, &message, now);
        let refused = TaskRefused {
            framework: self.framework,
            task: task.id.clone(),
            agent: task.agent,
            status: Arc::new(status),
            offer: self.first_offer(),
        };
        let message = refused.message();
        draft.record(refused);
        message
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::framework::OUTCOMES_MAX;
    use crate::id::{AgentId, FrameworkId};
    use crate::offer::Decline;
    use crate::operation::{OperationState, Request};
    use crate::testing::{World, command_task, reserved, resources};

    const AGENT: AgentId = AgentId(0);

    /// What a framework hears when it sends a call, of each task and operation: id, state and reason or words; and
    /// whether it has to acknowledge any of it.
    fn heard(world: &mut World, call: &Accept) -> (Vec<String>, bool) {
        world.sent();
        world.must(call.clone());
        let told = world.told(call.framework);
        let in_words = |message: &FrameworkMessage| match message {
            FrameworkMessage::Updated(it) => {
                format!("{} {:?} {:?}", it.task, it.status.state, it.status.reason)
            }
            FrameworkMessage::OperationUpdated(it) => {
                format!("{} {:?} {:?}", it.operation, it.state, it.message)
            }
            other => panic!("neither of a task nor of an operation: {other:?}"),
        };
        let is_owed = |message: &FrameworkMessage| match message {
            FrameworkMessage::Updated(it) => it.status.update.is_some(),
            FrameworkMessage::OperationUpdated(it) => it.update.is_some(),
            _ => false,
        };
        (told.iter().map(in_words).collect(), told.iter().any(is_owed))
    }

    /// A call of which one task and one operation come to something, and the others are refused.
    fn call(world: &mut World, framework: FrameworkId) -> Accept {
        world.allocate();
        let reserve = |text: &str| Request::Reserve(Ok(reserved(&resources(text), "eng")));
        let tasks = [("t", "cpus:1;mem:64"), ("greedy", "cpus:99")];
        Accept {
            framework,
            offers: vec![world.reference(world.offers(framework)[0])],
            operations: vec![
                Operation::Convert(reserve("cpus:1"), Some("o".into())),
                Operation::Convert(reserve("cpus:99"), Some("wrong".into())),
                Operation::Launch(tasks.map(|(id, text)| command_task(id, AGENT, text)).into()),
            ],
            refuse_seconds: Some(0.0),
        }
    }

    /// gaps 13: as long as it is remembered, whoever leads.
    #[test]
    fn a_repeated_accept_tells_what_was_refused_and_what_is_over() {
        let mut world = World::new();
        world.agent("cpus:4;mem:4096");
        let framework = world.framework(&["eng"]);
        let call = call(&mut world, framework);
        let (refused, _) = heard(&mut world, &call);
        assert_eq!(refused.len(), 2, "{refused:?}");
        world.update(framework, "t", TaskState::Finished, 1).expect("taken");
        world.acknowledge(framework, "t", 1);
        world.settle(framework, "o");
        world.lead(2);
        let again = world.subscription(Some("c-0000"), &["eng"]);
        world.subscribe(again);
        let events = world.events.len();
        let (told, is_owed) = heard(&mut world, &call);
        assert_eq!(world.events.len(), events, "nothing happens");
        assert!(!is_owed, "it is acknowledged");
        let finished = format!("o {:?} None", OperationState::Finished);
        let over = format!("t {:?} {:?}", TaskState::Finished, Some(Reason::RECONCILIATION));
        assert_eq!(told, [finished, refused[0].clone(), over, refused[1].clone()]);
    }

    /// gaps 13: of the same call the same is told, though its id ran on another offer since, and however much it asked for.
    #[test]
    fn a_refusal_stays_what_it_was() {
        let mut world = World::new();
        world.agent("cpus:4;mem:4096");
        let framework = world.framework(&["eng"]);
        world.allocate();
        let tasks = (0..=OUTCOMES_MAX).map(|id| command_task(&format!("t{id}"), AGENT, "cpus:99"));
        let call = Accept {
            framework,
            offers: vec![world.reference(world.offers(framework)[0])],
            operations: vec![Operation::Launch(tasks.collect())],
            refuse_seconds: Some(0.0),
        };
        let (refused, _) = heard(&mut world, &call);
        assert_eq!(refused.len(), OUTCOMES_MAX + 1);
        assert_eq!(heard(&mut world, &call).0, refused);
        world.launch(framework, "t7", "cpus:1;mem:64");
        world.update(framework, "t7", TaskState::Finished, 1).expect("taken");
        world.acknowledge(framework, "t7", 1);
        // with the answer to a later offer all was read, and no more is kept than of everybody
        let remembered = |told: &Vec<String>| told.iter().filter(|it| refused.contains(it)).count();
        assert!(remembered(&heard(&mut world, &call).0) >= OUTCOMES_MAX);
        assert!(heard(&mut world, &call).0.contains(&refused[7]));
    }

    /// gaps 13: ids may be used again, and what came of them before says nothing of that.
    #[test]
    fn what_was_asked_for_on_another_offer_is_another_thing() {
        let mut world = World::new();
        world.agent("cpus:4;mem:4096");
        let framework = world.framework(&["eng"]);
        let first = call(&mut world, framework);
        heard(&mut world, &first);
        world.settle(framework, "o");
        let second = call(&mut world, framework);
        let offers = world.offers(framework);
        world.must(Decline { framework, offers, refuse_seconds: None });
        let (told, _) = heard(&mut world, &second);
        assert_eq!(told.len(), 4, "{told:?}");
        let is_refused = |words: &String| {
            words.contains("invalid offers")
                || words.contains(&format!("{:?}", Reason::INVALID_OFFERS))
        };
        assert!(told.iter().all(is_refused), "{told:?}");
    }
}
