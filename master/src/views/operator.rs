//! Events of the operator API's SUBSCRIBE stream.

use protocol::redact::redacted;
use protocol::v1::master::Event;
use protocol::v1::master::event::{
    AgentAdded, AgentRemoved, FrameworkAdded, FrameworkRemoved, FrameworkUpdated, TaskAdded,
    TaskUpdated, Type,
};
use statemachine::framework::Framework;
use statemachine::{FrameworkId, OperatorMessage, State};

use super::response;
use crate::wire::convert::{framework, status, task};

/// Builds the event for a message. Returns `None` if its subject has been removed, which another event reports.
pub(crate) fn event(state: &State, message: &OperatorMessage) -> Option<Event> {
    Some(match message {
        OperatorMessage::TaskAdded(added) => {
            let framework = state.frameworks.get(&added.key.framework)?;
            let task = redacted(task::write(state, framework, added));
            Event { task_added: Some(TaskAdded { task }), ..of_type(Type::TaskAdded) }
        }
        OperatorMessage::TaskUpdated(updated, latest) => {
            let framework = framework_of(state, updated.key.framework)?;
            let subject = status::Subject::of_task(updated);
            let updated = TaskUpdated {
                framework_id: (*framework.wire_id).into(),
                status: redacted(status::write(state, &subject, latest)),
                state: updated.state as i32,
            };
            Event { task_updated: Some(updated), ..of_type(Type::TaskUpdated) }
        }
        OperatorMessage::FrameworkAdded(id) => {
            let framework = response::framework_alone(find_framework(state, *id)?);
            let added = Some(FrameworkAdded { framework });
            Event { framework_added: added, ..of_type(Type::FrameworkAdded) }
        }
        OperatorMessage::FrameworkUpdated(id) => {
            let framework = response::framework_alone(find_framework(state, *id)?);
            let updated = Some(FrameworkUpdated { framework });
            Event { framework_updated: updated, ..of_type(Type::FrameworkUpdated) }
        }
        OperatorMessage::FrameworkRemoved(removed) => {
            let framework_info = framework::write(removed);
            let removed = Some(FrameworkRemoved { framework_info });
            Event { framework_removed: removed, ..of_type(Type::FrameworkRemoved) }
        }
        OperatorMessage::AgentAdded(id) => {
            let mut agent = response::agent(state, state.agents.get(id)?);
            // Events use only v1 fields, and v1 has no `checkpoint`.
            agent.agent_info.checkpoint = None;
            Event { agent_added: Some(AgentAdded { agent }), ..of_type(Type::AgentAdded) }
        }
        OperatorMessage::AgentRemoved(id) => {
            let removed = Some(AgentRemoved { agent_id: state.agent_text(*id).into() });
            Event { agent_removed: removed, ..of_type(Type::AgentRemoved) }
        }
    })
}

fn find_framework(state: &State, id: FrameworkId) -> Option<&Framework> {
    state.frameworks.get(&id).map(AsRef::as_ref)
}

/// Finds a current or completed framework. Tasks that end with their framework are reported after its removal.
pub(crate) fn framework_of(state: &State, id: FrameworkId) -> Option<&Framework> {
    let completed = || state.completed_frameworks.iter().rev().map(|it| &*it.framework);
    find_framework(state, id).or_else(|| completed().find(|framework| framework.id == id))
}

/// Returns an event that has only a type.
pub(crate) fn of_type(r#type: Type) -> Event {
    Event { r#type: Some(r#type as i32), ..Event::default() }
}
