//! Plans moves and restores, chooses their targets, and finds what they wait for and leave behind.

use std::collections::BTreeMap;

use bytes::Bytes;
use platform_state::backups::{Backup, Phase, Source, Transfer, Volume};
use statemachine::agent::Agent;
use statemachine::resources::{Name, Resource, Resources};
use statemachine::{AgentId, Time};
use task_preparation::replica::{CAPABILITY, is_anonymous};

use super::group::writers;
use super::holding::locate;
use super::resize::port_ranges;
use super::units::{Part, Unit, owners};
use super::users::reservations;
use crate::host::View;
use crate::model::{Amounts, Field, Instance, Operator, Service, State, Workload};
use crate::placement::{available, available_quantities, is_eligible};

fn is_connected(cluster: &statemachine::State, agent: AgentId) -> bool {
    cluster.agents.get(&agent).is_some_and(|it| it.connection.is_connected())
}

fn check_disk(volume: &Volume) -> Result<(), String> {
    if volume.resource.disk.as_ref().is_some_and(|it| it.source.is_some()) {
        return Err(format!(
            "{} is on a PATH or MOUNT disk, so it must be copied by hand",
            volume.describe()
        ));
    }
    Ok(())
}

/// Plans the move of a unit from its agent.
pub fn plan_move(
    state: &State,
    view: View<'_>,
    units: &[Unit],
    unit: &Unit,
) -> Result<Transfer, String> {
    let volumes: Vec<_> =
        unit.parts.iter().flat_map(Part::volumes).map(|it| (it.clone(), it.id().into())).collect();
    let name = volumes.first().map(|(it, _)| it.describe()).unwrap_or_default();
    let agent = unit.agent().filter(|it| is_connected(view.cluster, *it));
    let agent = agent.ok_or_else(|| {
        format!("the agent of {name} is not connected; start it, or use `mesolith service restore`")
    })?;
    if unit.parts.iter().any(|it| it.owner.is_empty()) {
        return Err(format!("{name} belongs to a Mesos framework, which must replace it"));
    } else if unit.parts.iter().any(|it| it.agent != Some(agent)) {
        return Err(format!("{name} is used with a volume that is lost or on another host"));
    }
    volumes.iter().try_for_each(|(it, _)| check_disk(it))?;
    let mut transfer =
        Transfer { at: view.now, source: Source::Agent(agent), volumes, phase: Phase::Waiting };
    transfer.phase = Phase::Copying(
        choose_target(state, view, units, &transfer).map_err(|cause| format!("{name}: {cause}"))?,
    );
    Ok(transfer)
}

/// Returns whether a saved volume is an earlier state of a part's volume, or of the one that it has replaced.
fn precedes(saved: &Volume, part: &Part, name: &str) -> bool {
    // The name of an anonymous volume ends with the id of its replica.
    fn stem(name: &str) -> &str {
        name.rsplit_once('-').filter(|_| is_anonymous(name)).map_or(name, |it| it.0)
    }
    let is_own = !part.labels.is_empty() && saved.labels() == part.labels;
    let is_namesake = (&saved.owner, saved.index) == (&part.owner, part.index)
        && (!part.owner.is_empty()
            || part.resources.iter().any(|it| it.role() == saved.resource.role()));
    (is_own || is_namesake) && stem(&saved.name) == stem(name)
}

/// Pairs the volumes of some parts with their content in a backup.
fn pair(parts: &[&Part], backup: &Backup) -> Vec<(Volume, std::sync::Arc<str>)> {
    let mut pairs = Vec::new();
    for part in parts {
        for saved in backup.volumes() {
            let current = part.volumes().find(|it| precedes(saved, part, &it.name));
            let lost = || {
                (part.agent.is_none() && saved.labels() == part.labels)
                    .then(|| part.describe(saved.resource.clone()))
            };
            pairs.extend(current.or_else(lost).map(|it| (it, saved.id().into())));
        }
    }
    pairs
}

/// Plans the restore of the volumes under `path` from their newest backups in a period. A unit whose agent is not connected
/// is restored as a whole on another. The second result names the volumes that are left as they are, with the cause.
pub fn plan_restore(
    state: &State,
    cluster: &statemachine::State,
    units: &[Unit],
    (path, period): (&str, std::ops::RangeInclusive<Time>),
) -> (Vec<Transfer>, Vec<String>) {
    let catalog =
        || state.platform.backups.catalog.values().rev().filter(|it| period.contains(&it.at));
    let transfer = |backup: &Backup, volumes, phase| {
        let source = Source::Backup {
            snapshot: backup.snapshot.clone(),
            at: backup.at,
            bytes: backup.bytes,
        };
        Transfer { at: Time(0), source, volumes, phase }
    };
    let (mut transfers, mut skipped) = (Vec::new(), Vec::new());
    let selected: Vec<_> =
        units.iter().filter(|unit| unit.parts.iter().any(|it| it.is_under(path))).collect();
    for unit in &selected {
        let home = unit.agent().filter(|it| is_connected(cluster, *it));
        let parts: Vec<&Part> =
            unit.parts.iter().filter(|it| home.is_none() || it.is_under(path)).collect();
        let found = catalog().map(|it| (it, pair(&parts, it))).find(|(_, pairs)| !pairs.is_empty());
        for part in &parts {
            let is_paired = |name: &&std::sync::Arc<str>| {
                found
                    .iter()
                    .flat_map(|it| &it.1)
                    .any(|(it, _)| it.labels() == part.labels && it.name == **name)
            };
            skipped.extend(
                part.names
                    .iter()
                    .filter(|it| !is_paired(it))
                    .map(|it| format!("{}/{it} has no backup", part.owner)),
            );
        }
        let Some((backup, pairs)) = found else { continue };
        match pairs.iter().try_for_each(|(it, _)| check_disk(it)) {
            Ok(()) => {
                transfers.push(transfer(
                    backup,
                    pairs,
                    home.map_or(Phase::Waiting, Phase::Copying),
                ));
            }
            Err(cause) => skipped.push(cause),
        }
    }
    // Volumes that were destroyed return as retained ones.
    for backup in catalog().filter(|_| selected.is_empty() && !path.is_empty()) {
        let is_known = |saved: &Volume| {
            let mut planned =
                transfers.iter().flat_map(|it: &Transfer| &it.volumes).map(|it| &it.0);
            planned.any(|it| {
                (&it.owner, it.index, &it.name) == (&saved.owner, saved.index, &saved.name)
            }) || units
                .iter()
                .flat_map(|it| &it.parts)
                .any(|part| part.names.iter().any(|name| precedes(saved, part, name)))
        };
        let absent = backup
            .volumes()
            .iter()
            .filter(|it| it.is_under(path) && !is_known(it) && check_disk(it).is_ok());
        let pairs: Vec<_> = absent.map(|it| (it.clone(), it.id().into())).collect();
        transfers.extend((!pairs.is_empty()).then(|| transfer(backup, pairs, Phase::Waiting)));
    }
    (transfers, skipped)
}

fn unit_of<'a>(units: &'a [Unit], transfer: &Transfer) -> Option<&'a Unit> {
    let is_own = |part: &Part| {
        !part.owner.is_empty() && transfer.volumes.iter().any(|(it, _)| it.labels() == part.labels)
    };
    units.iter().find(|it| it.parts.iter().any(is_own))
}

/// Returns the space that the volumes of a transfer take before they are reserved.
fn space(transfer: &Transfer) -> Resources {
    transfer.volumes.iter().map(|(it, _)| it.resource.original()).collect()
}

/// Chooses an agent on which all users of the volumes can run. It prefers one without other instances of theirs.
pub fn choose_target(
    state: &State,
    view: View<'_>,
    units: &[Unit],
    transfer: &Transfer,
) -> Result<AgentId, String> {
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
    let has_copy =
        |agent: &Agent| transfer.volumes.iter().any(|(it, _)| has_volume(agent, &it.resource));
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
            && !has_copy(agent)
            && users(transfer).all(|(_, it)| {
                is_eligible(view, &it.needs.constraints, agent)
                    && (it.needs.constraints.iter().all(|it| {
                        (&it.field, &it.operator) != (&Field::Hostname, &Operator::MaxPer(1))
                    }) || peers(agent) == 0)
            })
    };
    let has_room = |agent: &&Agent| {
        let (free, mut disk) = (available_quantities(agent), space(transfer));
        let total = arriving(agent).into_iter().fold(demand(transfer), |sum, it| {
            disk.add_all(&space(it));
            sum.plus(1, demand(it))
        });
        has_ports(agent)
            && available(agent).contains(&disk)
            && total.named().all(|(name, amount)| name == Name::Disk || free.get(&name) >= amount)
    };
    let suitable: Vec<&Agent> =
        view.cluster.agents.values().map(AsRef::as_ref).filter(suits).collect();
    let rank = |agent: &&Agent| {
        (peers(agent), arriving(agent).len(), -available_quantities(agent).get(&Name::Mem).0)
    };
    match suitable.iter().copied().filter(has_room).min_by_key(rank) {
        Some(agent) => Ok(agent.id),
        None if suitable.is_empty() => {
            Err("no other active, upgraded agent satisfies the constraints of its users".into())
        }
        None => {
            Err("no suitable agent has the CPUs, memory, disk and ports for it and its users"
                .into())
        }
    }
}

pub(crate) fn has_volume(agent: &Agent, volume: &Resource) -> bool {
    agent.total.iter().any(|it| it.volume_id().is_some() && it.volume_id() == volume.volume_id())
}

/// Iterates over the instances with tasks that mount a volume of a transfer.
pub(crate) fn instances<'a>(
    state: &'a State,
    transfer: &'a Transfer,
) -> impl Iterator<Item = (&'a Service, &'a Instance)> {
    let all = state
        .services
        .values()
        .flat_map(|service| service.instances.values().map(move |it| (&**service, &**it)));
    all.filter(|(service, instance)| {
        !instance.is_stopped()
            && reservations(state, service, instance)
                .any(|own| transfer.volumes.iter().any(|(it, _)| it.labels() == own))
    })
}

/// Returns a job that has a task on a volume of a transfer, and a connected agent. It is not stopped for the transfer.
pub fn running_job(
    state: &State,
    cluster: &statemachine::State,
    transfer: &Transfer,
) -> Option<Workload> {
    let is_own = |labels: &Bytes| transfer.volumes.iter().any(|(it, _)| it.labels() == labels);
    let records =
        state.retained.values().filter(|it| it.instance.reservation.as_ref().is_some_and(is_own));
    let connected = records.filter(|it| is_connected(cluster, it.instance.agent));
    connected
        .flat_map(|it| writers(state, it))
        .map(|it| it.0)
        .find(|it| matches!(it, Workload::Job(_)))
}

/// Returns a workload that still uses a volume of a transfer on a connected agent.
pub fn blocker(
    state: &State,
    cluster: &statemachine::State,
    transfer: &Transfer,
) -> Option<Workload> {
    let service = instances(state, transfer).find(|(_, it)| is_connected(cluster, it.agent));
    service
        .map(|(it, _)| Workload::Service(it.id.clone()))
        .or_else(|| running_job(state, cluster, transfer))
}

/// Lists the outdated copies on connected agents, by agent and reservation. Each has a newer one on another agent.
pub fn former_copies(
    state: &State,
    cluster: &statemachine::State,
) -> BTreeMap<(AgentId, Bytes), Vec<Resource>> {
    let moved = owners(state)
        .filter(|(_, it, _)| it.home.is_some())
        .filter_map(|(_, it, _)| locate(cluster, it));
    let holders: BTreeMap<&Bytes, AgentId> = moved
        .filter(|it| !state.platform.backups.holds(it.labels))
        .map(|it| (it.labels, it.agent.id))
        .collect();
    let mut copies: BTreeMap<_, Vec<Resource>> = BTreeMap::new();
    for agent in cluster
        .agents
        .values()
        .take_while(|_| !holders.is_empty())
        .filter(|it| it.connection.is_connected())
    {
        for volume in agent.total.iter().filter(|it| it.volume_id().is_some()) {
            let labels = volume.dynamic_reservation().map(|it| &it.labels);
            if let Some(labels) =
                labels.filter(|it| holders.get(it).is_some_and(|holder| *holder != agent.id))
            {
                copies.entry((agent.id, labels.clone())).or_default().push(volume.clone());
            }
        }
    }
    copies
}
