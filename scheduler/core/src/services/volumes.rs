//! Decides the commands about volumes, and the changes to a definition that would cost data.

use std::collections::BTreeSet;
use std::sync::Arc;

use statemachine::{Principal, Time};

use super::command::Rejection;
use super::stop::withdrawal;
use crate::event::Event;
use crate::model::{Needs, Path, Service, State, StopCause, Uuid, Volume, VolumeRecord};
use crate::volumes::group::writers;
use crate::volumes::users::group_records;

/// Gives up the data of instances, or retained volumes.
pub(super) fn wipe(
    state: &State,
    now: Time,
    instances: &[(Path, Uuid)],
) -> Result<Vec<Event>, Rejection> {
    let wipe = |(id, instance): &(Path, Uuid)| {
        let own = state.services.get(id).and_then(|it| Some((it, it.instances.get(instance)?)));
        let retained = state.retained.get(instance).filter(|it| it.service == *id);
        let mut users = retained.into_iter().flat_map(|it| writers(state, it));
        if let Some((user, _)) = users.find(|(_, is_removed)| !is_removed) {
            return Err(Rejection::Conflict(format!("{user} uses the volume; stop that first")));
        }
        own.map(|(service, it)| withdrawal(service, it, StopCause::Wiped, now))
            .or_else(|| retained.map(|it| discard(it)))
            .ok_or_else(|| Rejection::NotFound(format!("instance {instance} of {id}")))
    };
    instances.iter().collect::<BTreeSet<_>>().into_iter().map(wipe).collect()
}

/// Makes the outdated copies of a service's or a group's volumes the newest.
pub(super) fn accept(state: &State, id: &Path) -> Result<Vec<Event>, Rejection> {
    let retained = state.retained.values().filter(|it| it.service == *id);
    let mut reservations: BTreeSet<Uuid> = retained.map(|it| it.id).collect();
    if let Some(service) = state.services.get(id) {
        let shared = group_records(state, &service.current.spec.template);
        reservations.extend(service.instances.keys().copied().chain(shared.map(|it| it.id)));
        reservations.extend(service.replicas().map(|(_, replica)| replica.id));
    }
    let mut events = Vec::new();
    for record in reservations.into_iter().filter_map(|it| state.volumes_of(it)) {
        let (instance, labels) = (record.id, record.labels.as_deref());
        if labels.is_some_and(|it| state.platform.backups.holds(it)) {
            return Err(Rejection::Conflict(format!(
                "a volume of {id} is being moved or restored"
            )));
        }
        let known = state.generations.get(&instance).into_iter().flatten();
        let outdated = known.filter(|(_, it)| it.outdated_on(record.agent).is_some());
        events.extend(outdated.map(|(volume, _)| Event::VolumeCopyAccepted {
            service: record.service.clone(),
            instance,
            volume: volume.clone(),
        }));
    }
    if events.is_empty() {
        return Err(Rejection::Conflict(format!("{id} has no outdated volume")));
    }
    Ok(events)
}

fn discard(retained: &VolumeRecord) -> Event {
    Event::VolumesRetained {
        retained: Arc::new(VolumeRecord { is_discarded: true, ..retained.clone() }),
    }
}

/// Discards the retained volumes that a service would have taken up.
pub(super) fn discard_retained(state: &State, service: &Service) -> Vec<Event> {
    let (needs, owner) = (&service.current.spec.needs, service.owner.as_ref());
    if !needs.is_stateful() {
        return Vec::new();
    }
    let own = state.retained.values().filter(|it| it.is_for(&service.id));
    own.filter(|it| it.mismatch(needs, owner).is_none()).map(|it| discard(it)).collect()
}

/// Retains the volumes of one service for another, and gives them to `owner` if there is one.
pub(super) fn assign(
    state: &State,
    (from, to): (&Path, &Path),
    owner: Option<&Principal>,
) -> Result<Vec<Event>, Rejection> {
    let has_instances =
        |id: &Path| state.services.get(id).is_some_and(|it| !it.instances.is_empty());
    if from != to {
        let is_taken = has_instances(to) || state.retained.values().any(|it| it.is_for(to));
        if has_instances(from) {
            let cause = format!("{from} has instances; remove it first, which keeps its volumes");
            return Err(Rejection::Conflict(cause));
        } else if is_taken {
            return Err(Rejection::Conflict(format!("{to} has instances or volumes already")));
        }
    }
    let assigned = |it: &Arc<VolumeRecord>| {
        let retained = VolumeRecord {
            service: to.clone(),
            principal: owner.or(it.principal.as_ref()).cloned(),
            ..VolumeRecord::clone(it)
        };
        Event::VolumesRetained { retained: Arc::new(retained) }
    };
    let events: Vec<Event> =
        state.retained.values().filter(|it| it.is_for(from)).map(assigned).collect();
    if events.is_empty() {
        return Err(Rejection::NotFound(format!("a retained volume of {from}")));
    }
    Ok(events)
}

/// Returns why instances that ran with `before` cannot continue with `after`.
pub(super) fn check_change(before: &Needs, after: &Needs) -> Result<(), (&'static str, String)> {
    if before.is_stateful() != after.is_stateful() {
        let cause = "a service with instances cannot get its first persistent volume or lose its \
                     last; remove it first";
        return Err(("volumes", cause.into()));
    }
    if before.is_stateful() && before.role != after.role {
        let cause = format!("the volumes belong to role '{}', which cannot change", before.role);
        return Err(("role", cause));
    }
    let named = |needs: &Needs, it: &Volume| -> Option<Volume> {
        needs.volumes.iter().find(|other| other.name == it.name).cloned()
    };
    let added = after.volumes.iter().find(|it| named(before, it).is_none());
    for volume in &before.volumes {
        let name = &volume.name;
        let cause = match (named(after, volume), added) {
            (Some(it), _) if it.disk != volume.disk => {
                format!("the disk type of volume '{name}' cannot change")
            }
            (None, Some(it)) => format!(
                "the empty volume '{}' would replace '{name}'; keep the name, or remove and add \
                 volumes in separate updates",
                it.name
            ),
            _ => continue,
        };
        return Err(("volumes", cause));
    }
    Ok(())
}

/// Completes the events of a command with the owners of new volumes, which depend on the caller.
///
/// # Errors
/// If a service would start empty beside its retained volumes.
pub fn complete(
    state: &State,
    caller: Option<&Principal>,
    events: &mut Vec<Event>,
) -> Result<(), Rejection> {
    let mut owners = Vec::new();
    for event in events.iter() {
        let Event::ServiceDefined { service: id, spec, .. } = event else { continue };
        let existing = state.services.get(id);
        // Scaling or changing a service whose volumes have no owner does not claim them.
        let is_creator = existing.is_none_or(|it| spec.is_some() && it.instances.is_empty());
        let spec = spec.as_ref().or(existing.map(|it| &it.current.spec));
        let Some(needs) = spec.map(|it| &it.needs).filter(|it| it.is_stateful()) else { continue };
        let known = existing.and_then(|it| it.owner.as_ref());
        let team = super::namespaces::owner(state, id);
        let caller = team.as_ref().or(caller);
        let mut retained = state.retained.values().filter(|it| it.is_for(id));
        let mismatch = retained.find_map(|it| it.mismatch(needs, known.or(caller)));
        if let Some(mismatch) = mismatch.filter(|_| existing.is_none()) {
            let cause = format!(
                "cannot take up the retained volumes: {mismatch}; see `mesolith service volumes`"
            );
            return Err(Rejection::Invalid { id: id.clone(), field: "volumes", cause });
        }
        let owner = caller.filter(|_| is_creator && known.is_none()).cloned();
        owners.extend(owner.map(|owner| Event::OwnerAssigned { service: id.clone(), owner }));
    }
    events.extend(owners);
    Ok(())
}
