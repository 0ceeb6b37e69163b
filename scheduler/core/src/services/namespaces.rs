//! Keeps namespaces consistent with the services, jobs and volumes that they own.

use platform_state::images::namespace_of;
use platform_state::namespaces::{Command, ShareMode, prefix_of, prefix_of_job, principal_of};
use statemachine::Principal;
use statemachine::framework::Tenant;

use super::command::Rejection;
use crate::host::View;
use crate::model::{Path, Spec, State, VolumeOwner};
use crate::template::{MountSource, Template};

/// Rejects a new namespace whose name or role is in use outside it, and the deletion of one that is not empty.
pub(super) fn check(state: &State, command: &platform_state::Command) -> Result<(), Rejection> {
    let platform_state::Command::Namespaces(command) = command else { return Ok(()) };
    let obstacle = match command {
        Command::CreateNamespace { name, .. } if !state.platform.namespaces.contains(name) => {
            let is_foreign = |it: &Object<'_>| it.prefix != Some(&**name);
            let mut users = objects(state).filter(is_foreign);
            let user =
                users.find(|it| prefix_of(it.role) == &**name || it.name == format!("/{name}"));
            user.map(|Object { kind, name, .. }| {
                format!("{kind} '{name}' has that name or role; remove it, or choose another name")
            })
        }
        Command::DeleteNamespace { name } if state.platform.namespaces.contains(name) => {
            let own = objects(state).find(|it| it.prefix == Some(&**name));
            let secret =
                || state.platform.secrets.in_folder(name).next().map(|it| ("the secret", &**it));
            let image = || {
                let mut all = state.platform.images.repositories.iter();
                let own = all.find(|(own, it)| namespace_of(own) == &**name && !it.tags.is_empty());
                own.map(|(it, _)| ("the image", &**it))
            };
            let own = own.map(|it| (it.kind, it.name)).or_else(secret).or_else(image);
            let own = own.or_else(|| {
                state.platform.webhooks.in_namespace(name).next().map(|it| ("the webhook", &**it))
            });
            own.map(|(kind, name)| format!("it contains {kind} '{name}'; remove that first"))
        }
        Command::SetShare { namespace, path, mode } if *mode != Some(ShareMode::ReadWrite) => {
            let user = confined_user(state, namespace, |template| {
                template.containers.iter().flat_map(|container| &container.mounts).any(|mount| {
                    matches!(&mount.source, MountSource::Host(own) if own.trim_end_matches('/') == &**path)
                        && !(mode.is_some() && mount.read_only)
                })
            });
            user.map(|name| format!("'{name}' mounts the directory; change or remove that first"))
        }
        Command::SetPortGrants { namespace, ports, is_granted: false } => {
            let user = confined_user(state, namespace, |template| {
                let mut published =
                    template.network.cluster().into_iter().flat_map(|network| &network.published);
                published.any(|published| ports.contains(&published.port))
            });
            user.map(|name| format!("'{name}' publishes the port; change or remove that first"))
        }
        _ => None,
    };
    obstacle.map_or(Ok(()), |cause| Err(Rejection::Conflict(cause)))
}

/// Rejects a change that would take a namespace, or a shared directory, from one of its frameworks.
pub(crate) fn check_frameworks(
    state: &State,
    view: View<'_>,
    command: &platform_state::Command,
) -> Result<(), Rejection> {
    let platform_state::Command::Namespaces(command) = command else { return Ok(()) };
    match command {
        Command::DeleteNamespace { name } => check_deletion(state, view.cluster, name),
        Command::SetShare { namespace, path, mode } if *mode != Some(ShareMode::ReadWrite) => {
            let needs_grant = |(own, is_read_only): &(String, bool)| {
                own.trim_end_matches('/') == &**path && !(mode.is_some() && *is_read_only)
            };
            let user = view.cluster.frameworks.values().find(|framework| {
                framework.tenant().is_some_and(|tenant| tenant.namespace == *namespace)
                    && view.wire.host_mounts(view.cluster, framework.id).iter().any(needs_grant)
            });
            user.map_or(Ok(()), |framework| {
                let id = &framework.wire_id;
                Err(Rejection::Conflict(format!(
                    "tasks of the framework '{id}' mount the directory; kill those first"
                )))
            })
        }
        _ => Ok(()),
    }
}

fn check_deletion(
    state: &State,
    cluster: &statemachine::State,
    name: &str,
) -> Result<(), Rejection> {
    let Some(tenant) = state.platform.namespaces.tenant(name) else { return Ok(()) };
    let framework = cluster.frameworks.values().find(|it| it.tenant() == Some(&tenant));
    let framework = framework.map(|it| format!("the framework '{}'; tear that down", it.wire_id));
    let reservation = || {
        cluster.agents.values().find_map(|agent| {
            let own =
                agent.total.iter().find(|it| Tenant::of_resource(it).as_ref() == Some(&tenant))?;
            Some(format!(
                "a framework's reservation {own} on {}; release that",
                agent.description.hostname
            ))
        })
    };
    let obstacle = framework.or_else(reservation);
    obstacle.map_or(Ok(()), |it| Err(Rejection::Conflict(format!("it contains {it} first"))))
}

/// Finds a confined service or job that runs with a template that `needs_grant`, or can.
fn confined_user<'a>(
    state: &'a State,
    namespace: &str,
    needs_grant: impl Fn(&Template) -> bool,
) -> Option<&'a str> {
    let is_user = |spec: &Spec| spec.is_confined && needs_grant(&spec.template);
    for (project, history) in
        state.projects.iter().filter(|(id, _)| prefix_of(id.as_str()) == namespace)
    {
        let mut requests = history.active().filter_map(|release| release.request.as_ref());
        if requests.any(|new| {
            new.services.iter().any(|it| is_user(&it.spec))
                || new.jobs.iter().any(|(_, job)| is_user(&job.task))
        }) {
            return Some(project.as_str());
        }
    }
    let mut services = state.services.values().filter(|it| prefix_of(it.id.as_str()) == namespace);
    let service = services.find(|service| {
        let used = service.instances.values().map(|it| it.version).chain(service.stable);
        let mut versions =
            used.filter_map(|at| service.versions.get(&at)).chain([&service.current]);
        versions.any(|version| is_user(&version.spec))
    });
    let mut jobs = state.jobs.values().filter(|it| prefix_of_job(&it.name) == Some(namespace));
    let job = jobs.find(|job| job.specs().any(|spec| is_user(&spec.task)));
    service.map(|it| it.id.as_str()).or(job.map(|it| &*it.name))
}

struct Object<'a> {
    kind: &'static str,
    name: &'a str,
    /// The name of the namespace that would own it.
    prefix: Option<&'a str>,
    role: &'a str,
}

fn objects(state: &State) -> impl Iterator<Item = Object<'_>> {
    fn at<'a>(kind: &'static str, id: &'a Path, role: &'a str) -> Object<'a> {
        let prefix = id.segments().nth(1).map(|_| prefix_of(id.as_str()));
        Object { kind, name: id.as_str(), prefix, role }
    }
    let services =
        state.services.values().map(|it| at("the service", &it.id, &it.current.spec.needs.role));
    let retained = state.retained.values().filter(|it| !it.is_discarded);
    let jobs = state.jobs.values().map(|it| Object {
        kind: "the job",
        name: &it.name,
        prefix: prefix_of_job(&it.name),
        role: &it.spec.task.needs.role,
    });
    let retained = retained.map(|it| {
        let object = at("a retained volume of", &it.service, &it.role);
        let own = (it.owner == VolumeOwner::Group).then(|| prefix_of(object.name));
        Object { prefix: object.prefix.or(own), ..object }
    });
    services.chain(retained).chain(jobs)
}

/// Returns the owner of a service's volumes if it is in a namespace, where it does not depend on the member.
pub(crate) fn owner(state: &State, id: &Path) -> Option<Principal> {
    let namespace = state.platform.namespaces.namespace_of(id.as_str())?;
    let earlier =
        state.retained.values().filter(|it| it.is_for(id)).find_map(|it| it.principal.clone());
    Some(earlier.unwrap_or_else(|| principal_of(namespace).as_str().into()))
}
