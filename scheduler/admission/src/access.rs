//! Checks a principal against the ACLs that would apply if it ran a framework itself.

use protocol::access::{Action, runs_as};
use scheduler_core::model::{JobName, Path, Spec, StopCause};
use scheduler_core::{Event, jobs, services};
use statemachine::Principal;
use statemachine::cluster::FeatureLevel;
use statemachine::framework::Framework;

use crate::context::Context;
use crate::error::Error;
use crate::intent::Command;

/// Rejects a principal that may change no service or job at all, before its request is parsed.
pub fn authorize_any_change(context: Context<'_>) -> Result<(), Error> {
    let actions = [Action::RegisterFrameworks, Action::UpdateQuotas];
    if actions.into_iter().any(|it| context.permissions.may_any(it)) {
        return Ok(());
    }
    context.permissions.check_all(Action::RegisterFrameworks).map_err(Error::Forbidden)
}

/// Authorizes a command in two steps: its definitions before `decide` does any work, and then the events that
/// `decide` returns.
pub fn authorize(
    context: Context<'_>,
    command: &Command,
    decide: impl FnOnce() -> Result<Vec<Event>, Error>,
) -> Result<Vec<Event>, Error> {
    match command {
        Command::Jobs(command) => authorize_jobs(context, command)?,
        // A change without effect is journaled too.
        Command::Services(services::Command::Change(change)) => {
            change.services.iter().try_for_each(|it| authorize_use(context, &it.spec))?;
            let is_empty = change.services.is_empty()
                && change.deleted.is_empty()
                && change.groups.is_empty()
                && change.deleted_groups.is_empty();
            if is_empty && !context.permissions.may_any(Action::RegisterFrameworks) {
                let denial = context.permissions.check_all(Action::RegisterFrameworks);
                denial.map_err(Error::Forbidden)?;
            }
        }
        Command::Services(services::Command::Platform(_)) => {
            context.permissions.check_all(Action::UpdateQuotas).map_err(Error::Forbidden)?;
        }
        Command::Services(_) => {}
    }
    let events = decide()?;
    authorize_events(context, &events)?;
    Ok(events)
}

/// Checks that the principal may take over a framework, whose user becomes the default of all services and jobs.
pub fn authorize_adoption(context: Context<'_>, framework: &Framework) -> Result<(), Error> {
    let description = &framework.description;
    let user = runs_as(None, &description.user);
    let check =
        |action, object| context.permissions.check(action, Some(object)).map_err(Error::Forbidden);
    check(Action::TeardownFrameworks, description.principal.as_deref().unwrap_or_default())?;
    check(Action::RunTasks, user)?;
    if is_forbidden_root(context, user) {
        let cause = "The framework's user is root (--root-submissions=false)";
        return Err(Error::Forbidden(cause.into()));
    }
    Ok(())
}

/// The principal must be allowed to run both the current and the new definition of every job that it affects.
fn authorize_jobs(context: Context<'_>, command: &jobs::Command) -> Result<(), Error> {
    let check = |name: &JobName, check: fn(Context<'_>, &Spec) -> Result<(), Error>| {
        context.state.jobs.get(name).map_or(Ok(()), |it| check(context, &it.spec.task))
    };
    match command {
        jobs::Command::Change { defined, deleted } => {
            let mut names = defined.iter().map(|(name, _)| name).chain(deleted);
            names.try_for_each(|it| check(it, authorize_use))?;
            // A child keeps its parent from being removed, and reveals its results.
            let parents = defined.iter().flat_map(|(_, spec)| spec.parents());
            let mut existing = parents.filter(|it| context.state.job(it).is_some());
            existing.try_for_each(|it| context.job(it).map(drop))?;
            defined.iter().try_for_each(|(_, spec)| authorize_definition(context, &spec.task))
        }
        jobs::Command::Start { job, .. } => check(job, authorize_definition),
        jobs::Command::Stop(job) | jobs::Command::MarkSuccessful(job) => check(job, authorize_use),
    }
}

/// Checks that the principal may act on tasks of this role and these users.
fn authorize_use(context: Context<'_>, spec: &Spec) -> Result<(), Error> {
    let check =
        |action, object| context.permissions.check(action, Some(object)).map_err(Error::Forbidden);
    check(Action::RegisterFrameworks, &spec.needs.role)?;
    context.users(spec).try_for_each(|user| check(Action::RunTasks, user))
}

/// Checks that the principal may start tasks of this definition.
fn authorize_definition(context: Context<'_>, spec: &Spec) -> Result<(), Error> {
    authorize_use(context, spec)?;
    if context.users(spec).any(|it| is_forbidden_root(context, it)) {
        return Err(Error::Forbidden(
            "Tasks may not run as root (--root-submissions=false)".into(),
        ));
    }
    context.permissions.check_priority(spec.priority).map_err(Error::Forbidden)
}

/// Returns whether a user is root while `--root-submissions` is off.
fn is_forbidden_root(context: Context<'_>, user: &str) -> bool {
    !context.view.settings.root_submissions && matches!(user, "root" | "0")
}

/// Authorizes the events of a decision. The principal must be allowed to run both the current and the new definition
/// of every service that it affects.
fn authorize_events(context: Context<'_>, events: &[Event]) -> Result<(), Error> {
    let state = context.state;
    let current = |id: &Path| state.services.get(id).map(|it| &*it.current.spec);
    let check = |action, object: &str| {
        context.permissions.check(action, Some(object)).map_err(Error::Forbidden)
    };
    let may_run = |spec: &Spec| authorize_use(context, spec);
    let may_destroy_of = |owner: Option<&Principal>| {
        let creator = context.creator(owner);
        check(Action::DestroyVolumes, creator)?;
        check(Action::UnreserveResources, creator)
    };
    let may_destroy = |id: &Path| {
        let service = state.services.get(id).filter(|it| it.current.spec.needs.is_stateful());
        service.map_or(Ok(()), |it| may_destroy_of(it.owner.as_ref()))
    };
    let can_keep = context.view.cluster.cluster.feature_level >= FeatureLevel::WORKLOADS;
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
            Event::ServiceDeleted { service, keeps_volumes, .. }
                if !(*keeps_volumes && can_keep) =>
            {
                may_destroy(service)?;
            }
            // Assigning volumes to another service or owner gives their data away.
            Event::VolumesRetained { retained } => {
                check(Action::RegisterFrameworks, &retained.role)?;
                let earlier = state.retained.get(&retained.instance.id).unwrap_or(retained);
                may_destroy_of(earlier.owner.as_ref())?;
            }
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
