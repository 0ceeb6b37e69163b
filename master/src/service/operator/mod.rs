//! The operator service: validates, authorizes and executes operator calls for any front end.

pub(crate) mod agents;
mod change;
mod error;
pub(crate) mod held;
pub(crate) mod log_file;
pub(crate) mod maintenance;
pub(crate) mod outcome;
mod query;
pub(crate) mod quota;
pub(crate) mod resources;
mod subscribe;
pub(crate) mod switch;
pub(crate) mod tasks;
mod validate;
pub(crate) mod weights;

use protocol::access::{Action, Rights};
use protocol::v1::master::call::SetLoggingLevel;
use scheduler_api::permissions::may_change_tenant;
use statemachine::{Rejection, framework};

use super::master::Master;
use crate::auth::Permissions;

pub(crate) use change::Change;
pub(crate) use error::OperatorError;
pub(crate) use query::query;
pub(crate) use subscribe::{Subscription, subscribe};
pub(crate) use validate::check;

/// Changes this master's log verbosity temporarily.
pub(crate) fn set_logging_level(
    permissions: &Permissions,
    call: SetLoggingLevel,
) -> Result<(), OperatorError> {
    permissions.check(Action::SetLogLevel, None).map_err(OperatorError::Forbidden)?;
    protocol_server::logging::set_level(call.level, call.duration.nanoseconds)
        .map_err(OperatorError::Invalid)
}

/// Returns whether a caller is an operator of a framework's namespace.
fn operates(rights: &Rights, tenant: &framework::Tenant) -> bool {
    rights.is_operator_of(&tenant.namespace) && may_change_tenant(rights, tenant)
}

/// Tears down a framework. Requires that permission in the ACLs, or to operate its namespace.
pub(crate) async fn teardown(
    master: &Master,
    change: &Change,
    wire_id: &str,
) -> Result<(), OperatorError> {
    let unknown = || OperatorError::Invalid("No framework found with specified ID".to_owned());
    let state = master.committed.state();
    // Includes completed frameworks, because this call may be a retry.
    let (found, rights) = (state.framework_ids.get(wire_id).copied(), &change.permissions);
    let is_operator =
        found.and_then(|id| state.tenant_of(id)).is_some_and(|it| operates(rights, it));
    if !is_operator
        && rights.namespaces().next().is_some()
        && !rights.may_any(Action::TeardownFrameworks)
    {
        // The response must not show whether another team's framework exists.
        change.check(Action::TeardownFrameworks, None)?;
    }
    let framework = found.ok_or_else(unknown)?;
    if !is_operator {
        let principal =
            state.frameworks.get(&framework).map(|it| it.description.principal.as_deref());
        change.check(Action::TeardownFrameworks, principal.map(Option::unwrap_or_default))?;
    }
    match change.submit(master, framework::Teardown { framework }).await? {
        Ok(_) => Ok(()),
        Err(Rejection::FrameworkUnknown) => Err(unknown()),
        Err(rejection) => Err(rejection.into()),
    }
}
