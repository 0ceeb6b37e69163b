//! The routes that mark roles as preemptible.

use protocol::access::Action;
use routes::types::Preemptible;
use scheduler_admission::{Body, Context, Error, Intent};
use scheduler_core::services::Command;

use super::Route;
use crate::views::preemption::preemption;

const ROLES_MAX: usize = 1000;
const ROLE_BYTES_MAX: usize = 1024;
const PRIORITY_MAX: i32 = 1_000_000;

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get(routes::PREEMPTION, |it, _| Ok(preemption(it))),
        Route::change(routes::ALLOW_PREEMPTION, |reader, _, role, body: Preemptible| {
            set(reader.context, role, Some(body.priority))
        }),
        Route::action(routes::REVOKE_PREEMPTION, |reader, _, role| set(reader.context, role, None)),
    ]
}

fn set(context: Context<'_>, role: &str, priority: Option<i32>) -> Result<Intent, Error> {
    protocol::role::validate(role).map_err(|error| Error::invalid("/role", error.to_string()))?;
    context.permissions.check(Action::UpdateQuotas, Some(role)).map_err(Error::Forbidden)?;
    let (roles, role) = (&context.state.preemptible, statemachine::Role::from(role));
    match priority {
        None if !roles.contains_key(&role) => {
            Err(Error::NotFound(format!("Role '{role}' is not marked as preemptible")))
        }
        Some(_) if role.len() > ROLE_BYTES_MAX || roles.len() >= ROLES_MAX => {
            let cause =
                format!("at most {ROLES_MAX} roles of {ROLE_BYTES_MAX} bytes can be marked");
            Err(Error::invalid("/role", cause))
        }
        Some(priority) if !(-PRIORITY_MAX..=PRIORITY_MAX).contains(&priority) => {
            let cause = format!("must be an integer from -{PRIORITY_MAX} to {PRIORITY_MAX}");
            Err(Error::invalid("/priority", cause))
        }
        _ => Ok(Intent::services(Command::SetPreemptible { role, priority }, 204, Body::Empty)),
    }
}
