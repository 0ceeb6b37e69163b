//! Takes acknowledgements of status updates off a launch's critical path.
//!
//! An agent sends a task's next update only after the previous one is acknowledged. That update is already committed,
//! so its acknowledgement can reach the agent before its own commit. If it is lost with the leader, the framework at most
//! receives the update again.

use statemachine::framework::Framework;
use statemachine::task::Acknowledge;
use statemachine::{Directive, Session, State, TaskKey};

use crate::leader::ReplyTo;
use crate::service::master::Master;

/// With more queued requests, acknowledgements are cheaper to send in batches after their commit.
const QUEUED_MAX: usize = 4;

/// Returns the ticket of an acknowledgement, and the directive to send as soon as it is queued.
pub(super) fn route(
    master: &Master,
    committed: &State,
    framework: &Framework,
    call: &Acknowledge,
) -> (ReplyTo, Option<(Session, Directive)>) {
    let routed = || {
        let task =
            committed.tasks.get(&TaskKey { framework: framework.id, task: call.task.clone() });
        let task = task.filter(|task| Some(task.agent) == call.agent)?;
        let pending = task.pending.as_ref().filter(|it| it.update == Some(call.update))?;
        // The agent prunes a task after its terminal update, so that acknowledgement must be durable first.
        if pending.state.is_terminal() {
            return Some((ReplyTo::Acknowledgement { is_forwarded: false }, None));
        }
        let session = committed.agents.get(&task.agent)?.session()?;
        let (framework, task) = (framework.wire_id.clone(), call.task.clone());
        let directive = Directive::Acknowledge { framework, task, update: call.update };
        Some((ReplyTo::Acknowledgement { is_forwarded: true }, Some((session, directive))))
    };
    (master.inbox.waiting() <= QUEUED_MAX)
        .then(routed)
        .flatten()
        .unwrap_or((ReplyTo::Discard, None))
}
