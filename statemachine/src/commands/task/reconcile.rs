//! RECONCILE: responds immediately from the state, and records no event.

use std::sync::Arc;

use crate::commands::draft::{Decide, Draft, Reply};
use crate::model::effect::{FrameworkMessage, TaskUpdate};
use crate::model::state::State;
use crate::model::task::Task;
use crate::types::id::{AgentId, FrameworkId, NamedAgent, TaskId, TaskKey};
use crate::types::rejection::Rejection;
use crate::types::status::{Reason, Status, TaskState};
use crate::types::time::Time;

/// RECONCILE.
#[derive(Clone, Debug, PartialEq)]
pub struct Reconcile {
    /// The calling framework.
    pub framework: FrameworkId,
    /// The tasks to reconcile; empty for implicit reconciliation of all tasks.
    pub tasks: Vec<Question>,
}

/// One task to reconcile.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Question {
    /// The task.
    pub task: TaskId,
    /// The named agent, if any.
    pub agent: Option<NamedAgent>,
}

impl Decide for Reconcile {
    fn decide(&self, draft: &mut Draft<'_>) -> Result<Reply, Rejection> {
        if !draft.state().frameworks.contains_key(&self.framework) {
            return Err(Rejection::FrameworkUnknown);
        }
        let now = draft.context().now;
        let state = draft.state();
        let answers: Vec<_> = if self.tasks.is_empty() {
            let tasks = state.tasks_of(self.framework);
            tasks
                .filter(|task| task.state != TaskState::Unreachable)
                .map(|task| latest_status(state, task, now))
                .collect()
        } else {
            self.tasks.iter().map(|task| reconcile_task(state, self.framework, task, now)).collect()
        };
        for message in answers {
            draft.tell(self.framework, message);
        }
        Ok(Reply::Done)
    }
}

/// Returns the reconciliation response for one task.
pub(crate) fn reconcile_task(
    state: &State,
    framework: FrameworkId,
    question: &Question,
    now: Time,
) -> FrameworkMessage {
    let key = TaskKey { framework, task: question.task.clone() };
    let task = state.tasks.get(&key);
    if let Some(task) = task.filter(|task| task.state != TaskState::Unreachable) {
        return latest_status(state, task, now);
    }
    let agent = task.map(|task| task.agent.into()).or_else(|| question.agent.clone());
    let ours = agent.as_ref().and_then(NamedAgent::ours);
    let (received, message, unreachable_at) = match status_by_agent(state, ours) {
        // The agent is back, and its update with the task's outcome is on its way.
        (TaskState::Gone, ..) if task.is_some() => {
            (TaskState::Unreachable, "Reconciliation: Task awaits its agent's update", None)
        }
        status => status,
    };
    let received = if state.is_partition_aware(framework) { received } else { TaskState::Lost };
    let mut status = Status::by_master(received, Reason::RECONCILIATION, message, now);
    status.unreachable_at = unreachable_at;
    FrameworkMessage::Updated(TaskUpdate {
        task: question.task.clone(),
        agent,
        executor: None,
        status: Arc::new(status),
    })
}

/// Returns the state, message and unreachable time for an unknown or unreachable task.
fn status_by_agent(
    state: &State,
    agent: Option<AgentId>,
) -> (TaskState, &'static str, Option<Time>) {
    if agent.is_some_and(|agent| state.gone_agents.contains_key(&agent)) {
        return (TaskState::GoneByOperator, "Reconciliation: Task is gone", None);
    }
    match agent.and_then(|agent| state.agents.get(&agent)) {
        Some(agent) if agent.unreachable_since.is_some() => {
            (TaskState::Unreachable, "Reconciliation: Task is unreachable", agent.unreachable_since)
        }
        Some(_) => (TaskState::Gone, "Reconciliation: Task is unknown to the agent", None),
        None => (TaskState::Unknown, "Reconciliation: Task is unknown", None),
    }
}

/// Returns the latest forwarded status as a reconciliation response. It comes from the journal, and its message notes
/// if the agent is disconnected.
pub(crate) fn latest_status(state: &State, task: &Arc<Task>, now: Time) -> FrameworkMessage {
    let last = task.statuses.last();
    let received = last.map_or(task.state, |status| status.state);
    let is_connected = state.agents.get(&task.agent).is_some_and(|it| it.connection.is_connected());
    let message = if is_connected || received.is_terminal() {
        "Reconciliation: Latest task state"
    } else {
        "Reconciliation: Latest task state; its agent is disconnected"
    };
    let mut status = Status::by_master(received, Reason::RECONCILIATION, message, now);
    if let Some(last) = last {
        status.healthy = last.healthy;
        status.payload = last.payload.clone();
    }
    task.message(&Arc::new(status))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::World;

    fn ask(
        world: &mut World,
        framework: FrameworkId,
        task: &str,
        agent: Option<NamedAgent>,
    ) -> Status {
        world.sent();
        let tasks = vec![Question { task: task.into(), agent }];
        world.must(Reconcile { framework, tasks });
        match &world.received(framework)[..] {
            [FrameworkMessage::Updated(update)] => Status::clone(&update.status),
            received => panic!("not one answer: {received:?}"),
        }
    }

    fn check(status: &Status, state: TaskState) {
        assert_eq!(status.state, state);
        assert_eq!(status.source, crate::Source::Master);
        assert_eq!(status.reason, Some(Reason::RECONCILIATION));
        assert_eq!(status.update, None, "answers are not to be acknowledged");
    }

    #[test]
    fn a_known_task_has_its_last_forwarded_status() {
        let mut world = World::new();
        let agent = world.agent("cpus:4;mem:4096");
        let framework = world.framework(&["*"]);
        world.launch(framework, "t", "cpus:1;mem:64");
        check(&ask(&mut world, framework, "t", None), TaskState::Staging);
        world.update(framework, "t", TaskState::Running, 1).expect("accepted");
        check(&ask(&mut world, framework, "t", Some(agent.into())), TaskState::Running);
    }

    #[test]
    fn an_unknown_task_depends_on_its_agent() {
        let mut world = World::new();
        let agent = world.agent("cpus:4;mem:4096");
        let framework = world.framework(&["*"]);
        check(&ask(&mut world, framework, "x", None), TaskState::Unknown);
        check(&ask(&mut world, framework, "x", Some(agent.into())), TaskState::Gone);
        check(&ask(&mut world, framework, "x", Some(AgentId(9).into())), TaskState::Unknown);
        let foreign = NamedAgent::Stranger("elsewhere".into());
        check(&ask(&mut world, framework, "x", Some(foreign)), TaskState::Unknown);
        let session = world.state.agents[&agent].session().expect("connected");
        world.must(crate::agent::Disconnect { agent, session, cause: crate::agent::Cause::Closed });
        world.pass_ms(600_000);
        let status = ask(&mut world, framework, "x", Some(agent.into()));
        check(&status, TaskState::Unreachable);
        assert_eq!(status.unreachable_at, Some(world.now));
    }

    #[test]
    fn unknown_tasks_are_lost_without_partition_awareness() {
        let mut world = World::new();
        let mut subscribe = world.subscription(None, &["*"]);
        subscribe.description.capabilities = crate::types::capability::Capabilities::default();
        let framework = world.subscribe(subscribe);
        check(&ask(&mut world, framework, "x", None), TaskState::Lost);
    }

    /// Unlike Mesos, a new leader responds before agents have re-registered.
    #[test]
    fn reconciliation_does_not_wait_for_agents() {
        let mut world = World::new();
        let agent = world.agent("cpus:4;mem:4096");
        let framework = world.framework(&["*"]);
        world.launch(framework, "t", "cpus:1;mem:64");
        let message = |status: &Status| status.message.as_deref().unwrap_or_default().to_owned();
        let known = ask(&mut world, framework, "t", None);
        assert_eq!(message(&known), "Reconciliation: Latest task state");
        world.lead(2);
        let again = world.subscription(Some("c-0000"), &["*"]);
        world.subscribe(again);
        let known = ask(&mut world, framework, "t", None);
        check(&known, TaskState::Staging);
        assert!(message(&known).contains("its agent is disconnected"), "{known:?}");
        check(&ask(&mut world, framework, "x", None), TaskState::Unknown);
        check(&ask(&mut world, framework, "x", Some(agent.into())), TaskState::Gone);
    }

    #[test]
    fn reconciliation_includes_health_and_container_status() {
        let mut world = World::new();
        let agent = world.agent("cpus:4;mem:4096");
        let framework = world.framework(&["*"]);
        world.launch(framework, "t", "cpus:1;mem:64");
        let session = world.state.agents[&agent].session().expect("connected");
        let payload = bytes::Bytes::from_static(b"container and check");
        let status = Status {
            update: Some(crate::UpdateId([1; 16])),
            healthy: Some(true),
            payload: payload.clone(),
            ..Status::by_master(TaskState::Running, Reason(0), "reported", world.now)
        };
        world.must(crate::task::Update {
            agent,
            session,
            framework: "c-0000".into(),
            task: "t".into(),
            executor: None,
            status: Arc::new(status),
            latest: TaskState::Running,
        });
        let answer = ask(&mut world, framework, "t", None);
        check(&answer, TaskState::Running);
        assert_eq!((answer.healthy, answer.payload), (Some(true), payload));
    }

    #[test]
    fn implicit_reconciliation_covers_all_uncompleted_tasks() {
        let mut world = World::new();
        world.agent("cpus:4;mem:4096");
        let framework = world.framework(&["*"]);
        for task in ["a", "b", "c"] {
            world.launch(framework, task, "cpus:1;mem:64");
        }
        world.update(framework, "b", TaskState::Finished, 1).expect("accepted");
        world.update(framework, "c", TaskState::Finished, 2).expect("accepted");
        world.acknowledge(framework, "c", 2);
        world.sent();
        world.must(Reconcile { framework, tasks: Vec::new() });
        let received: Vec<_> = world
            .received(framework)
            .into_iter()
            .map(|message| match message {
                FrameworkMessage::Updated(update) => (update.task.to_string(), update.status.state),
                other => panic!("not an update: {other:?}"),
            })
            .collect();
        let expected =
            [("a".to_owned(), TaskState::Staging), ("b".to_owned(), TaskState::Finished)];
        assert_eq!(received, expected);
    }
}
