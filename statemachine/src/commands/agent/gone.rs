//! `MARK_AGENT_GONE`: removes an agent permanently.

use super::prune::trim_gone;
use super::terminate_tasks::{Termination, end_tasks};
use crate::commands::draft::{Decide, Draft, Reply};
use crate::events::agent::removal::AgentGone;
use crate::types::id::AgentId;
use crate::types::rejection::Rejection;
use crate::types::status::{Reason, TaskState};

/// `MARK_AGENT_GONE`: terminates the agent's tasks and prevents it from re-registering. Has no effect on an agent that
/// is already gone.
#[derive(Clone, Debug, PartialEq)]
pub struct MarkGone {
    /// The agent to mark gone.
    pub agent: AgentId,
}

/// The status of the tasks of a gone agent.
const GONE: Termination = Termination {
    aware: (TaskState::GoneByOperator, Reason::AGENT_REMOVED_BY_OPERATOR),
    unaware: (TaskState::Lost, Reason::AGENT_REMOVED),
    message: "Agent has been marked gone",
};

/// How long restored masters retain a gone agent: a century. They adopt any agent that is ahead of their journal, so only
/// the mark keeps this one and its volumes out.
const RESTORED_MEMORY_MS: u64 = 36_525 * 86_400_000;

impl Decide for MarkGone {
    fn decide(&self, draft: &mut Draft<'_>) -> Result<Reply, Rejection> {
        let state = draft.state();
        if state.gone_agents.contains_key(&self.agent) {
            return Ok(Reply::Done);
        }
        if !state.agents.contains_key(&self.agent) {
            return Err(Rejection::AgentUnknown(state.agent_text(self.agent).into()));
        }
        mark_agent_gone(draft, self.agent);
        Ok(Reply::Done)
    }
}

/// Terminates the agent's tasks and prevents it from re-registering.
pub(crate) fn mark_agent_gone(draft: &mut Draft<'_>, id: AgentId) {
    end_tasks(draft, id, &GONE);
    let is_restored = !draft.state().cluster.epochs.is_empty();
    let memory_ms =
        if is_restored { RESTORED_MEMORY_MS } else { draft.context().settings.agent_memory_ms };
    let until = draft.context().now.after_ms(memory_ms);
    draft.record(AgentGone { id, until });
    trim_gone(draft);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::task::{Question, Reconcile};
    use crate::testing::{World, reported_states};
    use crate::{Directive, Effect, FrameworkId, FrameworkMessage, OperatorMessage};

    /// Launches a task `t` on the only agent, then marks the agent gone.
    fn gone(aware: bool, unreachable: bool) -> (World, FrameworkId, AgentId) {
        let mut world = World::new();
        let agent = world.agent("cpus:4;mem:4096");
        let subscribe = world.subscription_of(aware);
        let framework = world.subscribe(subscribe);
        world.launch(framework, "t", "cpus:1;mem:64");
        if unreachable {
            world.disconnect(agent);
            world.pass_ms(600_000);
        }
        world.sent();
        world.must(MarkGone { agent });
        (world, framework, agent)
    }

    fn check(aware: bool, unreachable: bool, received: (TaskState, Reason)) {
        let (mut world, framework, agent) = gone(aware, unreachable);
        let sent = world.effects.clone();
        assert_eq!(reported_states(&world.received(framework)), [received]);
        assert!(world.state.agents.is_empty() && world.state.tasks.is_empty());
        let operators = sent.iter().filter_map(|effect| match effect {
            Effect::Operators(message) => Some(message),
            Effect::Framework { .. } | Effect::Agent { .. } => None,
        });
        let removed = OperatorMessage::AgentRemoved(agent);
        assert!(operators.into_iter().all(|it| *it != removed));
        let failed = sent.iter().any(|effect| {
            let failed = FrameworkMessage::Failed { agent, executor: None };
            matches!(effect, Effect::Framework { message, .. } if *message == failed)
        });
        assert!(failed, "frameworks receive FAILURE");
        let leaves = sent.iter().any(|effect| {
            matches!(effect, Effect::Agent { directive: Directive::Leave { .. }, .. })
        });
        assert_eq!(leaves, !unreachable);
    }

    #[test]
    fn frameworks_receive_a_terminal_update_for_tasks_of_a_gone_agent() {
        let aware = (TaskState::GoneByOperator, Reason::AGENT_REMOVED_BY_OPERATOR);
        let unaware = (TaskState::Lost, Reason::AGENT_REMOVED);
        for unreachable in [false, true] {
            check(true, unreachable, aware);
            check(false, unreachable, unaware);
        }
    }

    /// Unlike in Mesos, a new leader knows the tasks of an agent that has not re-registered.
    #[test]
    fn marking_an_awaited_agent_gone_terminates_its_tasks() {
        let mut world = World::new();
        let agent = world.agent("cpus:4;mem:4096");
        let framework = world.framework(&["*"]);
        world.launch(framework, "t", "cpus:1;mem:64");
        world.lead(2);
        let again = world.subscription(Some("c-0000"), &["*"]);
        world.subscribe(again);
        world.sent();
        world.must(MarkGone { agent });
        let received = reported_states(&world.received(framework));
        assert_eq!(received, [(TaskState::GoneByOperator, Reason::AGENT_REMOVED_BY_OPERATOR)]);
    }

    #[test]
    fn an_agent_that_is_gone_is_dismissed_at_every_attempt() {
        let (mut world, _, agent) = gone(true, false);
        world.lead(2);
        for _ in 0..2 {
            let back = world.hello(Some(agent), "cpus:4;mem:4096");
            let rejected = world.ask(back).expect_err("gone");
            assert!(matches!(rejected, Rejection::AgentGone(_)), "{rejected}");
        }
        let events = world.events.len();
        world.must(MarkGone { agent });
        assert_eq!(world.events.len(), events, "nothing is left to do");
        let never = AgentId(9);
        let rejected = world.ask(MarkGone { agent: never }).expect_err("unknown");
        assert!(matches!(rejected, Rejection::AgentUnknown(_)), "{rejected}");
    }

    fn reconcile(world: &mut World, framework: FrameworkId, agent: AgentId) -> Vec<TaskState> {
        world.sent();
        let tasks = vec![Question { task: "t".into(), agent: Some(agent.into()) }];
        world.must(Reconcile { framework, tasks });
        reported_states(&world.received(framework)).into_iter().map(|(state, _)| state).collect()
    }

    #[test]
    fn reconciliation_reports_a_gone_agent_until_it_is_pruned() {
        for (aware, received, later) in [
            (true, TaskState::GoneByOperator, TaskState::Unknown),
            (false, TaskState::Lost, TaskState::Lost),
        ] {
            let (mut world, framework, agent) = gone(aware, false);
            let memory_ms = world.settings.agent_memory_ms;
            assert_eq!(reconcile(&mut world, framework, agent), [received]);
            world.pass_ms(memory_ms - 1);
            assert_eq!(reconcile(&mut world, framework, agent), [received], "not early");
            world.pass_ms(1);
            assert_eq!(reconcile(&mut world, framework, agent), [later]);
            assert!(world.state.gone_agents.is_empty());
        }
    }
}
