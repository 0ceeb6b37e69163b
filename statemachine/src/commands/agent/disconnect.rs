//! Handles the end of an agent's session.

use crate::commands::draft::{Decide, Draft, Reply};
use crate::events::agent::removal::AgentDisconnected;
use crate::types::id::{AgentId, Session};
use crate::types::rejection::Rejection;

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
    /// The stream closed. The agent is expected to reconnect.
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
            let now = draft.context().now;
            let timeout_ms = draft.context().settings.agent_reregister_timeout_ms;
            let until = match self.cause {
                Cause::Closed => now.after_ms(timeout_ms),
                Cause::Silent => now,
            };
            draft.record(AgentDisconnected { id: self.agent, until });
            if self.cause == Cause::Silent {
                let mut expiry = super::removal_limits::Expiry::default();
                expiry.of(draft, self.agent);
                expiry.finish(draft);
            }
        }
        Ok(Reply::Done)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::World;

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
        assert_eq!(states, [crate::TaskState::Unreachable]);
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
