//! Handles task status updates from agents.

use std::sync::Arc;

use crate::commands::draft::{Decide, Draft, Reply};
use crate::events::task::status::{TaskAcknowledged, TaskUpdated};
use crate::model::effect::{Directive, FrameworkMessage, TaskUpdate};
use crate::model::task::Task;
use crate::types::id::{AgentId, ExecutorId, FrameworkId, Session, TaskId, TaskKey};
use crate::types::rejection::Rejection;
use crate::types::status::{Reason, Status, TaskState};

/// A task status update. The agent retries it until it is acknowledged.
#[derive(Clone, Debug, PartialEq)]
pub struct Update {
    /// The reporting agent.
    pub agent: AgentId,
    /// The session that carried the update.
    pub session: Session,
    /// The framework's wire id.
    pub framework: Arc<str>,
    /// The task.
    pub task: TaskId,
    /// The executor, as reported by the agent.
    pub executor: Option<ExecutorId>,
    /// The status, with a UUID.
    pub status: Arc<Status>,
    /// The latest state known to the agent. It is ahead of `status` while earlier updates are unacknowledged.
    pub latest: TaskState,
}

impl Decide for Update {
    fn decide(&self, draft: &mut Draft<'_>) -> Result<Reply, Rejection> {
        let state = draft.state();
        let connected = state.agents.get(&self.agent).is_some_and(|agent| {
            agent.session() == Some(self.session) && agent.unreachable_since.is_none()
        });
        if !connected {
            return Err(Rejection::AgentNotConnected(state.agent_text(self.agent).into()));
        }
        let Some(framework) = state.framework_by_wire_id(&self.framework) else {
            // The framework has been removed, so the master acknowledges the update.
            self.acknowledge(draft);
            return Ok(Reply::Done);
        };
        let key = TaskKey { framework: framework.id, task: self.task.clone() };
        match state.tasks.get(&key).filter(|task| task.agent == self.agent).cloned() {
            Some(task) => self.update(&task, draft),
            None => self.update_unknown(&key, draft),
        }
        Ok(Reply::Done)
    }
}

impl Update {
    fn update(&self, task: &Arc<Task>, draft: &mut Draft<'_>) {
        if task.acknowledged.is_some() && task.acknowledged == self.status.update {
            self.acknowledge(draft);
            return;
        }
        let pending = task.pending.as_ref();
        let is_pending = pending.is_some_and(|pending| pending.update == self.status.update);
        let is_terminal_pending = pending.is_some_and(|pending| pending.state.is_terminal());
        if is_terminal_pending && !is_pending {
            // No update follows a terminal one.
            self.acknowledge(draft);
            return;
        }
        // An agent that knows the task sends its next update only after the framework's acknowledgement. A previous
        // leader forwarded that one, and failed before its commit.
        if !is_pending
            && self.status.reason != Some(Reason::RECONCILIATION)
            && let Some(update) = pending.and_then(|pending| pending.update)
        {
            draft.record(TaskAcknowledged { key: task.key.clone(), update });
        }
        // A terminal task stays terminal, regardless of what an earlier update reports.
        let stays = task.state.is_terminal()
            || (!self.latest.is_terminal() && !draft.state().may_return(task));
        let state = draft.state();
        let latest = if stays { task.state } else { state.state_by_drain(task, self.latest) };
        // A retry is forwarded as it was the first time, even if the drain has been canceled since.
        let status = match pending.filter(|_| is_pending) {
            Some(pending) => pending.clone(),
            None => state.status_by_drain(task, &self.status),
        };
        if is_pending && latest == task.state {
            self.forward(task.key.framework, status, draft);
        } else {
            draft.record(TaskUpdated { key: task.key.clone(), status, latest });
        }
    }

    /// Handles an update of a completed or unknown task. As in Mesos, it is forwarded unless it was already
    /// acknowledged.
    fn update_unknown(&self, key: &TaskKey, draft: &mut Draft<'_>) {
        let framework = draft.state().frameworks.get(&key.framework);
        let acknowledged = framework.is_some_and(|framework| {
            framework.completed.iter().rev().any(|task| {
                task.key == *key
                    && task.acknowledged.is_some()
                    && task.acknowledged == self.status.update
            })
        });
        if acknowledged {
            self.acknowledge(draft);
        } else {
            self.forward(key.framework, self.status.clone(), draft);
        }
    }

    fn acknowledge(&self, draft: &mut Draft<'_>) {
        let Some(update) = self.status.update else {
            return;
        };
        let directive = Directive::Acknowledge {
            framework: self.framework.clone(),
            task: self.task.clone(),
            update,
        };
        draft.direct(self.agent, directive);
    }

    fn forward(&self, framework: FrameworkId, status: Arc<Status>, draft: &mut Draft<'_>) {
        let message = FrameworkMessage::Updated(TaskUpdate {
            task: self.task.clone(),
            agent: Some(self.agent.into()),
            executor: self.executor.clone(),
            status,
        });
        draft.tell(framework, message);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::World;
    use crate::{Effect, Event, UpdateId};

    /// Launches one task `t` on the only agent.
    fn launched() -> (World, FrameworkId) {
        let mut world = World::new();
        world.agent("cpus:4;mem:4096");
        let framework = world.framework(&["*"]);
        world.launch(framework, "t", "cpus:1;mem:64");
        world.sent();
        (world, framework)
    }

    fn key(framework: FrameworkId) -> TaskKey {
        TaskKey { framework, task: "t".into() }
    }

    fn states(messages: &[FrameworkMessage]) -> Vec<TaskState> {
        let updates = messages.iter().filter_map(|message| match message {
            FrameworkMessage::Updated(update) => Some(update.status.state),
            _ => None,
        });
        updates.collect()
    }

    #[test]
    fn retries_are_forwarded_until_the_update_is_acknowledged() {
        let (mut world, framework) = launched();
        for _ in 0..2 {
            world.update(framework, "t", TaskState::Running, 1).expect("accepted");
            assert_eq!(states(&world.received(framework)), [TaskState::Running]);
        }
        let events = world.events.len();
        world.acknowledge(framework, "t", 1);
        world.update(framework, "t", TaskState::Running, 1).expect("accepted");
        assert_eq!(world.events.len(), events + 1, "only the acknowledgement is recorded");
        assert_eq!(states(&world.received(framework)), []);
    }

    #[test]
    fn acknowledging_a_terminal_update_completes_the_task() {
        let (mut world, framework) = launched();
        world.update(framework, "t", TaskState::Finished, 2).expect("accepted");
        let agent = &world.state.agents[&AgentId(0)];
        assert!(agent.used.is_empty(), "its resources are free immediately");
        assert_eq!(world.state.tasks[&key(framework)].state, TaskState::Finished);
        world.acknowledge(framework, "t", 2);
        assert!(world.state.tasks.is_empty());
        assert_eq!(world.state.frameworks[&framework].completed.len(), 1);
        assert!(world.state.agents[&AgentId(0)].tasks.is_empty());
    }

    #[test]
    fn updates_after_a_terminal_update_are_dropped() {
        let (mut world, framework) = launched();
        world.update(framework, "t", TaskState::Failed, 2).expect("accepted");
        world.sent();
        world.update(framework, "t", TaskState::Running, 3).expect("accepted");
        let [Effect::Agent { directive: Directive::Acknowledge { update, .. }, .. }] =
            &world.sent()[..]
        else {
            panic!("not just an acknowledgement to the agent");
        };
        assert_eq!(*update, UpdateId([3; 16]));
        assert_eq!(world.state.tasks[&key(framework)].state, TaskState::Failed);
    }

    #[test]
    fn a_retry_of_an_acknowledged_terminal_update_is_not_forwarded() {
        let (mut world, framework) = launched();
        world.update(framework, "t", TaskState::Finished, 2).expect("accepted");
        world.acknowledge(framework, "t", 2);
        world.sent();
        world.update(framework, "t", TaskState::Finished, 2).expect("accepted");
        assert!(matches!(
            &world.sent()[..],
            [Effect::Agent { directive: Directive::Acknowledge { .. }, .. }]
        ));
    }

    #[test]
    fn an_update_of_an_unknown_task_is_forwarded() {
        let (mut world, framework) = launched();
        world.update(framework, "never launched", TaskState::Running, 9).expect("accepted");
        assert_eq!(states(&world.received(framework)), [TaskState::Running]);
    }

    #[test]
    fn unacknowledged_updates_are_resent_on_resubscription() {
        let (mut world, framework) = launched();
        world.update(framework, "t", TaskState::Running, 1).expect("accepted");
        world.lead(2);
        world.sent();
        let again = world.subscription(Some("c-0000"), &["*"]);
        world.subscribe(again);
        assert_eq!(states(&world.received(framework)), [TaskState::Running]);
        world.acknowledge(framework, "t", 1);
        let again = world.subscription(Some("c-0000"), &["*"]);
        world.subscribe(again);
        assert_eq!(states(&world.received(framework)), []);
    }

    #[test]
    fn the_next_update_records_a_lost_acknowledgement() {
        let (mut world, framework) = launched();
        world.update(framework, "t", TaskState::Starting, 1).expect("accepted");
        let events = world.events.len();
        world.update(framework, "t", TaskState::Running, 2).expect("accepted");
        let [Event::TaskAcknowledged(first), Event::TaskUpdated(second)] = &world.events[events..]
        else {
            panic!("not an acknowledgement and an update: {:?}", &world.events[events..]);
        };
        assert_eq!(first.update, UpdateId([1; 16]));
        assert_eq!(second.status.update, Some(UpdateId([2; 16])));
    }

    #[test]
    fn an_agent_that_lost_the_task_proves_no_acknowledgement() {
        let (mut world, framework) = launched();
        world.update(framework, "t", TaskState::Running, 1).expect("accepted");
        let lost = Status::by_master(TaskState::Lost, Reason::RECONCILIATION, "unknown", world.now);
        world.must(Update {
            agent: AgentId(0),
            session: world.state.agents[&AgentId(0)].session().expect("connected"),
            framework: "c-0000".into(),
            task: "t".into(),
            executor: None,
            status: Arc::new(Status { update: Some(UpdateId([2; 16])), ..lost }),
            latest: TaskState::Lost,
        });
        let task = &world.state.tasks[&key(framework)];
        assert_eq!((task.state, task.acknowledged), (TaskState::Lost, None));
    }

    #[test]
    fn updates_from_a_disconnected_agent_are_rejected() {
        let (mut world, framework) = launched();
        world.lead(2);
        let rejected = world.update(framework, "t", TaskState::Running, 1);
        rejected.expect_err("the agent is not connected");
    }

    #[test]
    fn unreachable_tasks_run_again_when_the_agent_reregisters() {
        let (mut world, framework) = launched();
        world.update(framework, "t", TaskState::Running, 1).expect("accepted");
        world.acknowledge(framework, "t", 1);
        world.sent();
        let session = world.state.agents[&AgentId(0)].session().expect("connected");
        world.must(crate::agent::Disconnect {
            agent: AgentId(0),
            session,
            cause: crate::agent::Cause::Closed,
        });
        world.pass_ms(600_000);
        assert_eq!(states(&world.received(framework)), [TaskState::Unreachable]);
        assert!(world.state.agents[&AgentId(0)].used.is_empty());

        let mut back = world.hello(Some(AgentId(0)), "cpus:4;mem:4096");
        back.last_launch = world.state.tasks[&key(framework)].launched;
        back.tasks = vec![crate::agent::TaskReport {
            framework: "c-0000".into(),
            task: "t".into(),
            state: TaskState::Running,
        }];
        world.must(back);
        assert_eq!(states(&world.received(framework)), [TaskState::Running]);
        assert!(!world.state.agents[&AgentId(0)].used.is_empty());
    }

    #[test]
    fn a_running_task_that_is_recorded_as_ended_is_killed() {
        for (recorded, is_acknowledged, is_killed) in [
            (TaskState::Running, true, false),
            (TaskState::Failed, false, true),
            (TaskState::Failed, true, true),
        ] {
            let (mut world, framework) = launched();
            let mut back = world.hello(Some(AgentId(0)), "cpus:4;mem:4096");
            back.last_launch = world.state.tasks[&key(framework)].launched;
            back.tasks = vec![crate::agent::TaskReport {
                framework: "c-0000".into(),
                task: "t".into(),
                state: TaskState::Running,
            }];
            world.update(framework, "t", recorded, 1).expect("accepted");
            if is_acknowledged {
                world.acknowledge(framework, "t", 1);
            }
            world.sent();
            world.must(back);
            let is_kill =
                |it: &Effect| matches!(it, Effect::Agent { directive: Directive::Kill { .. }, .. });
            assert_eq!(world.sent().iter().any(is_kill), is_killed, "{recorded:?}");
        }
    }

    #[test]
    fn a_task_missing_on_the_agent_is_reconciled() {
        let (mut world, framework) = launched();
        let launched = world.state.tasks[&key(framework)].launched;
        world.sent();
        let mut back = world.hello(Some(AgentId(0)), "cpus:4;mem:4096");
        back.last_launch = launched;
        world.must(back);
        let reconciled = world.sent().into_iter().any(|effect| {
            matches!(effect, Effect::Agent { directive: Directive::Reconcile { .. }, .. })
        });
        assert!(reconciled);
    }

    #[test]
    fn an_undelivered_launch_is_resent() {
        let (mut world, framework) = launched();
        let back = world.hello(Some(AgentId(0)), "cpus:4;mem:4096");
        world.must(back);
        let launches: Vec<_> = world
            .sent()
            .into_iter()
            .filter(|effect| {
                matches!(effect, Effect::Agent { directive: Directive::Launch(..), .. })
            })
            .collect();
        assert_eq!(launches.len(), 1);
        assert_eq!(world.state.tasks[&key(framework)].state, TaskState::Staging);
    }
}
