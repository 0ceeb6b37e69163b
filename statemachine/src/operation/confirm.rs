//! Finishes operations when the agent confirms their directives.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::command::Decide;
use crate::draft::{Draft, Reply};
use crate::effect::{Effect, FrameworkMessage};
use crate::event::Apply;
use crate::id::{AgentId, EventNumber, OperationKey, Session};
use crate::rejection::Rejection;
use crate::state::State;
use crate::time::Time;

/// An agent's confirmation that it has durably applied all directives up to a number.
#[derive(Clone, Debug, PartialEq)]
pub struct Confirm {
    /// The confirming agent.
    pub agent: AgentId,
    /// The session that carried the confirmation.
    pub session: Session,
    /// The highest confirmed directive.
    pub directive: EventNumber,
}

/// An agent confirmed these operations.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OperationsFinished {
    /// The agent.
    #[serde(rename = "a")]
    pub agent: AgentId,
    /// The finished operations.
    #[serde(rename = "k")]
    pub keys: Vec<OperationKey>,
    /// Set if the agent has removed volumes: those destroyed up to this event number.
    #[serde(rename = "d", default, skip_serializing_if = "Option::is_none")]
    pub destroyed: Option<EventNumber>,
}

impl Decide for Confirm {
    fn decide(&self, draft: &mut Draft<'_>) -> Result<Reply, Rejection> {
        let state = draft.state();
        let agent = state.agents.get(&self.agent).filter(|it| it.session() == Some(self.session));
        let Some(agent) = agent else {
            return Err(Rejection::AgentNotConnected(state.agent_text(self.agent).into()));
        };
        let is_done = |key: &&OperationKey| {
            state.operations.get(*key).is_some_and(|it| it.directive <= self.directive)
        };
        let keys: Vec<_> = agent.operations.iter().filter(is_done).cloned().collect();
        let had_destroyed = agent.destroyed.values().any(|number| *number <= self.directive);
        let destroyed = had_destroyed.then_some(self.directive);
        if !keys.is_empty() || had_destroyed {
            draft.record(OperationsFinished { agent: self.agent, keys, destroyed });
        }
        Ok(Reply::Done)
    }
}

impl Apply for OperationsFinished {
    fn apply(&self, state: &mut State, at: Time, effects: &mut Vec<Effect>) {
        if let (Some(last), Some(agent)) = (self.destroyed, state.agent_mut(self.agent)) {
            let destroyed = std::mem::take(&mut agent.destroyed).into_iter();
            agent.destroyed = destroyed.filter(|(_, number)| *number > last).collect();
        }
        for key in &self.keys {
            if let Some(agent) = state.agent_mut(self.agent) {
                agent.operations.remove(key);
            }
            state.note_emptied(self.agent);
            let Some(tracked) = state.operations.get_mut(key) else { continue };
            Arc::make_mut(tracked).finished_at = Some(at);
            let status = tracked.status();
            state.tell(key.framework, FrameworkMessage::OperationUpdated(status), effects);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::{ROLE, confirm, world};
    use super::super::{Acknowledge, OperationState, Request};
    use super::*;
    use crate::id::FrameworkId;
    use crate::offer::Operation;
    use crate::status::UpdateId;
    use crate::testing::{World, reserved, resources};

    /// Creates a framework that reserves `cpus:1` in the operation `o`.
    fn reserving() -> (World, FrameworkId) {
        let (mut world, framework) = world();
        world.operate(framework, vec![reserve("o", "cpus:1")]);
        (world, framework)
    }

    fn reserve(id: &str, text: &str) -> Operation {
        Operation::Convert(Request::Reserve(Ok(reserved(&resources(text), ROLE))), Some(id.into()))
    }

    /// Returns the state of each operation update, and whether it needs an acknowledgement.
    fn told(world: &mut World, framework: FrameworkId) -> Vec<(OperationState, bool)> {
        let told = world.told(framework).into_iter();
        told.filter_map(|message| match message {
            FrameworkMessage::OperationUpdated(it) => Some((it.state, it.update.is_some())),
            _ => None,
        })
        .collect()
    }

    fn acknowledge(world: &mut World, framework: FrameworkId, update: UpdateId) {
        world.must(Acknowledge { framework, operation: "o".into(), update });
    }

    #[test]
    fn an_operation_is_finished_once_the_agent_has_confirmed_it() {
        let (mut world, framework) = reserving();
        assert_eq!(told(&mut world, framework), []);
        let number = world.state.operations_of(framework).next().expect("followed").directive.0;
        confirm(&mut world, number - 1);
        assert_eq!(told(&mut world, framework), []);
        confirm(&mut world, number);
        confirm(&mut world, number + 1);
        assert_eq!(told(&mut world, framework), [(OperationState::Finished, true)]);
    }

    #[test]
    fn the_terminal_status_is_resent_on_resubscription_until_acknowledged() {
        let (mut world, framework) = reserving();
        confirm(&mut world, u64::MAX);
        for term in 2..4 {
            world.lead(term);
            world.sent();
            let again = world.subscription(Some("c-0000"), &[ROLE]);
            world.subscribe(again);
            assert_eq!(told(&mut world, framework), [(OperationState::Finished, true)]);
        }
        let update = world.state.operations_of(framework).next().expect("followed").update;
        acknowledge(&mut world, framework, UpdateId([9; 16]));
        assert_eq!(world.state.operations.len(), 1, "another update was acknowledged");
        acknowledge(&mut world, framework, update);
        assert!(world.state.operations.is_empty());
        world.operate(framework, vec![reserve("o", "cpus:1")]);
        assert_eq!(world.state.operations.len(), 1, "the id may be used again");
    }

    #[test]
    fn a_rejected_operation_is_reported_immediately_and_not_tracked() {
        let (mut world, framework) = reserving();
        world.sent();
        world.operate(framework, vec![reserve("o", "cpus:1"), reserve("p", "cpus:99")]);
        let error = (OperationState::Error, false);
        assert_eq!(told(&mut world, framework), [error, error]);
        assert_eq!(world.state.operations.len(), 1);
    }

    #[test]
    fn an_unreachable_agent_finishes_the_operation_after_reregistering() {
        let (mut world, framework) = reserving();
        let agent = AgentId(0);
        world.disconnect(agent);
        world.sent();
        world.pass_ms(world.settings.agent_reregister_timeout_ms);
        assert_eq!(told(&mut world, framework), [(OperationState::Unreachable, false)]);
        let hello = world.hello(Some(agent), super::super::testing::AGENT_RESOURCES);
        world.must(hello);
        confirm(&mut world, u64::MAX);
        assert_eq!(told(&mut world, framework), [(OperationState::Finished, true)]);
    }
}
