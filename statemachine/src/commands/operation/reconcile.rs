//! `RECONCILE_OPERATIONS`: responds immediately from the state.

use crate::commands::draft::{Decide, Draft, Reply};
use crate::model::effect::FrameworkMessage;
use crate::model::operation::{OperationState, OperationUpdate};
use crate::model::state::State;
use crate::types::id::{AgentId, FrameworkId, OperationId, OperationKey};
use crate::types::rejection::Rejection;

/// `RECONCILE_OPERATIONS`.
#[derive(Clone, Debug, PartialEq)]
pub struct Reconcile {
    /// The calling framework.
    pub framework: FrameworkId,
    /// The operations to reconcile; empty for all.
    pub operations: Vec<Question>,
}

/// One operation to reconcile.
#[derive(Clone, Debug, PartialEq)]
pub struct Question {
    /// The operation id.
    pub operation: OperationId,
    /// The agent that the framework named; none if the id is not of this cluster.
    pub agent: Option<AgentId>,
}

impl Decide for Reconcile {
    fn decide(&self, draft: &mut Draft<'_>) -> Result<Reply, Rejection> {
        let state = draft.state();
        if !state.frameworks.contains_key(&self.framework) {
            return Err(Rejection::FrameworkUnknown);
        }
        let answers: Vec<OperationUpdate> = if self.operations.is_empty() {
            state.operations_of(self.framework).map(|it| state.operation_status(it)).collect()
        } else {
            self.operations.iter().map(|question| answer(state, self.framework, question)).collect()
        };
        for answer in answers {
            // Reconciliation responses are not acknowledged.
            let answer = OperationUpdate { update: None, ..answer };
            draft.tell(self.framework, FrameworkMessage::OperationUpdated(answer));
        }
        Ok(Reply::Done)
    }
}

fn answer(state: &State, framework: FrameworkId, question: &Question) -> OperationUpdate {
    let key = OperationKey { framework, operation: question.operation.clone() };
    if let Some(tracked) = state.operations.get(&key) {
        return state.operation_status(tracked);
    }
    let agent = question.agent;
    let is_gone = agent.is_some_and(|agent| state.gone_agents.contains_key(&agent));
    let known = agent.and_then(|agent| state.agents.get(&agent));
    let is_unreachable = known.is_some_and(|agent| agent.unreachable_since.is_some());
    let state = match (is_gone, is_unreachable) {
        (true, _) => OperationState::GoneByOperator,
        (_, true) => OperationState::Unreachable,
        _ => OperationState::Unknown,
    };
    let message = match (state, agent) {
        (OperationState::Unknown, None) => {
            Some("Reconciliation: Operation is unknown, and no known agent was specified".into())
        }
        (OperationState::Unknown, Some(_)) => Some("Reconciliation: Operation is unknown".into()),
        _ => None,
    };
    OperationUpdate { message, agent, ..OperationUpdate::plain(question.operation.clone(), state) }
}

#[cfg(test)]
mod tests {
    use super::super::Request;
    use super::*;
    use crate::commands::operation::testing::{ROLE, world};
    use crate::offer::Operation;
    use crate::testing::{reserved, resources};

    #[test]
    fn every_requested_operation_gets_a_status() {
        let (mut world, framework) = world();
        let reserve = Request::Reserve(Ok(reserved(&resources("cpus:1"), ROLE)));
        world.operate(framework, vec![Operation::Convert(reserve, Some("o".into()))]);
        let mut check = |requested: &[&str], expected: &[(&str, OperationState)]| {
            world.sent();
            let question = |id: &&str| Question { operation: (*id).into(), agent: None };
            let operations = requested.iter().map(question).collect();
            world.must(Reconcile { framework, operations });
            let received = world.received(framework).into_iter().map(|message| match message {
                FrameworkMessage::OperationUpdated(it) => {
                    assert_eq!(it.update, None);
                    (it.operation, it.state)
                }
                other => panic!("not about an operation: {other:?}"),
            });
            let expected = expected.iter().map(|(id, state)| (OperationId::from(*id), *state));
            assert_eq!(received.collect::<Vec<_>>(), expected.collect::<Vec<_>>());
        };
        let pending = ("o", OperationState::Pending);
        check(&[], &[pending]);
        check(&["o", "never"], &[pending, ("never", OperationState::Unknown)]);
    }

    #[test]
    fn a_pending_operation_on_an_unreachable_agent_is_unreachable() {
        let (mut world, framework) = world();
        let reserve = Request::Reserve(Ok(reserved(&resources("cpus:1"), ROLE)));
        world.operate(framework, vec![Operation::Convert(reserve, Some("o".into()))]);
        world.disconnect(AgentId(0));
        world.pass_ms(600_000);
        world.sent();
        let question = Question { operation: "o".into(), agent: Some(AgentId(0)) };
        for operations in [Vec::new(), vec![question]] {
            world.must(Reconcile { framework, operations });
            match &world.received(framework)[..] {
                [FrameworkMessage::OperationUpdated(it)] => {
                    assert_eq!((it.state, it.update), (OperationState::Unreachable, None));
                }
                received => panic!("not one answer: {received:?}"),
            }
        }
    }

    #[test]
    fn an_unknown_operation_depends_on_its_agent() {
        let (mut world, framework) = world();
        let agent = AgentId(0);
        let check = |world: &mut crate::testing::World, expected: OperationState| {
            world.sent();
            let question = Question { operation: "never".into(), agent: Some(agent) };
            world.must(Reconcile { framework, operations: vec![question] });
            match &world.received(framework)[..] {
                [FrameworkMessage::OperationUpdated(it)] => assert_eq!(it.state, expected),
                received => panic!("not one answer: {received:?}"),
            }
        };
        check(&mut world, OperationState::Unknown);
        world.disconnect(agent);
        world.pass_ms(600_000);
        check(&mut world, OperationState::Unreachable);
        world.must(crate::agent::MarkGone { agent });
        check(&mut world, OperationState::GoneByOperator);
    }
}
