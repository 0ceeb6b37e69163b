//! Finishes operations when the agent confirms their directives.

use crate::commands::draft::{Decide, Draft, Reply};
use crate::events::operation::OperationsFinished;
use crate::types::id::{AgentId, EventNumber, OperationKey, Session};
use crate::types::rejection::Rejection;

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

#[cfg(test)]
mod tests {
    use super::super::Request;
    use super::*;
    use crate::commands::operation::testing::{ROLE, confirm, world};
    use crate::offer::Operation;
    use crate::operation::{Acknowledge, OperationState};
    use crate::testing::{World, reserved, resources};
    use crate::{FrameworkId, FrameworkMessage, UpdateId};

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
    fn received(world: &mut World, framework: FrameworkId) -> Vec<(OperationState, bool)> {
        let received = world.received(framework).into_iter();
        received
            .filter_map(|message| match message {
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
        assert_eq!(received(&mut world, framework), []);
        let number = world.state.operations_of(framework).next().expect("followed").directive.0;
        confirm(&mut world, number - 1);
        assert_eq!(received(&mut world, framework), []);
        confirm(&mut world, number);
        confirm(&mut world, number + 1);
        assert_eq!(received(&mut world, framework), [(OperationState::Finished, true)]);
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
            assert_eq!(received(&mut world, framework), [(OperationState::Finished, true)]);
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
        assert_eq!(received(&mut world, framework), [error, error]);
        assert_eq!(world.state.operations.len(), 1);
    }

    #[test]
    fn an_unreachable_agent_finishes_the_operation_after_reregistering() {
        let (mut world, framework) = reserving();
        let agent = AgentId(0);
        world.disconnect(agent);
        world.sent();
        world.pass_ms(world.settings.agent_reregister_timeout_ms);
        assert_eq!(received(&mut world, framework), [(OperationState::Unreachable, false)]);
        let hello = world.hello(Some(agent), crate::commands::operation::testing::AGENT_RESOURCES);
        world.must(hello);
        confirm(&mut world, u64::MAX);
        assert_eq!(received(&mut world, framework), [(OperationState::Finished, true)]);
    }
}
