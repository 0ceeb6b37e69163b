//! Keeps a sidecar, which is a service that joins the network namespace of another, with that owner.

use super::dependants::dependants;
use super::survey::{Condition, condition, is_in_contact};
use crate::host::View;
use crate::model::{Instance, Path, STATEFUL_ROLE, Service, Spec, State};
use crate::placement::Site;
use crate::volumes::anonymous::home;
use crate::volumes::site;

/// Returns the id of the service that a definition of `sidecar` joins.
pub(super) fn owner_id(sidecar: &Path, spec: &Spec) -> Option<Path> {
    let name = spec.template.network.joined()?;
    sidecar.parent()?.join(name).ok()
}

/// Returns whether two definitions in the group of `id` may share a network namespace. Outside a team's namespace,
/// ACLs separate the users of a group by role, and a volume changes the default role.
fn is_same_team(state: &State, id: &Path, specs: [&Spec; 2]) -> bool {
    state.platform.namespaces.namespace_of(id.as_str()).is_some()
        || specs[0].needs.role == specs[1].needs.role
        || specs.iter().all(|it| ["*", STATEFUL_ROLE].contains(&&*it.needs.role))
}

/// Returns the instance whose namespace a new instance of a sidecar joins.
pub(crate) fn network_owner<'a>(
    state: &'a State,
    view: View<'_>,
    sidecar: &Path,
    spec: &Spec,
) -> Option<&'a Instance> {
    let owner = state.service(&owner_id(sidecar, spec)?)?;
    let joinable = owner.instances.values().filter(|instance| {
        let own = &*owner.version_of(instance).spec;
        is_same_team(state, sidecar, [own, spec])
            && own.template.network.cluster().is_some_and(|it| it.joins.is_none())
            && instance.stopping.is_none()
            && is_in_contact(view.cluster, instance)
            && condition(state, view.cluster, instance) == Condition::Running
    });
    joinable.max_by_key(|it| it.launched_at).map(|it| &**it)
}

/// Returns whether an instance runs in the namespace of a task that has terminated, and so has no network.
pub(super) fn is_cut_off(state: &State, instance: &Instance) -> bool {
    instance.stopping.is_none()
        && !instance.is_stopped()
        && instance.network_of.as_ref().is_some_and(|task| !state.owners.contains_key(task))
}

/// Returns whether any service joins the network namespace of `owner`.
pub(super) fn has_sidecars(state: &State, owner: &Path) -> bool {
    dependants(state, owner).any(|other| {
        !other.is_removed && owner_id(&other.id, &other.current.spec).as_ref() == Some(owner)
    })
}

/// Returns where an owner must run, if one of its sidecars has volumes.
pub(super) fn site_of_sidecars(
    state: &State,
    view: View<'_>,
    owner: &Path,
    spec: &Spec,
) -> Option<Site> {
    let mut sidecars = dependants(state, owner).filter(|it| {
        !it.is_removed
            && is_same_team(state, owner, [&*it.current.spec, spec])
            && owner_id(&it.id, &it.current.spec).as_ref() == Some(owner)
    });
    let anonymous = |sidecar: &Service| {
        let (instance, replica) = sidecar.replicas().find(|(_, replica)| replica.has_data)?;
        let volume = replica.volume_name(&sidecar.id).into();
        Some(Site::Agent { agent: home(state, view.cluster, instance)?, volume })
    };
    sidecars.find_map(|it| match site(state, view, &it.current.spec).or_else(|| anonymous(it))? {
        Site::Agent { agent, volume } | Site::Undecided { agent: Some(agent), volume, .. } => {
            Some(Site::Agent { agent, volume })
        }
        _ => None,
    })
}
