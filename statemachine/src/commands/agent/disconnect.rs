//! Handles the end of an agent's session.

use super::removal_limits::Expiry;
use crate::commands::draft::{Decide, Draft, Reply};
use crate::events::agent::removal::AgentDisconnected;
use crate::types::connection::Connection;
use crate::types::id::{AgentId, Session};
use crate::types::rejection::Rejection;
use crate::types::time::Time;

/// Reports that an agent's session has ended.
#[derive(Clone, Debug, PartialEq)]
pub struct Disconnect {
    /// The session's agent.
    pub agent: AgentId,
    /// The session. Any but the agent's current session is ignored.
    pub session: Session,
    /// Why the session ended.
    pub cause: Cause,
}

/// The reason that an agent's session ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The stream closed. The agent has until the ping timeouts expire to reconnect.
    Closed,
    /// The agent exceeded the ping timeouts, so it gets no further time to reconnect.
    Silent,
}

impl Decide for Disconnect {
    fn decide(&self, draft: &mut Draft<'_>) -> Result<Reply, Rejection> {
        let state = draft.state();
        let Some(agent) = state.agents.get(&self.agent) else {
            return Err(Rejection::AgentUnknown(state.agent_text(self.agent).into()));
        };
        if agent.session() == Some(self.session) {
            let until = match self.cause {
                Cause::Closed => reconnect_deadline(draft),
                Cause::Silent => draft.context().now,
            };
            draft.record(AgentDisconnected { id: self.agent, until });
            if self.cause == Cause::Silent {
                let mut expiry = Expiry::default();
                expiry.of(draft, self.agent);
                expiry.finish(draft);
            }
        }
        Ok(Reply::Done)
    }
}

/// Returns when an agent that disconnects now is marked unreachable.
fn reconnect_deadline(draft: &Draft<'_>) -> Time {
    let context = draft.context();
    let ping_timeout_ms = draft.context().settings.agent_ping_timeout_ms.unwrap_or(u64::MAX);
    context.now.after_ms(ping_timeout_ms.min(context.settings.agent_reregister_timeout_ms))
}

/// Restarts the ping timeouts of disconnected agents after an election. They could not reconnect while there was no
/// leader, and an outage can last longer than the timeouts.
pub(crate) fn restart_ping_timeouts(draft: &mut Draft<'_>) {
    if draft.context().settings.agent_ping_timeout_ms.is_none() {
        return;
    }
    let until = reconnect_deadline(draft);
    let waiting = draft.state().agents.values().filter(|agent| {
        // A deferred agent has timed out already, and waits only for a removal limit.
        let has_timed_out = agent.unreachable_since.is_some() || agent.spared.is_some();
        !has_timed_out
            && matches!(agent.connection, Connection::Disconnected { until: due } if due < until)
    });
    for id in waiting.map(|agent| agent.id).collect::<Vec<_>>() {
        draft.record(AgentDisconnected { id, until });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::agent::{Spared, TaskReport};
    use crate::testing::{World, reported_states};
    use crate::{FrameworkId, Reason, RemovalLimit, TaskState};

    const PING_TIMEOUT_MS: u64 = 75_000;
    const AGENT_RESOURCES: &str = "cpus:4;mem:4096";

    /// Creates a cluster with the default ping timeouts, and a running task on its only agent.
    fn running() -> (World, AgentId, FrameworkId) {
        let mut world = World::at_latest_level();
        world.settings.agent_ping_timeout_ms = Some(PING_TIMEOUT_MS);
        let (agent, framework) = (world.agent(AGENT_RESOURCES), world.framework(&["*"]));
        world.run(framework, "cpus:1;mem:64");
        world.sent();
        (world, agent, framework)
    }

    fn check_unreachable_after(world: &mut World, agent: AgentId, timeout_ms: u64) {
        world.pass_ms(timeout_ms - 1);
        assert_eq!(world.state.agents[&agent].unreachable_since, None, "not early");
        world.pass_ms(1);
        assert_eq!(world.state.agents[&agent].unreachable_since, Some(world.now));
    }

    #[test]
    fn a_disconnected_agent_is_unreachable_after_the_ping_timeouts() {
        let (mut world, agent, framework) = running();
        world.disconnect(agent);
        check_unreachable_after(&mut world, agent, PING_TIMEOUT_MS);
        let unreachable = (TaskState::Unreachable, Reason::AGENT_REMOVED);
        assert_eq!(reported_states(&world.received(framework)), [unreachable]);
    }

    #[test]
    fn a_shorter_reregistration_timeout_takes_precedence() {
        let (mut world, agent, _) = running();
        world.settings.agent_reregister_timeout_ms = 1000;
        world.disconnect(agent);
        check_unreachable_after(&mut world, agent, 1000);
    }

    #[test]
    fn a_restart_within_the_ping_timeouts_costs_no_task() {
        let (mut world, agent, framework) = running();
        world.disconnect(agent);
        world.pass_ms(PING_TIMEOUT_MS - 1);
        let mut hello = world.hello(Some(agent), AGENT_RESOURCES);
        hello.last_launch = world.state.cluster.events;
        let (wire_id, task) = (world.state.frameworks[&framework].wire_id.clone(), "t".into());
        hello.tasks = vec![TaskReport { framework: wire_id, task, state: TaskState::Running }];
        world.must(hello);
        world.pass_ms(3_600_000);
        assert_eq!(reported_states(&world.received(framework)), []);
        assert!(world.state.tasks.values().map(|task| task.state).eq([TaskState::Running]));
    }

    #[test]
    fn after_a_failover_connected_agents_have_the_reregistration_timeout() {
        let (mut world, agent, _) = running();
        world.lead(2);
        let timeout_ms = world.settings.agent_reregister_timeout_ms;
        check_unreachable_after(&mut world, agent, timeout_ms);
    }

    #[test]
    fn an_election_restarts_the_ping_timeouts_of_a_disconnected_agent() {
        for outage_ms in [1, PING_TIMEOUT_MS - 1, 3_600_000] {
            let (mut world, agent, _) = running();
            world.disconnect(agent);
            world.now = world.now.after_ms(outage_ms);
            world.lead(2);
            check_unreachable_after(&mut world, agent, PING_TIMEOUT_MS);
        }
    }

    #[test]
    fn an_election_does_not_affect_agents_that_have_timed_out() {
        let (mut world, first, _) = running();
        let second = world.agent(AGENT_RESOURCES);
        world.settings.removal_limit = Some(RemovalLimit { count: 1, per_ms: 10_000 });
        world.settings.agent_memory_ms = 20_000;
        world.disconnect(first);
        world.disconnect(second);
        world.pass_ms(PING_TIMEOUT_MS);
        assert_eq!(world.state.agents[&second].spared, Some(Spared::Rate));
        let before = world.state.agents.clone();
        world.lead(2);
        assert_eq!(world.state.agents, before);
    }

    #[test]
    fn a_disconnected_agent_becomes_unreachable_at_its_deadline() {
        let mut world = World::new();
        let id = world.agent("cpus:4");
        world.disconnect(id);
        assert!(!world.state.agents[&id].is_active());
        world.pass_ms(599_999);
        assert_eq!(world.state.agents[&id].unreachable_since, None, "not early");
        world.pass_ms(1);
        assert_eq!(world.state.agents[&id].unreachable_since, Some(world.now));
    }

    #[test]
    fn an_agent_that_misses_its_pings_is_unreachable_at_once() {
        let mut world = World::new();
        let id = world.agent("cpus:4;mem:4096");
        let framework = world.framework(&["*"]);
        world.launch(framework, "t", "cpus:1;mem:64");
        let session = world.state.agents[&id].session().expect("connected");
        world.must(Disconnect { agent: id, session, cause: Cause::Silent });
        assert_eq!(world.state.agents[&id].unreachable_since, Some(world.now));
        let states: Vec<_> = world.state.tasks.values().map(|task| task.state).collect();
        assert_eq!(states, [TaskState::Unreachable]);
        world.pass_ms(3_600_000);
        assert_eq!(world.state.agents.len(), 1, "the agent is retained as unreachable");
        let back = world.hello(Some(id), "cpus:4;mem:4096");
        world.must(back);
        assert!(world.state.agents[&id].is_active());
    }

    #[test]
    fn a_reregistering_agent_keeps_its_id() {
        let mut world = World::new();
        let id = world.agent("cpus:4");
        world.disconnect(id);
        world.pass_ms(600_000);
        let back = world.hello(Some(id), "cpus:4");
        world.must(back);
        let agent = &world.state.agents[&id];
        assert!(agent.is_active());
        assert_eq!(agent.reregistered_at, Some(world.now));
        world.pass_ms(3_600_000);
        assert!(world.state.agents[&id].is_active(), "the deadline is gone");
    }

    #[test]
    fn disconnection_of_a_stale_session_is_ignored() {
        let mut world = World::new();
        let id = world.agent("cpus:4");
        let old = world.state.agents[&id].session().expect("connected");
        let back = world.hello(Some(id), "cpus:4");
        world.must(back);
        world.must(Disconnect { agent: id, session: old, cause: Cause::Closed });
        assert!(world.state.agents[&id].is_active());
    }

    #[test]
    fn each_agent_keeps_its_own_deadline_across_a_failover() {
        let mut world = World::new();
        let [first, second] = [world.agent("cpus:4"), world.agent("cpus:4")];
        world.disconnect(first);
        world.pass_ms(500_000);
        world.lead(2);
        assert!(world.state.agents[&second].is_active(), "awaited");
        world.pass_ms(100_000);
        assert!(world.state.agents[&first].unreachable_since.is_some());
        assert_eq!(world.state.agents[&second].unreachable_since, None);
        world.pass_ms(500_000);
        assert!(world.state.agents[&second].unreachable_since.is_some());
    }

    #[test]
    fn only_an_unreachable_agent_may_reregister_from_another_machine() {
        let mut world = World::new();
        let id = world.agent("cpus:4");
        for (hostname, address) in [("node", "10.0.0.9:5051"), ("other", "127.0.0.1:5051")] {
            let mut back = world.hello(Some(id), "cpus:4");
            back.description.hostname = hostname.into();
            back.description.address = address.into();
            let rejected = world.ask(back.clone()).expect_err("another machine");
            assert!(matches!(rejected, Rejection::AgentDismissed(_)), "{rejected}");
            world.disconnect(id);
            world.pass_ms(600_000);
            world.must(back);
            let mut home = world.hello(Some(id), "cpus:4");
            world.disconnect(id);
            world.pass_ms(600_000);
            home.session = world.session();
            world.must(home);
        }
        let mut named = world.hello(None, "cpus:4");
        named.description.address = "node:5051".into();
        let id = match world.must(named) {
            crate::Reply::Registered(id) => id,
            reply => panic!("not registered: {reply:?}"),
        };
        let back = world.hello(Some(id), "cpus:4");
        world.must(back);
    }

    #[test]
    fn an_unknown_agent_id_is_rejected() {
        let mut world = World::new();
        let hello = world.hello(Some(AgentId(7)), "cpus:4");
        world.ask(hello).expect_err("unknown");
    }

    #[test]
    fn agent_ids_are_never_reused() {
        let mut world = World::new();
        let first = world.agent("cpus:4");
        let session = world.state.agents[&first].session().expect("connected");
        world.must(crate::agent::Unregister { agent: first, session });
        assert!(world.state.agents.is_empty());
        assert_ne!(world.agent("cpus:4"), first);
        let back = world.hello(Some(first), "cpus:4");
        world.ask(back).expect_err("the agent unregistered");
    }
}
