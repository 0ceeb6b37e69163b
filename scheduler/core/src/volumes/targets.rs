//! Chooses the agent and the disks that the volumes of a move or a restore go to.

use std::collections::BTreeSet;
use std::sync::Arc;

use platform_state::backups::{Source, Transfer, Volume};
use statemachine::AgentId;
use statemachine::agent::Agent;
use statemachine::resources::{Disk, DiskKind, Name, Resource, Resources, Scalar};
use task_preparation::replica::CAPABILITY;

use super::group::namesakes;
use super::holding::Holding;
use super::members::member_agents;
use super::resize::port_ranges;
use super::units::{Part, Unit};
use crate::host::View;
use crate::model::{self, Amounts, DiskType, Field, Needs, Operator, Path, State, Workload};
use crate::placement::{self, available, is_eligible, regular_quantities, size};

const NONE_SUITABLE: &str = "no other active Mesolith agent satisfies the constraints of its users and has no volume of that name";
const NO_CAPACITY: &str =
    "no suitable agent has the CPUs, memory, disk and ports for it and its users";

/// Lists the agents whose instances are out of contact. After a power failure, that precedes the timeout of the connection.
pub(crate) fn silent_agents(state: &State) -> BTreeSet<AgentId> {
    let instances = state.services.values().flat_map(|it| it.instances.values());
    instances.filter(|it| it.silence.is_some() && !it.is_stopped()).map(|it| it.agent).collect()
}

fn unit_of<'a>(units: &'a [Unit], transfer: &Transfer) -> Option<&'a Unit> {
    let is_own = |part: &Part| {
        !part.owner.is_empty() && transfer.volumes.iter().any(|(it, _)| it.labels() == part.labels)
    };
    units.iter().find(|it| it.parts.iter().any(is_own))
}

/// Takes the space for the volumes of a transfer that an agent lacks from `pool`, and returns them as it would have them.
pub(crate) fn take_space(
    (state, view): (&State, View<'_>),
    transfer: &Transfer,
    agent: &Agent,
    pool: &mut Resources,
) -> Option<Resources> {
    let lacking =
        transfer.volumes.iter().map(|it| &it.0).filter(|it| !has_volume(agent, &it.resource));
    let take = |volume: &Volume| {
        let old = &volume.resource;
        if pool.take(&old.original()) {
            return Some(old.clone());
        }
        let role = old.role().filter(|_| old.original().reservations.is_empty())?;
        let needs = Needs { accepts_reserved: false, ..Needs::of_role(role.clone()) };
        let wanted = substitute(state, volume, &transfer.source)?;
        let space = placement::Source::Common(view.wire).take_disk(&needs, pool, &wanted).ok()?;
        let disk = Disk { source: space.disk?.source.clone(), ..Disk::clone(old.disk.as_ref()?) };
        Some(Resource { value: space.value, disk: Some(Arc::new(disk)), ..old.clone() })
    };
    lacking.map(take).collect()
}

/// Describes the disks that can take the place of a volume's PATH or MOUNT disk.
fn substitute(state: &State, volume: &Volume, source: &Source) -> Option<model::Volume> {
    let (old, former_size) = (volume.resource.disk.as_ref()?, size(&volume.resource));
    let disk =
        if old.source.as_ref()?.kind == DiskKind::Mount { DiskType::Mount } else { DiskType::Path };
    let service = volume.owner.parse::<Path>().ok().and_then(|id| state.services.get(&id));
    let defined = service
        .and_then(|it| it.current.spec.needs.volumes.iter().find(|it| it.name == volume.name));
    // A volume fills its MOUNT disk, so a smaller one may do. If it does not, a move returns to its source.
    let size = match (defined, source) {
        (Some(defined), Source::Backup { bytes, .. }) => {
            Scalar::from_f64(bytes.div_ceil(1 << 20) as f64).max(defined.size).min(former_size)
        }
        (Some(defined), Source::Agent(_)) if disk == DiskType::Mount => defined.size,
        _ => former_size,
    };
    Some(model::Volume {
        name: volume.name.clone(),
        size,
        max_size: defined.and_then(|it| it.max_size),
        disk,
        mount: old.volume.clone(),
        roots: defined.map_or_default(|it| it.roots.clone()),
    })
}

/// Returns an agent on which a restore can replace a copy of all volumes: their owner, or any while they have none.
/// A framework's volume with the same id has other data if it is on another host, or has come from one.
fn keeper(
    (state, view): (&State, View<'_>),
    unit: Option<&Unit>,
    transfer: &Transfer,
) -> Option<AgentId> {
    let owner = unit.and_then(Unit::agent);
    let found = view.cluster.agents.values().find(|agent| {
        agent.is_active()
            && owner.is_none_or(|it| it == agent.id)
            && transfer.volumes.iter().all(|(it, _)| {
                has_volume(agent, &it.resource)
                    && it.host.as_ref().is_none_or(|host| *host == agent.description.hostname)
                    && !state
                        .platform
                        .backups
                        .transfers
                        .values()
                        .any(|other| !other.has(it) && other.writes(agent.id, it))
            })
            && unit
                .iter()
                .flat_map(|it| it.users.values())
                .all(|it| is_eligible(view, &it.needs.constraints, agent))
    });
    found.map(|it| it.id).filter(|_| matches!(transfer.source, Source::Backup { .. }))
}

/// Returns whether an agent has a volume with this role and id, or this group and name. Another may also be
/// on its way there, or belong to that host.
fn has_namesake(state: &State, agent: &Agent, volume: &Volume) -> bool {
    let belongs = |(it, _): &(Volume, Arc<str>)| {
        it.host.as_ref() == Some(&agent.description.hostname)
            && it.resource.volume_id() == volume.resource.volume_id()
    };
    let mut others = state.platform.backups.active().map(|it| it.1).filter(|it| !it.has(volume));
    let has_name = |it: &Volume| {
        !it.owner.is_empty()
            && (&it.owner, &it.name, it.index) == (&volume.owner, &volume.name, None)
    };
    let brings_name = |it: &Transfer| {
        it.phase.target() == Some(agent.id) && it.volumes.iter().any(|it| has_name(&it.0))
    };
    has_volume(agent, &volume.resource)
        || namesakes(state, &volume.owner, &volume.name).any(|it| Holding::on(agent, it).is_some())
        || others.any(|it| {
            it.writes(agent.id, volume) || brings_name(it) || it.volumes.iter().any(belongs)
        })
}

/// Returns the target of a restore that has started with this one, for other volumes of its unit.
fn companion(state: &State, units: &[Unit], transfer: &Transfer) -> Option<AgentId> {
    let unit = unit_of(units, transfer)?;
    let others = state.platform.backups.transfers.values().filter(|it| {
        it.at == transfer.at
            && it.source != transfer.source
            && matches!(
                (&it.source, &transfer.source),
                (Source::Backup { .. }, Source::Backup { .. })
            )
            && unit_of(units, it).is_some_and(|it| std::ptr::eq(it, unit))
    });
    others.filter_map(|it| it.phase.target()).next_back()
}

/// Counts the units that an agent has or is receiving, which the loss of its host would affect.
fn load(state: &State, units: &[Unit], agent: AgentId) -> usize {
    let active = state.platform.backups.active();
    active.filter(|(_, transfer)| transfer.phase.target() == Some(agent)).count()
        + units.iter().filter(|unit| unit.agent() == Some(agent)).count()
}

/// Chooses an agent on which all users of the volumes can run. It prefers one without other members of their database, and
/// then one with few volumes.
pub(crate) fn choose_target(
    state: &State,
    view: View<'_>,
    units: &[Unit],
    transfer: &Transfer,
) -> Result<AgentId, String> {
    choose_target_with_space(state, view, units, transfer, &|_| false)
}

/// Like [`choose_target`], and prefers an agent of which it is not known that it `lacks_space` for the data.
pub(super) fn choose_target_with_space(
    state: &State,
    view: View<'_>,
    units: &[Unit],
    transfer: &Transfer,
    lacks_space: &dyn Fn(AgentId) -> bool,
) -> Result<AgentId, String> {
    let (silent, unit) = (silent_agents(state), unit_of(units, transfer));
    let kept = keeper((state, view), unit, transfer).filter(|it| !silent.contains(it));
    if let Some(agent) = companion(state, units, transfer).or(kept) {
        return Ok(agent);
    }
    let users = |transfer: &Transfer| unit_of(units, transfer).into_iter().flat_map(|it| &it.users);
    let demand = |transfer: &Transfer| {
        let services = users(transfer).filter(|(it, _)| matches!(it, Workload::Service(_)));
        services.fold(Amounts::default(), |sum, (_, spec)| sum.plus(1, spec.needs.total()))
    };
    if users(transfer).any(|(_, it)| it.has_homes()) && matches!(transfer.source, Source::Agent(_))
    {
        return Err("a service that mounts it also has files in a path of its host".into());
    }
    let arriving = |agent: &Agent| {
        let active = state.platform.backups.active().map(|it| it.1);
        active.filter(|it| it.phase.target() == Some(agent.id)).collect::<Vec<_>>()
    };
    let is_peer = |other: &Unit| users(transfer).any(|(it, _)| other.users.contains_key(it));
    let peers = |agent: &Agent| {
        let arrivals = arriving(agent).into_iter().filter_map(|it| unit_of(units, it));
        units
            .iter()
            .filter(|it| it.agent() == Some(agent.id))
            .chain(arrivals)
            .filter(|it| is_peer(it))
            .count()
    };
    let ports: Vec<u16> =
        users(transfer).flat_map(|(_, it)| &it.needs.ports).filter_map(|it| it.fixed).collect();
    // A peer that has just arrived has not taken its ports yet.
    let has_ports = |agent: &Agent| {
        let free = available(agent).filtered(|it| it.dynamic_reservation().is_none());
        let is_free = |port: &u16| port_ranges(&free).any(|it| it.contains(&u64::from(*port)));
        ports.is_empty() || peers(agent) == 0 && ports.iter().all(is_free)
    };
    let suits = |agent: &&Agent| {
        agent.is_active()
            && agent.description.capabilities.has(CAPABILITY)
            && !state.faults.contains_key(&agent.id)
            && !silent.contains(&agent.id)
            && !transfer.volumes.iter().any(|(it, _)| has_namesake(state, agent, it))
            && users(transfer).all(|(_, it)| {
                is_eligible(view, &it.needs.constraints, agent)
                    && (it.needs.constraints.iter().all(|it| {
                        (&it.field, &it.operator) != (&Field::Hostname, &Operator::MaxPer(1))
                    }) || peers(agent) == 0)
            })
    };
    let has_room = |agent: &&Agent| {
        let (free, mut pool) = (regular_quantities(agent), available(agent));
        let total = arriving(agent).into_iter().fold(demand(transfer), |sum, it| {
            take_space((state, view), it, agent, &mut pool);
            sum.plus(1, demand(it))
        });
        has_ports(agent)
            && take_space((state, view), transfer, agent, &mut pool).is_some()
            && total.named().all(|(name, amount)| name == Name::Disk || free.get(&name) >= amount)
    };
    let suitable: Vec<&Agent> =
        view.cluster.agents.values().map(AsRef::as_ref).filter(suits).collect();
    let members: Vec<AgentId> =
        users(transfer).flat_map(|(_, it)| member_agents(state, view, &it.template)).collect();
    let rank = |agent: &&Agent| {
        let neighbors = peers(agent) + members.iter().filter(|it| **it == agent.id).count();
        // It may have failed together with the former leader.
        let is_awaited = !agent.connection.is_connected();
        let free_memory = regular_quantities(agent).get(&Name::Mem).0;
        (lacks_space(agent.id), is_awaited, neighbors, load(state, units, agent.id), -free_memory)
    };
    let best = suitable.iter().copied().filter(has_room).min_by_key(rank);
    Ok(best.ok_or(if suitable.is_empty() { NONE_SUITABLE } else { NO_CAPACITY })?.id)
}

pub(crate) fn has_volume(agent: &Agent, volume: &Resource) -> bool {
    agent.total.iter().any(|it| it.volume_id().is_some() && it.volume_id() == volume.volume_id())
}
