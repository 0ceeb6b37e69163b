//! Handles an ACCEPT with invalid offers, including a retry of a call that already succeeded.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Accept, Operation, consume};
use crate::commands::draft::Draft;
use crate::commands::operation;
use crate::commands::task::reconcile::{Question, latest_status, reconcile_task};
use crate::commands::task::spec::{GroupSpec, TaskSpec};
use crate::model::effect::FrameworkMessage;
use crate::model::framework::outcome::{Fate, OperationRefused, TaskRefused};
use crate::model::offer::Offer;
use crate::model::state::State;
use crate::model::task::Task;
use crate::types::id::{OfferId, OperationId, OperationKey, TaskId, TaskKey};
use crate::types::status::{Reason, Status, TaskState};

/// The earlier results of tasks and operations that were submitted with the same offers.
#[derive(Default)]
struct EarlierResults {
    tasks: BTreeMap<TaskId, FrameworkMessage>,
    operations: BTreeMap<OperationId, FrameworkMessage>,
}

impl Accept {
    /// Consumes the valid offers without a filter, and rejects all tasks and operations. Those that were already
    /// decided get their earlier result instead, because the call may be a retry.
    pub(super) fn reject_all(&self, draft: &mut Draft<'_>, found: &[Arc<Offer>], fault: &str) {
        // Collected first, because new rejections can evict older outcomes.
        let mut earlier = self.earlier(draft);
        consume(draft, found);
        for operation in &self.operations {
            match operation {
                Operation::Launch(tasks) | Operation::LaunchGroup(GroupSpec { tasks, .. }) => {
                    for task in tasks {
                        let outcome = self.active_task_status(draft, task);
                        let outcome = outcome.or_else(|| earlier.tasks.get(&task.id).cloned());
                        if let Some(outcome) = outcome {
                            draft.tell(self.framework, outcome);
                        } else {
                            let rejected = self.drop_task(draft, task, fault);
                            earlier.tasks.insert(task.id.clone(), rejected);
                        }
                    }
                }
                Operation::Convert(_, Some(id)) => {
                    let key = OperationKey { framework: self.framework, operation: id.clone() };
                    let outcome = self.active_operation_status(draft.state(), &key);
                    let outcome = outcome.or_else(|| earlier.operations.get(id).cloned());
                    if let Some(outcome) = outcome {
                        draft.tell(self.framework, outcome);
                    } else {
                        let message = format!("Operation attempted with invalid offers: {fault}");
                        operation::reject(draft, (key, self.first_offer()), &message);
                    }
                }
                Operation::Convert(_, None) => {}
            }
        }
    }

    fn first_offer(&self) -> Option<OfferId> {
        self.offers.iter().find_map(|offer| offer.id)
    }

    /// Returns whether an item was submitted with these offers. An old item without a recorded offer may have been.
    fn used_these_offers(&self, offer: Option<OfferId>) -> bool {
        offer.is_none() || self.offers.iter().any(|named| named.id == offer)
    }

    fn earlier(&self, draft: &Draft<'_>) -> EarlierResults {
        let (state, now, mut earlier) =
            (draft.state(), draft.context().now, EarlierResults::default());
        let Some(framework) = state.frameworks.get(&self.framework) else { return earlier };
        let outcomes = framework.outcomes.iter().map(|outcome| &outcome.what);
        for outcome in outcomes.filter(|outcome| self.used_these_offers(outcome.offer())) {
            match outcome {
                Fate::TaskRefused(it) => {
                    earlier.tasks.insert(it.task.clone(), outcome.message());
                }
                Fate::OperationRefused(OperationRefused { key, .. }) => {
                    earlier.operations.insert(key.operation.clone(), outcome.message());
                }
                Fate::OperationFinished(it) | Fate::OperationGone(it) => {
                    earlier.operations.insert(it.key.operation.clone(), outcome.message());
                }
            }
        }
        // A completed task supersedes earlier rejections of its id.
        for task in framework.completed.iter().filter(|task| self.has_launched(task)) {
            earlier.tasks.insert(task.key.task.clone(), latest_status(state, task, now));
        }
        earlier
    }

    fn has_launched(&self, task: &Task) -> bool {
        task.offer.is_some() && self.used_these_offers(task.offer)
    }

    fn active_task_status(&self, draft: &Draft<'_>, task: &TaskSpec) -> Option<FrameworkMessage> {
        let (state, framework) = (draft.state(), self.framework);
        let key = TaskKey { framework, task: task.id.clone() };
        state.tasks.get(&key).filter(|task| self.has_launched(task))?;
        let question = Question { task: key.task, agent: None };
        Some(reconcile_task(state, framework, &question, draft.context().now))
    }

    fn active_operation_status(
        &self,
        state: &State,
        key: &OperationKey,
    ) -> Option<FrameworkMessage> {
        let tracked = state.operations.get(key).filter(|it| self.used_these_offers(it.offer))?;
        Some(FrameworkMessage::OperationUpdated(state.operation_status(tracked)))
    }

    /// Reports a task as `TASK_DROPPED`, or as `TASK_LOST` if the framework is not partition-aware.
    fn drop_task(&self, draft: &mut Draft<'_>, task: &TaskSpec, fault: &str) -> FrameworkMessage {
        let aware = draft.state().is_partition_aware(self.framework);
        let state = if aware { TaskState::Dropped } else { TaskState::Lost };
        let message = format!("Task launched with invalid offers: {fault}");
        let now = draft.context().now;
        let status = Status::by_master(state, Reason::INVALID_OFFERS, &message, now);
        let rejected = TaskRefused {
            framework: self.framework,
            task: task.id.clone(),
            agent: task.agent,
            status: Arc::new(status),
            offer: self.first_offer(),
        };
        let message = rejected.message();
        draft.record(rejected);
        message
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::framework::OUTCOMES_MAX;
    use crate::offer::Decline;
    use crate::operation::{OperationState, Request};
    use crate::testing::{World, command_task, reserved, resources};
    use crate::{AgentId, FrameworkId};

    const AGENT: AgentId = AgentId(0);

    /// Sends the call and returns each update (id, state, and reason or message), and whether any needs an
    /// acknowledgement.
    fn send_call(world: &mut World, call: &Accept) -> (Vec<String>, bool) {
        world.sent();
        world.must(call.clone());
        let received = world.received(call.framework);
        let describe = |message: &FrameworkMessage| match message {
            FrameworkMessage::Updated(it) => {
                format!("{} {:?} {:?}", it.task, it.status.state, it.status.reason)
            }
            FrameworkMessage::OperationUpdated(it) => {
                format!("{} {:?} {:?}", it.operation, it.state, it.message)
            }
            other => panic!("neither of a task nor of an operation: {other:?}"),
        };
        let needs_acknowledgement = |message: &FrameworkMessage| match message {
            FrameworkMessage::Updated(it) => it.status.update.is_some(),
            FrameworkMessage::OperationUpdated(it) => it.update.is_some(),
            _ => false,
        };
        (received.iter().map(describe).collect(), received.iter().any(needs_acknowledgement))
    }

    /// Returns a call with one valid and one invalid task, and one valid and one invalid operation.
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

    #[test]
    fn a_retried_accept_returns_rejections_and_terminal_states() {
        let mut world = World::new();
        world.agent("cpus:4;mem:4096");
        let framework = world.framework(&["eng"]);
        let call = call(&mut world, framework);
        let (rejected, _) = send_call(&mut world, &call);
        assert_eq!(rejected.len(), 2, "{rejected:?}");
        world.update(framework, "t", TaskState::Finished, 1).expect("accepted");
        world.acknowledge(framework, "t", 1);
        world.settle(framework, "o");
        world.lead(2);
        let again = world.subscription(Some("c-0000"), &["eng"]);
        world.subscribe(again);
        let events = world.events.len();
        let (received, needs_acknowledgement) = send_call(&mut world, &call);
        assert_eq!(world.events.len(), events, "no event is recorded");
        assert!(!needs_acknowledgement, "it is acknowledged");
        let finished = format!("o {:?} None", OperationState::Finished);
        let completed = format!("t {:?} {:?}", TaskState::Finished, Some(Reason::RECONCILIATION));
        assert_eq!(received, [finished, rejected[0].clone(), completed, rejected[1].clone()]);
    }

    /// The result is unchanged even if the task id has since run on another offer, and however large the call was.
    #[test]
    fn a_retried_accept_returns_the_same_rejections() {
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
        let (rejected, _) = send_call(&mut world, &call);
        assert_eq!(rejected.len(), OUTCOMES_MAX + 1);
        assert_eq!(send_call(&mut world, &call).0, rejected);
        world.launch(framework, "t7", "cpus:1;mem:64");
        world.update(framework, "t7", TaskState::Finished, 1).expect("accepted");
        world.acknowledge(framework, "t7", 1);
        // A response to a later offer shows that the outcomes were received, so the lower limit applies.
        let retained =
            |received: &Vec<String>| received.iter().filter(|it| rejected.contains(it)).count();
        assert!(retained(&send_call(&mut world, &call).0) >= OUTCOMES_MAX);
        assert!(send_call(&mut world, &call).0.contains(&rejected[7]));
    }

    /// Ids can be reused, so earlier outcomes apply only to the same offers.
    #[test]
    fn outcomes_of_other_offers_are_not_returned() {
        let mut world = World::new();
        world.agent("cpus:4;mem:4096");
        let framework = world.framework(&["eng"]);
        let first = call(&mut world, framework);
        send_call(&mut world, &first);
        world.settle(framework, "o");
        let second = call(&mut world, framework);
        let offers = world.offers(framework);
        world.must(Decline { framework, offers, refuse_seconds: None });
        let (received, _) = send_call(&mut world, &second);
        assert_eq!(received.len(), 4, "{received:?}");
        let is_rejected = |text: &String| {
            text.contains("invalid offers")
                || text.contains(&format!("{:?}", Reason::INVALID_OFFERS))
        };
        assert!(received.iter().all(is_rejected), "{received:?}");
    }
}
