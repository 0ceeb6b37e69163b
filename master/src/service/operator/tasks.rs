//! Kills a task on behalf of an operator.

use std::time::Duration;

use protocol::access::Action;
use protocol::pb;
use protocol::v1::{DurationInfo, KillPolicy};
use scheduler_api::{Error, TaskAccess, authorize_task};
use statemachine::TaskKey;
use statemachine::task::Kill;

use super::{Change, OperatorError};
use crate::service::master::Master;

/// Kills a task as its scheduler would. Requires permission to tear down its framework, or to operate its
/// namespace.
pub(crate) async fn kill(
    master: &Master,
    change: &Change,
    framework_id: &str,
    task_id: &str,
    grace_period: Option<Duration>,
) -> Result<(), OperatorError> {
    let unknown = || OperatorError::NotFound(format!("No active task found with ID '{task_id}'"));
    let state = master.committed.state();
    let framework = state.framework_by_wire_id(framework_id).ok_or_else(unknown)?;
    let principal = framework.description.principal.as_deref().unwrap_or_default();
    let by_membership = change.permissions.namespaces().next().map(|_| {
        authorize_task(&change.permissions, &state, (framework.id, task_id), TaskAccess::Kill)
    });
    match (by_membership, change.check(Action::TeardownFrameworks, Some(principal))) {
        (Some(Ok(())), _) | (_, Ok(())) => {}
        (Some(Err(Error::Forbidden(text))), _) => return Err(OperatorError::Forbidden(text)),
        (_, Err(denial)) => return Err(denial),
    }
    let key = TaskKey { framework: framework.id, task: task_id.into() };
    if !state.tasks.contains_key(&key) {
        return Err(unknown());
    }
    let grace_period = grace_period
        .map(|it| DurationInfo { nanoseconds: it.as_nanos().try_into().unwrap_or(i64::MAX) });
    let policy = pb::to_vec(&KillPolicy { grace_period }).into();
    let kill = Kill { framework: key.framework, task: key.task, agent: None, policy };
    change.submit(master, kill).await??;
    Ok(())
}
