//! Removes a disconnected agent when a new agent registers from the same address.

use std::sync::Arc;

use super::terminate_tasks::{Termination, end_tasks};
use super::unregister::LEFT;
use crate::commands::draft::Draft;
use crate::events::agent::removal::AgentUnregistered;
use crate::types::deadline::Deadline;
use crate::types::id::AgentId;

/// The status of the tasks of a replaced agent.
const REPLACED: Termination =
    Termination { message: "A new agent registered from this agent's address", ..LEFT };

/// Removes disconnected agents at the address of a new agent. A restarted agent would present its id, so the old one
/// has lost its work directory. An unreachable agent is kept, because it may have moved.
pub(super) fn replace(draft: &mut Draft<'_>, address: &Arc<str>) {
    let state = draft.state();
    let disconnected = state.deadlines.iter().filter_map(|(_, deadline)| {
        if let Deadline::AgentReregister(id) = deadline { Some(*id) } else { None }
    });
    let has_address = |id: &AgentId| {
        state.agents.get(id).is_some_and(|agent| {
            agent.unreachable_since.is_none() && agent.description.address == *address
        })
    };
    let replaced: Vec<_> = disconnected.filter(has_address).collect();
    for id in replaced {
        end_tasks(draft, id, &REPLACED);
        draft.record(AgentUnregistered { id, replaced: true });
    }
}

#[cfg(test)]
mod tests {
    use crate::agent::Register;
    use crate::testing::{World, reported_states};
    use crate::{AgentId, Directive, Effect, OperatorMessage, Reason, Reply, TaskState};

    const AGENT_RESOURCES: &str = "cpus:4;mem:4096";

    /// Disconnects an agent with a task for `away_ms`, then registers a new agent at the same or another address.
    fn check(downtime_ms: Option<u64>, is_same: bool, replaced: bool) {
        let mut world = World::new();
        let old = world.agent(AGENT_RESOURCES);
        let framework = world.framework(&["*"]);
        world.launch(framework, "t", "cpus:1;mem:64");
        if let Some(downtime_ms) = downtime_ms {
            world.disconnect(old);
            world.pass_ms(downtime_ms);
        }
        world.sent();
        let mut hello = world.hello(None, AGENT_RESOURCES);
        let address = world.state.agents[&old].description.address.clone();
        if is_same {
            hello.description.address = address;
        }
        world.must(hello);
        assert_eq!(world.state.agents.contains_key(&old), !replaced, "{downtime_ms:?} {is_same}");
        let sent = world.effects.clone();
        let removed = Effect::Operators(OperatorMessage::AgentRemoved(old));
        assert_eq!(sent.contains(&removed), replaced);
        assert_eq!(world.state.agent_counts.replaced, u64::from(replaced));
        let received = reported_states(&world.received(framework));
        let lost = replaced.then_some((TaskState::Lost, Reason::AGENT_REMOVED));
        assert_eq!(received, lost.into_iter().collect::<Vec<_>>());
    }

    #[test]
    fn an_agent_without_its_work_directory_is_replaced() {
        check(Some(1000), true, true);
        check(Some(1000), false, false);
    }

    #[test]
    fn a_connected_or_unreachable_agent_is_not_replaced() {
        check(None, true, false);
        check(Some(600_000), true, false);
    }

    /// Covers a leader failover, a detected disconnection and an undetected one.
    #[test]
    fn a_retried_first_registration_returns_the_same_id_and_resends_launches() {
        let failures: [fn(&mut World, AgentId); 3] =
            [|world, _| world.lead(2), |world, id| world.disconnect(id), |_, _| ()];
        for failure in failures {
            let mut world = World::new();
            let hello =
                Register { process: Some("p".into()), ..world.hello(None, AGENT_RESOURCES) };
            world.must(hello.clone());
            let framework = world.framework(&["*"]);
            world.launch(framework, "t", "cpus:1;mem:64");
            failure(&mut world, AgentId(0));
            world.sent();
            let session = world.session();
            assert_eq!(world.must(Register { session, ..hello }), Reply::Registered(AgentId(0)));
            let is_launch =
                |it: &&Effect| matches!(it, Effect::Agent { directive: Directive::Launch(..), .. });
            assert_eq!(world.effects.iter().filter(is_launch).count(), 1);
            assert_eq!((world.state.agents.len(), world.state.tasks.len()), (1, 1));
        }
    }

    #[test]
    fn a_process_id_is_removed_with_its_agent() {
        let mut world = World::new();
        let hello = Register { process: Some("p".into()), ..world.hello(None, AGENT_RESOURCES) };
        world.must(hello.clone());
        world.disconnect(AgentId(0));
        let session = world.session();
        world.must(Register { process: Some("q".into()), session, ..hello });
        let known = world.state.agent_processes.iter().map(|(process, id)| (&**process, *id));
        assert_eq!(known.collect::<Vec<_>>(), [("q", AgentId(1))]);
    }

    #[test]
    fn an_awaited_agent_is_replaced() {
        let mut world = World::new();
        let old = world.agent(AGENT_RESOURCES);
        world.lead(2);
        let mut hello = world.hello(None, AGENT_RESOURCES);
        hello.description.address = world.state.agents[&old].description.address.clone();
        world.must(hello);
        assert!(!world.state.agents.contains_key(&old));
    }
}
