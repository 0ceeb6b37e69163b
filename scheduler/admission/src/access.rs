//! Authorizes a change by the principal's memberships, or by the ACLs that would apply if it ran a framework itself.

use std::collections::BTreeSet;

use platform_state::namespaces::{prefix_of, prefix_of_job};
use protocol::access::{Action, runs_as};
use scheduler_core::model::releases::Release;
use scheduler_core::model::{JobName, Path, Service, Spec, StopCause};
use scheduler_core::volumes::Listed;
use scheduler_core::{Event, jobs, services};
use statemachine::Principal;
use statemachine::framework::Framework;

use crate::context::Context;
use crate::error::Error;
use crate::intent::Command;
use crate::permissions::is_only_member;
use crate::{membership, permissions};

/// Rejects a principal that may change no service or job at all, before its request is parsed.
pub fn authorize_any_change(context: Context<'_>) -> Result<(), Error> {
    let actions = [Action::RegisterFrameworks, Action::UpdateQuotas, Action::DrainAgents];
    let rights = context.permissions;
    if actions.into_iter().any(|it| rights.may_any(it)) || rights.namespaces().any(|it| it.1) {
        return Ok(());
    }
    Err(Error::Forbidden(permissions::denial(rights)))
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
        Command::Services(services::Command::Platform(command)) => {
            authorize_platform(context, command)?;
        }
        Command::Services(command) => authorize_services(context, command)?,
    }
    let events = decide()?;
    authorize_groups(context, command, &events)?;
    authorize_events(context, &events)?;
    Ok(events)
}

/// Authorizes a command about nodes, people, namespaces, secrets, the network, the ingress or webhooks.
fn authorize_platform(
    context: Context<'_>,
    command: &platform_state::Command,
) -> Result<(), Error> {
    use platform_state::webhooks::Command as Webhooks;
    if let platform_state::Command::Projects(command) = command {
        return authorize_project(context, command.project());
    }
    if let platform_state::Command::Webhooks(
        Webhooks::SetWebhook { webhook, .. }
        | Webhooks::RemoveWebhook { webhook }
        | Webhooks::TestWebhook { webhook },
    ) = command
        && !permissions::is_administrator(context.permissions)
    {
        if prefix_of_job(webhook).is_some_and(|it| context.permissions.is_operator_of(it)) {
            return Ok(());
        }
        let cause = "a webhook's name must be NAMESPACE.NAME, in a namespace that it operates";
        return Err(for_administrators(context, cause));
    }
    permissions::check_administrator(context.permissions).map_err(Error::Forbidden)
}

/// Checks that the principal may change the records of a project, which is like defining a job without a role or a user.
fn authorize_project(context: Context<'_>, group: &str) -> Result<(), Error> {
    let rights = context.permissions;
    if rights.is_operator_of(prefix_of(group)) {
        return Ok(());
    }
    let namespace = context.state.platform.namespaces.namespace_of(group);
    let role = namespace.map_or_else(|| context.options.default_role.clone(), ToString::to_string);
    rights.check(Action::RegisterFrameworks, Some(&role)).map_err(Error::Forbidden)?;
    rights.check(Action::RunTasks, Some(context.default_user())).map_err(Error::Forbidden)
}

/// Authorizes what a command names, because an error of its decision can describe those objects.
fn authorize_services(context: Context<'_>, command: &services::Command) -> Result<(), Error> {
    use services::Command as C;
    match command {
        C::Change(change) => authorize_change(context, change),
        C::Rollback(id) | C::Cancel(id) | C::Promote(id) => {
            let known = context.state.deployments.get(id);
            if permissions::has_roles(context.permissions)
                || known.is_some_and(|it| context.may_view_deployment(it))
            {
                let mut actions = known.into_iter().flat_map(|it| it.actions());
                return actions.try_for_each(|it| context.authorize_path(&it.service));
            }
            Err(services::Rejection::NotFound(format!("deployment {id}")).into())
        }
        C::Kill { instances, .. } | C::Wipe(instances) => {
            instances.iter().try_for_each(|(id, _)| context.authorize_path(id))
        }
        C::AssignVolumes { from, to, owner } => {
            [from, to].into_iter().try_for_each(|it| context.authorize_path(it))?;
            let stays = prefix_of(from.as_str()) == prefix_of(to.as_str()) && owner.is_none();
            if stays || permissions::has_roles(context.permissions) {
                return Ok(());
            }
            Err(for_administrators(context, "the volumes would leave their namespace or owner"))
        }
        C::ResetBackoff(id) | C::AcceptVolumes(id) => context.authorize_path(id),
        // Their routes and events check the ACLs.
        C::SetPreemptible { .. } | C::Adopt(_) | C::StartOperation(_) | C::CancelOperation(_) => {
            Ok(())
        }
        _ => permissions::check_administrator(context.permissions).map_err(Error::Forbidden),
    }
}

fn authorize_change(context: Context<'_>, change: &services::Change) -> Result<(), Error> {
    let state = context.state;
    let defined = change.services.iter().map(|it| &it.id).chain(change.treatments.keys());
    let groups = change.groups.iter().map(|(id, _)| id).chain(&change.deleted_groups);
    let mut prefixes = BTreeSet::new();
    for id in defined.clone().chain(&change.deleted).chain(groups.clone()) {
        context.authorize_path(id)?;
        prefixes.insert(prefix_of(id.as_str()));
    }
    // A change without effect is journaled too.
    if prefixes.is_empty() && !permissions::has_roles(context.permissions) {
        return Err(Error::Forbidden(permissions::denial(context.permissions)));
    }
    change.services.iter().try_for_each(|it| authorize_service(context, &it.id, &it.spec))?;
    // A sidecar reaches the loopback ports of the service that it joins.
    let joined = change.services.iter().filter_map(|it| {
        let name = it.spec.template.network.joined()?;
        Some(&state.service(&it.id.parent()?.join(name).ok()?)?.id)
    });
    let named =
        defined.chain(&change.deleted).chain(joined).filter_map(|it| state.services.get(it));
    let mut affected =
        named.chain(change.deleted_groups.iter().flat_map(|it| state.services_in(it)));
    affected.try_for_each(|it| authorize_service(context, &it.id, &it.current.spec))?;
    for namespace in groups.filter_map(|it| state.platform.namespaces.namespace_of(it.as_str())) {
        if !context.permissions.is_operator_of(namespace) {
            let checked = context.permissions.check(Action::RegisterFrameworks, Some(namespace));
            checked.map_err(Error::Forbidden)?;
        }
    }
    for namespace in prefixes.into_iter().filter(|it| is_only_member(context.permissions, it)) {
        let mut own = change.groups.iter().filter(|(id, _)| prefix_of(id.as_str()) == namespace);
        own.try_for_each(|(id, dependencies)| {
            let known = state.groups.get(id).map_or(&[][..], |it| &it.dependencies);
            membership::check_dependencies(namespace, dependencies, known)
        })
        .and_then(|()| {
            let root = namespace.parse().unwrap_or_else(|_| Path::root());
            membership::check_services(state, &root, change)
        })
        .map_err(|cause| for_administrators(context, &cause))?;
    }
    Ok(())
}

fn for_administrators(context: Context<'_>, cause: &str) -> Error {
    Error::Forbidden(permissions::for_administrators(context.permissions, cause))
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
    let prefix = |name: &JobName| prefix_of_job(name).unwrap_or_default().to_owned();
    let current = |name: &JobName| context.state.jobs.get(name).map(|it| &*it.spec.task);
    let may_use = |name: &JobName| {
        context.authorize_job(name)?;
        match current(name) {
            Some(spec) if !context.permissions.is_operator_of(&prefix(name)) => {
                authorize_use(context, spec)
            }
            _ => Ok(()),
        }
    };
    let may_start = |name: &JobName, spec: &Spec| {
        authorize_start(context, (&prefix(name), name), spec, current(name))
    };
    match command {
        jobs::Command::Change { defined, deleted } => {
            defined.iter().map(|(name, _)| name).chain(deleted).try_for_each(may_use)?;
            for (name, spec) in defined {
                let is_foreign = |it: &JobName| prefix(it) != prefix(name);
                if is_only_member(context.permissions, &prefix(name))
                    && spec.parents().iter().any(is_foreign)
                {
                    let cause = format!("{name}: it runs after a job outside the namespace");
                    return Err(for_administrators(context, &cause));
                }
            }
            // A child keeps its parent from being removed, and reveals its results.
            let parents = defined.iter().flat_map(|(_, spec)| spec.parents());
            let mut existing = parents.filter(|it| context.state.job(it).is_some());
            existing.try_for_each(|it| context.job(it).map(drop))?;
            for (name, spec) in defined {
                let known = context.state.job(name).map_or(&[][..], |job| job.spec.parents());
                let is_added = |it: &&JobName| !known.contains(it) && current(it).is_some();
                spec.parents().iter().filter(is_added).try_for_each(may_use)?;
            }
            let prefixes: BTreeSet<String> = defined.iter().map(|(name, _)| prefix(name)).collect();
            for namespace in prefixes.iter().filter(|it| is_only_member(context.permissions, it)) {
                membership::check_jobs(context.state, namespace, defined.iter().map(|it| &it.0))
                    .map_err(|cause| for_administrators(context, &cause))?;
            }
            defined.iter().try_for_each(|(name, spec)| may_start(name, &spec.task))
        }
        jobs::Command::Start { job, .. } => current(job).map_or(Ok(()), |it| may_start(job, it)),
        jobs::Command::Submit { .. } => {
            let defined = command.definitions();
            authorize_jobs(context, &jobs::Command::Change { defined, deleted: Vec::new() })
        }
        jobs::Command::Repeat { job: name, run, uses_latest } => {
            may_use(name)?;
            let Some(job) = context.state.jobs.get(name) else { return Ok(()) };
            let run = job.run(*run).filter(|_| !uses_latest);
            may_start(name, &run.map_or(&job.spec, |it| job.spec_of(&it)).task)
        }
        jobs::Command::Stop(job)
        | jobs::Command::StopRun { job, .. }
        | jobs::Command::ScaleRun { job, .. }
        | jobs::Command::MarkSuccessful(job) => may_use(job),
    }
}

/// Returns whether the principal can neither view nor change a service.
pub fn is_foreign(context: Context<'_>, service: &Service) -> bool {
    !context.may_view_service(service)
        && authorize_service(context, &service.id, &service.current.spec).is_err()
}

impl Context<'_> {
    /// Returns whether the principal may change a service at all. A new definition can need more permissions.
    pub fn may_change_service(&self, service: &Service) -> bool {
        authorize_service(*self, &service.id, &service.current.spec).is_ok()
    }

    /// Checks that the principal may start the releases of a project.
    pub fn authorize_releases(&self, project: &Path) -> Result<(), Error> {
        self.authorize_path(project)?;
        let services = self
            .state
            .project_services(project)
            .filter(|service| self.state.is_releasable(service));
        let services = services.map(|service| &*service.current.spec);
        let mut specs = services.chain(self.state.project_jobs(project).map(|job| &*job.spec.task));
        specs.try_for_each(|spec| authorize_service(*self, project, spec))
    }

    /// Checks that the principal may read and edit the source of a release, whose services need no longer exist.
    pub fn authorize_source(&self, project: &Path, release: &Release) -> Result<(), Error> {
        self.authorize_releases(project)?;
        let mut specs = release.content.specs().peekable();
        if specs.peek().is_none() {
            return authorize_project(*self, project.as_str());
        }
        specs.try_for_each(|spec| authorize_service(*self, project, spec))
    }

    /// Returns whether the principal may view a release.
    pub fn may_view_release(&self, project: &Path, release: &Release) -> bool {
        self.may_view_project(project.as_str())
            || release.author.is_some() && release.author.as_deref() == self.permissions.principal()
    }

    /// Like [`Self::may_change_service`], for a job.
    pub fn may_change_job(&self, name: &JobName) -> bool {
        authorize_jobs(*self, &jobs::Command::Stop(name.clone())).is_ok()
    }
}

/// Checks that the principal may stop or replace a service with this definition.
fn authorize_service(context: Context<'_>, id: &Path, spec: &Spec) -> Result<(), Error> {
    context.authorize_path(id)?;
    if context.permissions.is_operator_of(prefix_of(id.as_str())) {
        return Ok(());
    }
    authorize_use(context, spec)
}

/// Checks that the ACLs or a membership let the principal start tasks of a definition, which replaces `current`.
fn authorize_start(
    context: Context<'_>,
    (prefix, name): (&str, &str),
    spec: &Spec,
    current: Option<&Spec>,
) -> Result<(), Error> {
    crate::identity::authorize(context.permissions, prefix, &spec.template)
        .map_err(Error::Forbidden)?;
    let by_acls = authorize_definition(context, spec);
    if by_acls.is_ok() || !context.permissions.is_operator_of(prefix) {
        return by_acls;
    }
    membership::check_definition(context, prefix, spec, current)
        .map_err(|cause| for_administrators(context, &format!("{name}: {cause}")))?;
    check_root(context, spec)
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
    check_root(context, spec)?;
    if spec.template.has_group_volumes() {
        for action in [Action::ReserveResources, Action::CreateVolumes] {
            context.permissions.check(action, Some(&spec.needs.role)).map_err(Error::Forbidden)?;
        }
    }
    context.permissions.check_priority(spec.priority).map_err(Error::Forbidden)
}

pub(crate) fn check_root(context: Context<'_>, spec: &Spec) -> Result<(), Error> {
    if context.users(spec).any(|it| is_forbidden_root(context, it)) {
        return Err(Error::Forbidden(
            "Tasks may not run as root (--root-submissions=false)".into(),
        ));
    }
    Ok(())
}

/// Returns whether a user is root while `--root-submissions` is off.
fn is_forbidden_root(context: Context<'_>, user: &str) -> bool {
    !context.view.settings.root_submissions && matches!(user, "root" | "0")
}

/// Requires the default role for a change of groups outside the principal's namespaces that involves no service.
fn authorize_groups(
    context: Context<'_>,
    command: &Command,
    events: &[Event],
) -> Result<(), Error> {
    let names_service = matches!(command, Command::Services(services::Command::Change(it)) if !it.services.is_empty());
    let is_foreign = |event: &Event| {
        matches!(event, Event::GroupDefined { group, .. } | Event::GroupDeleted { group, .. }
            if !context.permissions.is_operator_of(prefix_of(group.as_str())))
    };
    if names_service
        || !events.iter().any(is_foreign)
        || events.iter().any(|it| it.service().is_some())
    {
        return Ok(());
    }
    let role = Some(&*context.options.default_role);
    context.permissions.check(Action::RegisterFrameworks, role).map_err(Error::Forbidden)
}

/// Checks that the ACLs let the principal destroy the volumes of an owner.
fn authorize_creator(context: Context<'_>, owner: Option<&Principal>) -> Result<(), Error> {
    let creator = context.creator(owner);
    [Action::DestroyVolumes, Action::UnreserveResources].into_iter().try_for_each(|action| {
        context.permissions.check(action, Some(creator)).map_err(Error::Forbidden)
    })
}

/// Checks that the principal may destroy a volume once nothing uses it.
pub fn authorize_destruction(context: Context<'_>, volume: &Listed) -> Result<(), Error> {
    context.authorize_path(&volume.service)?;
    if context.permissions.is_operator_of(prefix_of(volume.service.as_str())) {
        return Ok(());
    }
    let role = context.permissions.check(Action::RegisterFrameworks, Some(&volume.role));
    role.map_err(Error::Forbidden)?;
    authorize_creator(context, volume.owner.as_ref())
}

/// Authorizes the events of a decision. The principal must be allowed to run both the current and the new definition
/// of every service that it affects.
fn authorize_events(context: Context<'_>, events: &[Event]) -> Result<(), Error> {
    let state = context.state;
    let current = |id: &Path| state.services.get(id).map(|it| &*it.current.spec);
    let check = |action, object: &str| {
        context.permissions.check(action, Some(object)).map_err(Error::Forbidden)
    };
    let operates = |id: &Path| context.permissions.is_operator_of(prefix_of(id.as_str()));
    let may_run = |id: &Path| current(id).map_or(Ok(()), |it| authorize_service(context, id, it));
    let may_destroy_of = |owner: Option<&Principal>| authorize_creator(context, owner);
    let may_destroy = |id: &Path| {
        let service = state.services.get(id).filter(|it| it.current.spec.needs.is_stateful());
        service.filter(|_| !operates(id)).map_or(Ok(()), |it| may_destroy_of(it.owner.as_ref()))
    };
    for event in events {
        event.service().map_or(Ok(()), may_run)?;
        match event {
            Event::ServiceDefined { service, spec, .. } => {
                let Some(spec) = spec.as_deref().or(current(service)) else { continue };
                let name = service.as_str();
                authorize_start(context, (prefix_of(name), name), spec, current(service))?;
                if spec.needs.is_stateful() && !operates(service) {
                    check(Action::ReserveResources, &spec.needs.role)?;
                    check(Action::CreateVolumes, &spec.needs.role)?;
                }
            }
            Event::PreemptibilitySet { role, .. } => check(Action::UpdateQuotas, role)?,
            Event::ServiceDeleted { service, keeps_volumes: false, .. } => may_destroy(service)?,
            // Assigning volumes to another service or owner gives their data away.
            Event::VolumesRetained { retained } => {
                let earlier = state.retained.get(&retained.id).unwrap_or(retained);
                if !operates(&earlier.service) || !operates(&retained.service) {
                    check(Action::RegisterFrameworks, &retained.role)?;
                    may_destroy_of(earlier.principal.as_ref())?;
                }
            }
            // Continuing with an older copy gives up the later writes.
            Event::VolumeCopyAccepted { service, instance, .. } if !operates(service) => {
                if let Some(record) = state.volumes_of(*instance) {
                    check(Action::RegisterFrameworks, &record.role)?;
                    may_destroy_of(record.principal.as_ref())?;
                }
            }
            Event::InstanceWithdrawn { service, stopping, .. }
                if stopping.cause == StopCause::Wiped =>
            {
                may_destroy(service)?;
            }
            Event::DeploymentEnded { deployment, .. } => {
                let actions =
                    state.deployments.get(deployment).into_iter().flat_map(|it| it.actions());
                actions.map(|it| &it.service).try_for_each(may_run)?;
            }
            Event::GroupDefined { group, dependencies, .. }
                if state.groups.get(group).is_some_and(|it| it.dependencies != *dependencies) =>
            {
                state.services_in(group).try_for_each(|it| may_run(&it.id))?;
            }
            _ => {}
        }
    }
    Ok(())
}
