//! KILL: records the request and sends it to the agent.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::reconcile::{Question, reconcile_task};
use super::{KillIntent, Task};
use crate::command::Decide;
use crate::draft::{Draft, Reply};
use crate::effect::{Directive, Effect};
use crate::event::Apply;
use crate::id::{FrameworkId, NamedAgent, TaskId, TaskKey};
use crate::rejection::Rejection;
use crate::state::State;
use crate::status::TaskState;
use crate::time::Time;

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

/// A framework requested a task kill. The request survives master and agent failures.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskKillRequested {
    /// The task.
    #[serde(rename = "k")]
    pub key: TaskKey,
    /// An encoded v1 `KillPolicy`; empty for the task's own.
    #[serde(rename = "p", default, skip_serializing_if = "Bytes::is_empty")]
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

impl State {
    /// Returns the kill directive for a task, if its framework requested a kill or its agent is draining.
    pub(crate) fn kill_directive(&self, task: &Task) -> Option<Directive> {
        let agent = self.agents.get(&task.agent);
        let drain = agent.and_then(|agent| agent.drain.as_ref()).filter(|drain| drain.runs());
        let evacuates = || {
            self.frameworks.get(&task.key.framework).is_some_and(|framework| {
                let capabilities = framework.description.capabilities;
                capabilities.has(crate::framework_capability::EVACUATES_TASKS)
            })
        };
        if task.kill.is_none() && (drain.is_none() || evacuates()) {
            return None;
        }
        let given = task.kill.as_ref().map(|kill| kill.policy.clone());
        Some(Directive::Kill {
            framework: task.key.framework,
            task: task.key.task.clone(),
            policy: given.unwrap_or_default(),
            max_grace_ns: drain.and_then(|drain| drain.max_grace_ns),
        })
    }
}

impl Apply for TaskKillRequested {
    fn apply(&self, state: &mut State, at: Time, effects: &mut Vec<Effect>) {
        let Some(task) = state.tasks.get_mut(&self.key).map(Arc::make_mut) else {
            return;
        };
        let first = task.kill.as_ref().map_or(at, |kill| kill.at);
        task.kill = Some(KillIntent { at: first, policy: self.policy.clone() });
        let task = task.clone();
        if let Some(directive) = state.kill_directive(&task) {
            state.direct(task.agent, directive, effects);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::effect::FrameworkMessage;
    use crate::id::AgentId;
    use crate::status::Reason;
    use crate::testing::{World, told_states};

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
        let told = told_states(&world.told(framework));
        assert_eq!(told, [(TaskState::Unreachable, Reason::RECONCILIATION)]);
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
        let [FrameworkMessage::Updated(update)] = &world.told(framework)[..] else {
            panic!("no response");
        };
        assert_eq!(update.status.state, TaskState::Unknown);
    }
}
