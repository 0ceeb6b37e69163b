//! Takes acknowledgements of status updates off a launch's critical path.
//!
//! An agent sends a task's next update only after the previous one is acknowledged. That update is already committed,
//! so its acknowledgement can reach the agent before its own commit. If it is lost with the leader, the next leader
//! records it when the framework repeats it, or when the agent sends the next update.

use statemachine::task::Acknowledge;
use statemachine::{Directive, Session, State, Status, TaskKey};

use crate::leader::ReplyTo;
use crate::service::master::Master;

/// With more queued requests, acknowledgements are cheaper to send in batches after their commit. The count includes
/// the leader's open batch, so it must exceed the updates and acknowledgements of a few dozen tasks that start together.
const QUEUED_MAX: usize = 64;

/// Returns the ticket of an acknowledgement, and the directive to send as soon as it is queued.
pub(super) fn route(
    master: &Master,
    committed: &State,
    call: &Acknowledge,
) -> (ReplyTo, Option<(Session, Directive)>) {
    if master.inbox.waiting() > QUEUED_MAX || pending(committed, call).is_none() {
        return (ReplyTo::Discard, None);
    }
    let directive = early_directive(committed, call);
    (ReplyTo::Acknowledgement { is_forwarded: directive.is_some() }, directive)
}

/// Returns the directive of an acknowledgement that need not wait for its commit.
pub(crate) fn early_directive(
    committed: &State,
    call: &Acknowledge,
) -> Option<(Session, Directive)> {
    // The agent prunes a task after its terminal update, so that acknowledgement must be durable first.
    pending(committed, call).filter(|it| !it.state.is_terminal())?;
    let session = committed.agents.get(&call.agent?)?.session()?;
    let framework = committed.frameworks.get(&call.framework)?.wire_id.clone();
    let (task, update) = (call.task.clone(), call.update);
    Some((session, Directive::Acknowledge { framework, task, update }))
}

/// Returns the pending update that a call acknowledges.
fn pending<'a>(committed: &'a State, call: &Acknowledge) -> Option<&'a Status> {
    let key = TaskKey { framework: call.framework, task: call.task.clone() };
    let task = committed.tasks.get(&key).filter(|task| Some(task.agent) == call.agent)?;
    task.pending.as_deref().filter(|it| it.update == Some(call.update))
}
