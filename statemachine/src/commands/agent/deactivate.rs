//! `DEACTIVATE_AGENT` and `REACTIVATE_AGENT`: stop and resume an agent's offers.

use crate::commands::draft::{Decide, Draft, Reply};
use crate::events::agent::drain::{AgentDeactivated, AgentReactivated};
use crate::types::id::AgentId;
use crate::types::rejection::Rejection;

/// `DEACTIVATE_AGENT`: stops offers while tasks keep running. Deactivation survives re-registration and leader changes.
#[derive(Clone, Debug, PartialEq)]
pub struct Deactivate {
    /// The agent to deactivate.
    pub agent: AgentId,
}

/// `REACTIVATE_AGENT`: resumes offers and cancels a drain, finished or not. Kills that the agent has already received
/// still take effect.
#[derive(Clone, Debug, PartialEq)]
pub struct Reactivate {
    /// The agent to reactivate.
    pub agent: AgentId,
}

impl Decide for Deactivate {
    fn decide(&self, draft: &mut Draft<'_>) -> Result<Reply, Rejection> {
        let state = draft.state();
        let Some(agent) = state.agents.get(&self.agent) else {
            return Err(Rejection::AgentUnknown(state.agent_text(self.agent).into()));
        };
        if !agent.deactivated {
            draft.record(AgentDeactivated { id: self.agent });
        }
        Ok(Reply::Done)
    }
}

impl Decide for Reactivate {
    fn decide(&self, draft: &mut Draft<'_>) -> Result<Reply, Rejection> {
        let state = draft.state();
        let Some(agent) = state.agents.get(&self.agent) else {
            return Err(Rejection::AgentUnknown(state.agent_text(self.agent).into()));
        };
        if !agent.deactivated {
            return Err(Rejection::Invalid("Agent is not deactivated".into()));
        }
        if state.is_in_maintenance(self.agent) && state.outlasts_maintenance(agent) {
            let reason = format!(
                "Agent is down for maintenance; run `mesolith maintenance stop {}`",
                state.agent_text(self.agent)
            );
            return Err(Rejection::Invalid(reason.into()));
        }
        draft.record(AgentReactivated { id: self.agent });
        Ok(Reply::Done)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::World;
    use crate::{FrameworkMessage, TaskState};

    fn is_offered(world: &mut World, agent: AgentId) -> bool {
        world.allocate();
        world.state.offers.values().any(|offer| offer.agent == agent)
    }

    #[test]
    fn a_deactivated_agent_keeps_its_tasks_and_is_not_offered() {
        let mut world = World::new();
        let agent = world.agent("cpus:4;mem:4096");
        let framework = world.framework(&["*"]);
        world.launch(framework, "t", "cpus:1;mem:64");
        assert!(is_offered(&mut world, agent));
        world.sent();
        world.must(Deactivate { agent });
        let received = world.received(framework);
        assert!(matches!(received[..], [FrameworkMessage::Rescinded(_)]), "{received:?}");
        assert!(!is_offered(&mut world, agent));
        world.update(framework, "t", TaskState::Running, 1).expect("its tasks run on");
        world.must(Reactivate { agent });
        assert!(is_offered(&mut world, agent));
    }

    #[test]
    fn deactivation_survives_failover_restart_and_unreachability() {
        let mut world = World::new();
        let agent = world.agent("cpus:4;mem:4096");
        world.framework(&["*"]);
        world.must(Deactivate { agent });
        world.must(Deactivate { agent });
        world.lead(2);
        world.framework(&["*"]);
        for downtime_ms in [0, 600_000] {
            let back = world.hello(Some(agent), "cpus:8;mem:4096");
            world.must(back);
            assert!(!is_offered(&mut world, agent), "disconnected for {downtime_ms} ms");
            world.disconnect(agent);
            world.pass_ms(600_000);
        }
        let back = world.hello(Some(agent), "cpus:8;mem:4096");
        world.must(back);
        world.must(Reactivate { agent });
        assert!(is_offered(&mut world, agent));
    }

    #[test]
    fn reactivation_requires_a_deactivated_agent() {
        let mut world = World::new();
        let agent = world.agent("cpus:4;mem:4096");
        let rejected = world.ask(Reactivate { agent }).expect_err("active");
        assert_eq!(rejected.to_string(), "Agent is not deactivated");
        let never = AgentId(9);
        for rejected in
            [world.ask(Reactivate { agent: never }), world.ask(Deactivate { agent: never })]
        {
            assert!(matches!(rejected, Err(Rejection::AgentUnknown(_))), "{rejected:?}");
        }
    }
}
