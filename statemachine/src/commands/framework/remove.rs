//! Removes a framework on TEARDOWN or after its failover timeout.

use crate::commands::draft::{Decide, Draft, Reply};
use crate::events::framework::removal::{FrameworkRemoved, held_by};
use crate::types::id::{AgentId, FrameworkId};
use crate::types::rejection::Rejection;

/// TEARDOWN, by the scheduler or by an operator.
#[derive(Clone, Debug, PartialEq)]
pub struct Teardown {
    /// The framework to remove.
    pub framework: FrameworkId,
}

impl Decide for Teardown {
    fn decide(&self, draft: &mut Draft<'_>) -> Result<Reply, Rejection> {
        if !draft.state().frameworks.contains_key(&self.framework) {
            return Err(Rejection::FrameworkUnknown);
        }
        remove(draft, self.framework);
        Ok(Reply::Done)
    }
}

/// Removes a framework.
pub(crate) fn remove(draft: &mut Draft<'_>, id: FrameworkId) {
    let state = draft.state();
    let reports_stops = |agent: &AgentId| {
        state.agents.get(agent).is_some_and(|agent| agent.description.tells_stops)
    };
    let lingers = held_by(state, id).into_keys().filter(reports_stops).collect();
    draft.record(FrameworkRemoved { id, lingers });
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::World;
    use crate::{Directive, Effect, FrameworkMessage, OperatorMessage, Reason, TaskState};

    #[test]
    fn teardown_kills_tasks_and_notifies_agents() {
        let mut world = World::new();
        world.agent("cpus:4;mem:4096");
        let id = world.framework(&["*"]);
        let agent = world.launch(id, "t", "cpus:1");
        world.allocate();
        world.sent();
        world.must(Teardown { framework: id });
        let sent = world.sent();
        let shut_down = |effect: &Effect| {
            matches!(effect, Effect::Agent { to, directive: Directive::ShutdownFramework { framework, .. }, .. }
                if *to == agent && **framework == *"c-0000")
        };
        assert_eq!(sent.iter().filter(|effect| shut_down(effect)).count(), 1, "{sent:?}");
        let to_it = sent.iter().filter_map(|effect| match effect {
            Effect::Framework { message, .. } => Some(message),
            _ => None,
        });
        assert!(to_it.eq([&FrameworkMessage::Closed]), "no update reaches it: {sent:?}");
        let removed = |effect: &Effect| matches!(effect, Effect::Operators(OperatorMessage::FrameworkRemoved(it)) if it.id == id);
        let removed = sent.iter().position(removed).expect("operators are notified");
        let killed = |effect: &Effect| match effect {
            Effect::Operators(OperatorMessage::TaskUpdated(task, _)) => {
                task.state == TaskState::Killed
            }
            _ => false,
        };
        let killed = sent.iter().position(killed).expect("and of its tasks");
        assert!(killed < removed, "{sent:?}");

        let completed = world.state.completed_frameworks.back().expect("a completed framework");
        let task = completed.framework.completed.back().expect("its task, too");
        let last = task.statuses.last().expect("a status");
        let found = (task.state, last.state, last.reason);
        let expected = (TaskState::Killed, TaskState::Killed, Some(Reason::FRAMEWORK_REMOVED));
        assert_eq!(found, expected);
        assert!(world.state.tasks.is_empty() && world.state.offers.is_empty());
    }
}
