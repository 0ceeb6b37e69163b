//! Checks a principal against the ACLs that would apply if it ran a framework itself.

use protocol::access::Action;
use scheduler_core::Event;
use scheduler_core::model::{Path, Spec, StopCause};

use crate::error::Error;
use crate::views::Context;

/// Checks that the principal may act on tasks of this role and these users.
pub fn authorize_use(context: Context<'_>, spec: &Spec) -> Result<(), Error> {
    let check =
        |action, object| context.permissions.check(action, Some(object)).map_err(Error::Forbidden);
    check(Action::RegisterFrameworks, &spec.needs.role)?;
    context.users(spec).try_for_each(|user| check(Action::RunTasks, user))
}

/// Checks that the principal may start tasks of this definition.
pub fn authorize_definition(context: Context<'_>, spec: &Spec) -> Result<(), Error> {
    authorize_use(context, spec)?;
    if context.users(spec).any(|it| is_forbidden_root(context, it)) {
        return Err(Error::Forbidden(
            "Tasks may not run as root (--root-submissions=false)".into(),
        ));
    }
    context.permissions.check_priority(spec.priority).map_err(Error::Forbidden)
}

/// Returns whether a user is root while `--root-submissions` is off.
pub(super) fn is_forbidden_root(context: Context<'_>, user: &str) -> bool {
    !context.view.settings.root_submissions && matches!(user, "root" | "0")
}

/// Authorizes the events of a decision. The principal must be allowed to run both the current and the new definition
/// of every service that it affects.
pub(super) fn authorize(context: Context<'_>, events: &[Event]) -> Result<(), Error> {
    let state = context.state;
    let current = |id: &Path| state.services.get(id).map(|it| &*it.current.spec);
    let check = |action, object: &str| {
        context.permissions.check(action, Some(object)).map_err(Error::Forbidden)
    };
    let may_run = |spec: &Spec| authorize_use(context, spec);
    // Reservations and volumes have the framework's principal, which only an adopted framework has.
    let framework = context.framework();
    let owner = framework.and_then(|it| it.description.principal.as_deref()).unwrap_or_default();
    let may_destroy = |id: &Path| {
        if current(id).is_some_and(|it| it.needs.is_stateful()) {
            check(Action::DestroyVolumes, owner)?;
            check(Action::UnreserveResources, owner)?;
        }
        Ok::<_, Error>(())
    };
    let changes_groups = events
        .iter()
        .any(|it| matches!(it, Event::GroupDefined { .. } | Event::GroupDeleted { .. }));
    if changes_groups && events.iter().all(|it| it.service().is_none()) {
        check(Action::RegisterFrameworks, &context.options.default_role)?;
    }
    for event in events {
        event.service().and_then(current).map_or(Ok(()), may_run)?;
        match event {
            Event::ServiceDefined { service, spec, .. } => {
                let Some(spec) = spec.as_deref().or(current(service)) else { continue };
                authorize_definition(context, spec)?;
                if spec.needs.is_stateful() {
                    check(Action::ReserveResources, &spec.needs.role)?;
                    check(Action::CreateVolumes, &spec.needs.role)?;
                }
            }
            Event::PreemptibilitySet { role, .. } => check(Action::UpdateQuotas, role)?,
            Event::ServiceDeleted { service, .. } => may_destroy(service)?,
            Event::InstanceWithdrawn { service, stopping, .. }
                if stopping.cause == StopCause::Wiped =>
            {
                may_destroy(service)?;
            }
            Event::DeploymentEnded { deployment, .. } => {
                let actions =
                    state.deployments.get(deployment).into_iter().flat_map(|it| it.actions());
                actions.filter_map(|it| current(&it.service)).try_for_each(may_run)?;
            }
            Event::GroupDefined { group, dependencies, .. }
                if state.groups.get(group).is_some_and(|it| it.dependencies != *dependencies) =>
            {
                state.services_in(group).try_for_each(|it| may_run(&it.current.spec))?;
            }
            _ => {}
        }
    }
    Ok(())
}
