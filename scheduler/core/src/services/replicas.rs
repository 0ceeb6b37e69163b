//! Decides which replica an instance runs in, and which replicas a service gives up.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use statemachine::cluster::FeatureLevel;
use statemachine::{AgentId, Reason};
use task_preparation::replica::{CAPABILITY, container_of};

use super::container_data::{displaces_rescued, is_spare, is_usurper, rescued};
use super::outdated::copy_hold;
use super::stateful::DataHold;
use super::stop::withdrawal;
use super::survey::{Member, Standing, Timer, survey};
use crate::event::Event;
use crate::host::View;
use crate::model::{Instance, Path, Replica, Scale, Service, State, StopCause, Uuid, Version};
use crate::placement::{Demand, available};
use crate::template::Backing;
use crate::volumes::anonymous::home;
use crate::volumes::users::{is_held, is_transferred};

/// `REASON_CONTAINER_LAUNCH_FAILED`.
pub(super) const LAUNCH_FAILED: Reason = Reason(21);

/// Returns whether an agent can keep containers.
pub fn keeps_containers(view: View<'_>, agent: AgentId) -> bool {
    view.cluster.agents.get(&agent).is_some_and(|it| it.description.capabilities.has(CAPABILITY))
}

/// Returns whether the agent of an instance has yet to make it a replica. Until then, it may have data that is deleted
/// when it stops.
pub(super) fn is_pending(view: View<'_>, service: &Service, instance: &Instance) -> bool {
    service.needs_replicas()
        && instance.replica.is_none()
        && instance.ready_at.is_some()
        && instance.silence.is_none_or(|it| !it.is_lost)
        && !instance.is_stopped()
        && keeps_containers(view, instance.agent)
}

/// Lists the instances whose agents can make them replicas, each with a free number.
pub(crate) fn unkept<'a>(view: View<'_>, service: &'a Service) -> Vec<(&'a Instance, u32)> {
    let used: BTreeSet<u32> = service.replicas().map(|(_, replica)| replica.number).collect();
    let lacking = service
        .instances
        .values()
        .filter(|it| it.replica.is_none() && !it.is_stopped() && keeps_containers(view, it.agent));
    lacking.map(|it| &**it).zip((1..u32::MAX).filter(|number| !used.contains(number))).collect()
}

/// Counts the instances whose successors wait for them, although the service is not replaced in place.
pub(super) fn predecessors(
    view: View<'_>,
    service: &Service,
    version: &Version,
    members: &[Member<'_>],
) -> usize {
    let is_awaited = |it: &&Member<'_>| match it.standing {
        Standing::Outdated => is_pending(view, service, it.instance),
        Standing::Leaving => {
            [StopCause::Surplus, StopCause::Outdated, StopCause::Requested]
                .iter()
                .any(|cause| it.instance.is_stopped_for(*cause))
                && it.instance.silence.is_none()
                && service.keeps_container(it.instance, version)
        }
        _ => false,
    };
    members.iter().filter(is_awaited).count()
}

/// Lists the services under `path` that wait for a silent agent even after a restore. Their anonymous volumes were empty at
/// the agent's last report, so they have no backup.
pub fn unreported_data<'a>(
    state: &'a State,
    path: &'a str,
) -> impl Iterator<Item = (&'a Path, DataHold)> {
    let is_selected = move |id: &Path| {
        id.as_str().strip_prefix(path).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    };
    state
        .services
        .values()
        .filter(move |service| !service.is_removed && is_selected(&service.id))
        .filter_map(|service| {
            let (instance, replica) = service.replicas().find(|(instance, replica)| {
                !replica.has_data && instance.passes_data_to(&service.current)
            })?;
            Some((&service.id, DataHold::Replica { number: replica.number, agent: instance.agent }))
        })
}

/// Returns the numbers that no further instance of `version` may get.
fn held_numbers(members: &[Member<'_>], version: &Version) -> BTreeSet<u32> {
    let holders = members.iter().filter(|it| {
        it.standing == Standing::Current
            || it.instance.reservation.is_some()
            || it.instance.passes_volumes_to(version)
    });
    holders.filter_map(|it| Some(it.instance.replica?.number)).collect()
}

/// Lists the dormant replicas that can run `version`, one per number, in the order in which they return.
fn returning<'a>(
    service: &'a Service,
    version: &Version,
    members: &[Member<'_>],
) -> Vec<(&'a Instance, Replica)> {
    let mut all: Vec<_> = service.dormant_replicas().collect();
    all.retain(|(_, replica)| replica.renewed_at != Some(version.restarted_at));
    all.retain(|(last, replica)| {
        !is_spare(version, *replica) || service.keeps_container(last, version)
    });
    all.sort_by_key(|(instance, replica)| {
        let is_surplus = instance.is_stopped_for(StopCause::Surplus);
        // Of two with one number, the older has the original data, and the latest has the current container.
        let age = (
            !replica.is_rescued,
            (replica.has_data || replica.is_rescued).then_some(replica.created_at),
            Reverse(instance.launched_at),
        );
        (
            !replica.has_data,
            !instance.may_have_data(),
            is_spare(version, *replica),
            is_surplus,
            replica.number,
            age,
        )
    });
    let mut numbers = held_numbers(members, version);
    all.retain(|(_, replica)| numbers.insert(replica.number));
    all
}

/// Sends the new instances of a demand to the agents that have their replicas. One without data moves if it cannot
/// start there now, and one with data waits.
pub(super) fn send_home(
    (state, view): (&State, View<'_>),
    (service, version): (&Service, &Version),
    members: &[Member<'_>],
    demand: &mut Demand,
) -> Option<DataHold> {
    service.dormant.as_ref().filter(|_| version.scale != Scale::PerAgent)?;
    // An agent that returns reports first whether its instance has ended.
    let lost = members.iter().filter(|it| it.standing == Standing::Lost);
    demand.avoidance.excluded.extend(lost.map(|it| it.instance.agent));
    let failure = service.last_failure.as_ref().filter(|it| it.reason == Some(LAUNCH_FAILED));
    let (mut trial, mut hold) = (demand.clone(), None);
    let (homes, has_homes) = (version.spec.lifecycle.homes.as_ref(), version.spec.has_homes());
    let mut occupied: Vec<AgentId> = members.iter().map(|it| it.instance.agent).collect();
    for (instance, replica) in returning(service, version, members).into_iter().take(trial.count) {
        occupied.push(instance.agent);
        let transfer = is_held(state, service, instance).then_some(DataHold::Transfer);
        if let Some(own) = transfer.or_else(|| copy_hold(state, view, (service, instance))) {
            demand.count -= 1;
            hold = Some(own);
            continue;
        }
        let agent = home(state, view.cluster, instance).and_then(|id| view.cluster.agents.get(&id));
        let agent = agent.filter(|it| it.is_active() && keeps_containers(view, it.id));
        let suitable = agent.filter(|agent| {
            instance.may_have_data()
                || has_homes
                || !state.faults.contains_key(&agent.id)
                    && failure.is_none_or(|it| it.agent != agent.id || it.at < instance.launched_at)
                    && trial.fit(view, agent, &available(agent), 0).is_ok()
        });
        if let Some(agent) = suitable {
            trial.place(view, agent.id, None);
            demand.homes.push(agent.id);
        } else if instance.may_have_data() && !crate::planted("ReplicaDataLeftBehind") {
            demand.count -= 1;
            hold = Some(if is_transferred(state, service, instance) {
                DataHold::Transfer
            } else {
                DataHold::Replica { number: replica.number, agent: instance.agent }
            });
        } else if has_homes {
            demand.count -= 1;
            hold = Some(DataHold::Home(Some(instance.agent)));
        }
    }
    hold.or(fill_homes(view, homes.map_or(&[][..], Vec::as_slice), occupied, demand))
}

/// Sends the other new instances to the `homes` that no instance or replica has occupied, or lets them wait for those.
fn fill_homes(
    view: View<'_>,
    homes: &[String],
    mut occupied: Vec<AgentId>,
    demand: &mut Demand,
) -> Option<DataHold> {
    let (agents, mut hold) = (&view.cluster.agents, None);
    for home in homes {
        let is_it =
            |id: &AgentId| agents.get(id).is_some_and(|it| *it.description.hostname == **home);
        if let Some(position) = occupied.iter().position(is_it) {
            occupied.swap_remove(position);
        } else if demand.count > demand.homes.len() {
            let agent = agents.values().filter(|it| is_it(&it.id)).max_by_key(|it| it.is_active());
            if let Some(agent) = agent.filter(|it| it.is_active()) {
                demand.homes.push(agent.id);
            } else {
                demand.count -= 1;
                hold = Some(DataHold::Home(agent.map(|it| it.id)));
            }
        }
    }
    hold
}

/// Chooses the replica of a launch on an agent. `earlier` is the stateful instance that returns, and `fresh` a new id.
pub(crate) fn assign(
    (state, view): (&State, View<'_>),
    (service, version): (&Service, &Version),
    (agent, earlier): (AgentId, Option<&Instance>),
    fresh: Uuid,
) -> Option<Replica> {
    (service.needs_replicas() && keeps_containers(view, agent)).then_some(())?;
    let members = survey(state, view, service, version, &mut Timer { now: view.now, next: None });
    let dormant = returning(service, version, &members);
    let here =
        dormant.iter().map(|(it, _)| *it).find(|it| home(state, view.cluster, it) == Some(agent));
    let predecessor = earlier.or(here);
    if predecessor.is_some_and(|it| service.keeps_container(it, version)) {
        return Some(Replica { is_rescued: false, ..predecessor?.replica? });
    }
    let replica = match predecessor.and_then(|it| it.replica) {
        Some(it) if it.renewed_at == Some(version.restarted_at) => {
            Replica::new(fresh, it.number, view.now)
        }
        Some(it) => it,
        None => Replica::new(fresh, free_number(view, version, &members, &dormant), view.now),
    };
    let (container, fingerprint) = (container_of(&fresh.to_string()), version.spec.fingerprint);
    // The agent reports the volumes of the new container.
    let has_volumes = replica.has_volumes && predecessor.is_some_and(Instance::may_have_data);
    Some(Replica {
        container,
        fingerprint,
        has_volumes,
        expects_volumes: expects_volumes(view, service, version),
        contents: None,
        is_temporary: false,
        is_rescued: false,
        restarted_at: version.restarted_at,
        ..replica
    })
}

/// Returns whether a new container will probably have anonymous volumes. Only its agent can read the image's.
fn expects_volumes(view: View<'_>, service: &Service, version: &Version) -> bool {
    let spec = &version.spec;
    let is_declared =
        spec.template.mount_points().any(|point| matches!(point.backing, Backing::Anonymous));
    let has_peer = service.replicas().any(|(instance, replica)| {
        replica.has_volumes
            && service.version_of(instance).spec.lifecycle.scratch == spec.lifecycle.scratch
    });
    view.cluster.cluster.feature_level >= FeatureLevel::SAFE_DEFAULTS
        && (has_peer || is_declared && spec.lifecycle.scratch.is_empty())
}

/// Returns the number of the replica that a new one replaces, or else the lowest free number.
fn free_number(
    view: View<'_>,
    version: &Version,
    members: &[Member<'_>],
    dormant: &[(&Instance, Replica)],
) -> u32 {
    let mut used = held_numbers(members, version);
    used.extend(dormant.iter().map(|(_, replica)| replica.number));
    let count = if let Scale::Count(count) = version.scale { count } else { u32::MAX };
    let is_free = |number: &u32| !used.contains(number);
    let replaced =
        members.iter().filter_map(|it| Some(it.instance.replica?.number)).filter(is_free).min();
    let unnumbered = members
        .iter()
        .filter(|it| it.standing == Standing::Current && it.instance.replica.is_none());
    let lowest = (1..u32::MAX).filter(is_free).nth(unnumbered.count()).unwrap_or(u32::MAX);
    let is_active =
        |it: &Instance| view.cluster.agents.get(&it.agent).is_some_and(|it| it.is_active());
    let moved = dormant.iter().rev().filter(|(it, _)| !it.may_have_data() && lowest > count);
    let moved =
        moved.min_by_key(|(instance, _)| is_active(instance)).map(|(_, replica)| replica.number);
    replaced.or(moved).unwrap_or(lowest)
}

/// Returns the events that stop the instances which are in the way of data, or else release the replicas that will not
/// run again.
pub(crate) fn review(
    (state, view): (&State, View<'_>),
    service: &Service,
    version: &Version,
) -> Vec<Event> {
    let members = survey(state, view, service, version, &mut Timer { now: view.now, next: None });
    let in_the_way = members.iter().filter(|it| {
        // An agent kills its tasks before it registers under a new id.
        let has_moved =
            home(state, view.cluster, it.instance).is_some_and(|home| home != it.instance.agent);
        it.instance.stopping.is_none()
            && it.instance.reservation.is_none()
            && (has_moved
                || it.standing == Standing::Current
                    && is_usurper(view, service, version, it.instance))
    });
    let mut stops: Vec<_> = in_the_way
        .map(|it| withdrawal(service, it.instance, StopCause::Requested, view.now))
        .collect();
    if stops.is_empty() {
        stops.extend(undo_move(view, service, version, &members));
    }
    if !stops.is_empty() {
        return stops;
    }
    let running = members.iter().filter(|it| it.standing == Standing::Current).count();
    let lacking = match service.target().map(|target| target.scale) {
        Some(Scale::Count(count @ 1..)) => (count as usize).saturating_sub(running),
        _ => usize::MAX,
    };
    let wanted: BTreeSet<Uuid> =
        returning(service, version, &members).iter().take(lacking).map(|(_, it)| it.id).collect();
    // A rollback, or the successor of an instance that is stopping, may need any of them.
    let is_settled =
        service.rollout.is_none() && members.iter().all(|it| it.standing != Standing::Leaving);
    let is_released = |(instance, replica): &(&Instance, Replica)| {
        let is_unwanted = is_settled
            && !wanted.contains(&replica.id)
            && rescued(service, version).all(|(_, kept)| kept.id != replica.id);
        let is_gone = !view.cluster.agents.contains_key(&instance.agent);
        match state.retained.get(&replica.id) {
            Some(volume) => volume.is_discarded || is_unwanted,
            None if replica.has_data => is_unwanted && is_gone,
            None => is_unwanted || is_gone,
        }
    };
    let released = service.dormant_replicas().filter(is_released);
    released
        .map(|(it, replica)| Event::ReplicaReleased {
            service: service.id.clone(),
            agent: it.agent,
            replica: replica.id,
        })
        .collect()
}

/// Returns the event that stops the successor of a rescued replica, or else gives that replica a number of its own.
fn undo_move(
    view: View<'_>,
    service: &Service,
    version: &Version,
    members: &[Member<'_>],
) -> Option<Event> {
    rescued(service, version).find_map(|(last, replica)| {
        let holder = members.iter().find(|member| {
            member.standing == Standing::Current
                && member.instance.replica.is_some_and(|own| own.number == replica.number)
        })?;
        let has_peer =
            members.iter().any(|peer| peer.is_healthy && peer.instance.id != holder.instance.id);
        if has_peer
            && service.rollout.is_none()
            && displaces_rescued(service, version, holder.instance)
        {
            // With this cause, the files that the successor saves are rescued too.
            return Some(withdrawal(service, holder.instance, StopCause::Evacuated, view.now));
        }
        let number = service.replicas().map(|(_, other)| other.number).max()?.checked_add(1)?;
        Some(Event::ReplicaChanged {
            service: service.id.clone(),
            instance: last.id,
            replica: Replica { number, ..replica },
        })
    })
}
