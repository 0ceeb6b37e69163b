//! KILL: records the request and sends it to the agent.

use std::sync::Arc;

use bytes::Bytes;

use super::reconcile::{Question, reconcile_task};
use crate::commands::draft::{Decide, Draft, Reply};
use crate::events::task::status::TaskKillRequested;
use crate::model::task::Task;
use crate::types::id::{FrameworkId, NamedAgent, TaskId, TaskKey};
use crate::types::rejection::Rejection;
use crate::types::status::TaskState;

/// KILL.
#[derive(Clone, Debug, PartialEq)]
pub struct Kill {
    /// The calling framework.
    pub framework: FrameworkId,
    /// The task.
    pub task: TaskId,
    /// The named agent, if any.
    pub agent: Option<NamedAgent>,
    /// An encoded v1 `KillPolicy`; empty for the task's own.
    pub policy: Bytes,
}

impl Decide for Kill {
    fn decide(&self, draft: &mut Draft<'_>) -> Result<Reply, Rejection> {
        let state = draft.state();
        if !state.frameworks.contains_key(&self.framework) {
            return Err(Rejection::FrameworkUnknown);
        }
        let key = TaskKey { framework: self.framework, task: self.task.clone() };
        let task = state.tasks.get(&key);
        // As in Mesos, a kill that names another agent is ignored.
        let is_here =
            |task: &Arc<Task>| self.agent.as_ref().is_none_or(|named| *named == task.agent.into());
        let is_alive = task.is_some_and(|task| is_here(task) && !task.state.is_terminal());
        // For an unknown or unreachable task, respond as to a reconciliation.
        if task.is_none_or(|task| task.state == TaskState::Unreachable) {
            let question = Question { task: self.task.clone(), agent: self.agent.clone() };
            let message = reconcile_task(state, self.framework, &question, draft.context().now);
            draft.tell(self.framework, message);
        }
        if is_alive {
            draft.record(TaskKillRequested { key, policy: self.policy.clone() });
        }
        Ok(Reply::Done)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{World, reported_states};
    use crate::{AgentId, Directive, Effect, FrameworkMessage, Reason};

    fn kill(world: &mut World, framework: FrameworkId, task: &str, agent: Option<NamedAgent>) {
        world.sent();
        world.must(Kill { framework, task: task.into(), agent, policy: Bytes::new() });
    }

    fn kills(world: &mut World) -> usize {
        let sent = world.sent().into_iter();
        sent.filter(|effect| {
            matches!(effect, Effect::Agent { directive: Directive::Kill { .. }, .. })
        })
        .count()
    }

    fn launched() -> (World, FrameworkId) {
        let mut world = World::new();
        world.agent("cpus:4;mem:4096");
        let framework = world.framework(&["*"]);
        world.launch(framework, "t", "cpus:1;mem:64");
        (world, framework)
    }

    #[test]
    fn each_kill_is_forwarded() {
        let (mut world, framework) = launched();
        for _ in 0..2 {
            kill(&mut world, framework, "t", None);
            assert_eq!(kills(&mut world), 1);
        }
    }

    /// The request is also retained until the agent re-registers.
    #[test]
    fn a_kill_of_an_unreachable_task_returns_its_status() {
        let (mut world, framework) = launched();
        let agent = *world.state.agents.keys().next().expect("one");
        world.disconnect(agent);
        world.pass_ms(600_000);
        kill(&mut world, framework, "t", None);
        let received = reported_states(&world.received(framework));
        assert_eq!(received, [(TaskState::Unreachable, Reason::RECONCILIATION)]);
        let key = TaskKey { framework, task: "t".into() };
        assert!(world.state.tasks[&key].kill.is_some());
    }

    #[test]
    fn a_kill_that_names_another_agent_is_ignored() {
        let (mut world, framework) = launched();
        kill(&mut world, framework, "t", Some(NamedAgent::Stranger("elsewhere".into())));
        assert_eq!(kills(&mut world), 0);
        kill(&mut world, framework, "t", Some(AgentId(7).into()));
        assert_eq!(world.sent(), []);
    }

    #[test]
    fn a_kill_is_delivered_when_the_agent_reregisters() {
        let (mut world, framework) = launched();
        world.lead(2);
        kill(&mut world, framework, "t", None);
        assert_eq!(kills(&mut world), 0, "the agent is not connected");
        let back = world.hello(Some(AgentId(0)), "cpus:4;mem:4096");
        world.must(back);
        assert_eq!(kills(&mut world), 1);
    }

    #[test]
    fn a_kill_of_an_unknown_task_is_answered_by_reconciliation() {
        let (mut world, framework) = launched();
        kill(&mut world, framework, "never launched", None);
        let [FrameworkMessage::Updated(update)] = &world.received(framework)[..] else {
            panic!("no response");
        };
        assert_eq!(update.status.state, TaskState::Unknown);
    }
}
