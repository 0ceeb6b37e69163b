//! Marks an agent and its tasks unreachable after the re-registration timeout.

use std::sync::Arc;

use super::terminate_tasks::send_terminal_update;
use crate::commands::draft::Draft;
use crate::events::agent::removal::AgentUnreachable;
use crate::events::task::status::TaskUpdated;
use crate::types::id::AgentId;
use crate::types::status::{Reason, Status, TaskState};

/// Marks an agent unreachable. Partition-aware frameworks receive `TASK_UNREACHABLE` and others `TASK_LOST`. Both may
/// receive further updates if the agent re-registers.
pub(super) fn mark_unreachable(draft: &mut Draft<'_>, id: AgentId) {
    let Some(agent) = draft.state().agents.get(&id).cloned() else {
        return;
    };
    let now = draft.context().now;
    let settings = &draft.context().settings;
    let until = Some(now.after_ms(settings.agent_memory_ms));
    let counted = settings.removal_limit.map(|limit| limit.count);
    draft.record(AgentUnreachable { id, until, counted });
    for key in &agent.tasks {
        let Some(task) = draft.state().tasks.get(key) else {
            continue;
        };
        if task.state.is_terminal() {
            send_terminal_update(draft, key);
            continue;
        }
        let aware = draft.state().is_partition_aware(key.framework);
        let received = if aware { TaskState::Unreachable } else { TaskState::Lost };
        let mut status =
            Status::by_master(received, Reason::AGENT_REMOVED, "Agent is unreachable", now);
        status.unreachable_at = Some(now);
        draft.record(TaskUpdated {
            key: key.clone(),
            status: Arc::new(status),
            latest: TaskState::Unreachable,
        });
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::agent::{Cause, Disconnect, Unregister};
    use crate::offer::Operation;
    use crate::task::{ExecutorSpec, Question, Reconcile, Update};
    use crate::testing::{World, command_task, resources};
    use crate::{Directive, Effect, FrameworkId, FrameworkMessage, Session, UpdateId};

    /// Loses an agent after it has sent `TASK_RUNNING` with the latest state `TASK_FINISHED`, and only the former has been
    /// acknowledged.
    fn check(mark_unreachable: impl Fn(&mut World, AgentId, Session)) {
        let mut world = World::new();
        let agent = world.agent("cpus:4;mem:4096");
        let framework = world.framework(&["*"]);
        world.launch(framework, "t", "cpus:1;mem:64");
        let session = world.state.agents[&agent].session().expect("connected");
        let status = Status {
            update: Some(UpdateId([1; 16])),
            ..Status::by_master(TaskState::Running, Reason(0), "reported", world.now)
        };
        world.must(Update {
            agent,
            session,
            framework: "c-0000".into(),
            task: "t".into(),
            executor: None,
            status: Arc::new(status),
            latest: TaskState::Finished,
        });
        world.acknowledge(framework, "t", 1);
        world.sent();
        mark_unreachable(&mut world, agent, session);
        assert_eq!(received(&mut world, framework), [TaskState::Finished]);
        assert!(world.state.tasks.is_empty(), "nothing is left to wait for");
    }

    #[test]
    fn a_terminal_task_that_its_agent_has_discarded_gets_its_terminal_update() {
        check(|world, agent, _| {
            world.disconnect(agent);
            let hello = world.hello(Some(agent), "cpus:4;mem:4096");
            world.must(crate::agent::Register { tasks: Vec::new(), ..hello });
        });
    }

    fn received(world: &mut World, framework: FrameworkId) -> Vec<TaskState> {
        let messages = world.received(framework).into_iter();
        messages
            .filter_map(|message| match message {
                FrameworkMessage::Updated(update) => Some(update.status.state),
                FrameworkMessage::Offers(_)
                | FrameworkMessage::Rescinded(_)
                | FrameworkMessage::InverseOffers(_)
                | FrameworkMessage::InverseRescinded(_)
                | FrameworkMessage::OperationUpdated(_)
                | FrameworkMessage::Failed { .. }
                | FrameworkMessage::Message { .. }
                | FrameworkMessage::Failure(_)
                | FrameworkMessage::Closed => None,
            })
            .collect()
    }

    #[test]
    fn a_known_terminal_state_is_sent_when_the_agent_becomes_unreachable() {
        check(|world, agent, session| {
            world.must(Disconnect { agent, session, cause: Cause::Closed });
            world.pass_ms(600_000);
        });
    }

    #[test]
    fn a_known_terminal_state_is_sent_when_the_agent_unregisters() {
        check(|world, agent, session| {
            world.must(Unregister { agent, session });
        });
    }

    /// Loses an agent before it receives a launch, then re-registers it.
    fn check_undelivered(aware: bool, states: [TaskState; 2]) {
        let mut world = World::new();
        let agent = world.agent("cpus:4;mem:4096");
        let subscribe = world.subscription_of(aware);
        let framework = world.subscribe(subscribe);
        world.launch(framework, "t", "cpus:1;mem:64");
        world.disconnect(agent);
        world.pass_ms(600_000);
        world.sent();
        // The agent has received no launch.
        let hello = world.hello(Some(agent), "cpus:4;mem:4096");
        world.must(hello);
        let sent = world.effects.clone();
        let launches = |effect: &Effect| {
            matches!(effect, Effect::Agent { directive: Directive::Launch(..), .. })
        };
        assert!(!sent.iter().any(launches), "its resources are free for others: {sent:?}");
        assert_eq!(received(&mut world, framework), states[1..]);
        assert!(world.state.tasks.is_empty());
        world.allocate();
        assert_eq!(world.state.agents[&agent].offered, world.state.agents[&agent].total);
        let question = Question { task: "t".into(), agent: Some(agent.into()) };
        world.sent();
        world.must(Reconcile { framework, tasks: vec![question] });
        assert_eq!(received(&mut world, framework), states[..1]);
    }

    #[test]
    fn an_undelivered_launch_is_dropped() {
        check_undelivered(true, [TaskState::Gone, TaskState::Dropped]);
        check_undelivered(false, [TaskState::Lost, TaskState::Lost]);
    }

    #[test]
    fn an_executor_with_an_undelivered_launch_is_removed() {
        let mut world = World::new();
        let agent = world.agent("cpus:4;mem:4096");
        let framework = world.framework(&["*"]);
        world.allocate();
        let offer = world.offers(framework)[0];
        let mut task = command_task("t", agent, "cpus:1;mem:64");
        let (id, needs) = ("e".into(), resources("cpus:1;mem:32"));
        task.executor = Some(ExecutorSpec { id, resources: needs, payload: Bytes::new() });
        world.accept(framework, &[offer], vec![Operation::Launch(vec![task])]);
        assert_eq!(world.state.executors.len(), 1);
        world.disconnect(agent);
        world.pass_ms(600_000);
        let hello = world.hello(Some(agent), "cpus:4;mem:4096");
        world.must(hello);
        assert!(world.state.executors.is_empty());
        assert!(world.state.agents[&agent].used.is_empty());
    }
}
