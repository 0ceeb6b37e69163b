//! Plans moves and restores, and finds what they wait for and leave behind.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::Bytes;
use platform_state::backups::{Backup, Phase, Source, Transfer, Volume};
use statemachine::agent::Agent;
use statemachine::resources::Resource;
use statemachine::task::Task;
use statemachine::{AgentId, TaskId, Time};

use super::group::writers;
use super::holding::locate_at;
use super::matching::{Pairs, is_present, newest};
use super::restore::{is_absent, lost_history_end, may_lack_events};
use super::targets::{choose_target, silent_agents};
use super::tombstones;
use super::units::{Part, Purpose, Unit, owners};
use super::users::reservations;
use crate::host::View;
use crate::model::releases::Release;
use crate::model::{Instance, Service, State, Workload};
use crate::stored::is_saved_anchor;

pub(crate) fn is_connected(cluster: &statemachine::State, agent: AgentId) -> bool {
    cluster.agents.get(&agent).is_some_and(|it| it.connection.is_connected())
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
    let name = volumes.first().map_or_default(|(it, _)| it.describe());
    let agent = unit.agent().filter(|it| is_connected(view.cluster, *it));
    let agent = agent.ok_or_else(|| {
        format!("the agent of {name} is not connected; start it, or use `mesolith service restore`")
    })?;
    if unit.parts.iter().any(|it| it.owner.is_empty()) {
        return Err(format!("{name} belongs to a Mesos framework, which must replace it"));
    } else if unit.parts.iter().any(|it| it.agent != Some(agent)) {
        return Err(format!("{name} is used with a volume that is lost or on another host"));
    } else if unit
        .parts
        .iter()
        .any(|it| matches!(it.purpose, Purpose::Anchor | Purpose::HostPath(_)))
    {
        return Err(format!("{name} belongs to a service with files in a path of its host"));
    }
    let mut transfer =
        Transfer { at: view.now, source: Source::Agent(agent), volumes, phase: Phase::Waiting };
    transfer.phase = Phase::Copying(
        choose_target(state, view, units, &transfer).map_err(|cause| format!("{name}: {cause}"))?,
    );
    Ok(transfer)
}

pub(super) fn restore_of(backup: &Backup, volumes: Pairs, phase: Phase) -> Transfer {
    // A sparse file needs only the space that it had.
    let bytes = backup.details.allocated_bytes.unwrap_or(backup.bytes);
    let source = Source::Backup { snapshot: backup.snapshot.clone(), at: backup.at, bytes };
    Transfer { at: Time(0), source, volumes, phase }
}

/// Plans the restore of the volumes under `path` from their newest backups in a period. A unit whose agent is out of contact
/// is restored as a whole on another. The second result names the volumes that are left as they are, with the cause.
pub fn plan_restore(
    state: &State,
    cluster: &statemachine::State,
    units: &[Unit],
    (path, period): (&str, RangeInclusive<Time>),
) -> (Vec<Transfer>, Vec<String>) {
    let catalog = state.platform.backups.catalog.values().rev().map(AsRef::as_ref);
    let catalog: Vec<&Backup> = catalog.filter(|it: &&Backup| period.contains(&it.at)).collect();
    let (mut transfers, mut skipped) = (Vec::new(), Vec::new());
    let selected: Vec<_> =
        units.iter().filter(|unit| unit.parts.iter().any(|it| it.is_under(path))).collect();
    let silent = silent_agents(state);
    for unit in &selected {
        let home = unit.agent().filter(|it| is_connected(cluster, *it) && !silent.contains(it));
        let parts = unit.parts.iter().filter(|it| !unit.is_unrestorable(it));
        let parts: Vec<&Part> = parts.filter(|it| home.is_none() || it.is_under(path)).collect();
        let found = newest(units, &parts, &catalog);
        let unused = unit.host_paths().filter(|(it, _)| unit.is_unrestorable(it));
        skipped.extend(unused.map(|(_, it)| format!("no service mounts {it} with `backup: true`")));
        for part in parts.iter().filter(|it| !it.is_marker()) {
            let is_paired = |name: &&Arc<str>| {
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
        let phase = home.map_or(Phase::Waiting, Phase::Copying);
        transfers.extend(
            found.into_iter().map(|(backup, pairs)| restore_of(backup, pairs, phase.clone())),
        );
    }
    if selected.is_empty() && !path.is_empty() {
        transfers = plan_return(state, units, &period, |it| it.is_under(path));
    }
    (transfers, skipped)
}

/// Plans the restore of volumes that only backups have: destroyed ones, which return as retained ones, and those that a
/// framework had on a removed agent.
pub fn plan_return(
    state: &State,
    units: &[Unit],
    period: &RangeInclusive<Time>,
    is_wanted: impl Fn(&Volume) -> bool,
) -> Vec<Transfer> {
    let mut transfers = Vec::new();
    for backup in state.platform.backups.catalog.values().rev().filter(|it| period.contains(&it.at))
    {
        let is_known = |saved: &Volume| {
            let mut planned =
                transfers.iter().flat_map(|it: &Transfer| &it.volumes).map(|it| &it.0);
            planned.any(|it| {
                (&it.owner, it.index, &it.name) == (&saved.owner, saved.index, &saved.name)
            }) || is_present(saved, units)
        };
        // An anchor without its files would start its users empty.
        let absent = backup.volumes().iter();
        let absent = absent.filter(|it| is_wanted(it) && !is_known(it) && !is_saved_anchor(it));
        let pairs: Vec<_> = absent.map(|it| (it.clone(), it.id().into())).collect();
        transfers.extend((!pairs.is_empty()).then(|| restore_of(backup, pairs, Phase::Waiting)));
    }
    transfers
}

/// Iterates over the instances with tasks that mount a volume of the selected reservations.
pub(crate) fn instances(
    state: &State,
    select: impl Fn(&Bytes) -> bool,
) -> impl Iterator<Item = (&Service, &Instance)> {
    let all = state
        .services
        .values()
        .flat_map(|service| service.instances.values().map(move |it| (&**service, &**it)));
    all.filter(move |(service, instance)| {
        !instance.is_stopped() && reservations(state, service, instance).any(&select)
    })
}

/// Returns whether a transfer waits for the tasks on an agent.
fn is_awaited(
    (state, cluster): (&State, &statemachine::State),
    transfer: &Transfer,
    agent: AgentId,
) -> bool {
    is_connected(cluster, agent) && !super::failover::is_abandoned(state, transfer, agent)
}

/// Returns a job that has a task on a volume of a transfer, and a connected agent. It is not stopped for the transfer.
pub(super) fn running_job(
    state: &State,
    cluster: &statemachine::State,
    transfer: &Transfer,
) -> Option<Workload> {
    let is_own = |labels: &Bytes| transfer.includes(labels);
    let records = state.retained.values().filter(|it| it.labels.as_ref().is_some_and(is_own));
    let connected = records.filter(|it| is_awaited((state, cluster), transfer, it.agent));
    connected
        .flat_map(|it| writers(state, it))
        .map(|it| it.0)
        .find(|it| matches!(it, Workload::Job(_)))
}

/// Returns a task on a connected agent that may have a volume of a transfer. One that has outlived its service while it was
/// cut off counts until it is killed, because its mounts are no longer known.
fn running_task<'a>(
    state: &State,
    cluster: &'a statemachine::State,
    transfer: &Transfer,
) -> Option<&'a Task> {
    let is_own = |agent: &Agent, it: &Resource| has_volume(transfer, agent, it);
    let agents = cluster.agents.values().filter(|own| own.total.iter().any(|it| is_own(own, it)));
    let mut awaited = agents.filter(|it| is_awaited((state, cluster), transfer, it.id));
    awaited.find_map(|agent| {
        let mut tasks = agent.tasks.iter().filter_map(|key| Some(&**cluster.tasks.get(key)?));
        tasks.find(|task| {
            let is_remnant = task.kill.is_some()
                && state.framework == Some(task.key.framework)
                && !state.owners.contains_key(&task.key.task);
            !task.state.is_terminal()
                && (is_remnant || task.resources.iter().any(|it| is_own(agent, it)))
        })
    })
}

/// Returns whether a transfer has a volume of an agent. Labels identify only the scheduler's own reservations, because
/// other frameworks choose theirs.
pub(crate) fn has_volume(transfer: &Transfer, agent: &Agent, resource: &Resource) -> bool {
    let is_same = |own: &Volume| {
        if !own.owner.is_empty() {
            return resource.dynamic_reservation().is_some_and(|it| it.labels == own.labels());
        }
        own.resource.volume_id() == resource.volume_id()
            && (own.host.as_ref() == Some(&agent.description.hostname)
                || transfer.phase.target() == Some(agent.id))
    };
    resource.volume_id().is_some() && transfer.volumes.iter().any(|(own, _)| is_same(own))
}

/// Returns whether a transfer keeps new tasks from the volume with this id in a role of an agent.
pub fn is_held(state: &State, agent: &Agent, (role, id): (&str, &str)) -> bool {
    let is_named =
        |it: &&Resource| it.volume_id().is_some_and(|own| (&**own.0, &**own.1) == (role, id));
    let mut holding = state.platform.backups.active().filter(|(_, it)| it.phase.is_holding());
    holding.any(|(_, transfer)| {
        agent.total.iter().filter(is_named).any(|it| has_volume(transfer, agent, it))
    })
}

/// What a transfer waits for.
#[derive(Debug)]
pub(crate) enum Blocker {
    Workload(Workload),
    Task(TaskId),
}

impl fmt::Display for Blocker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Workload(workload) => workload.fmt(f),
            Self::Task(task) => write!(f, "task {task}"),
        }
    }
}

/// Returns a workload or a task that still uses a volume of a transfer on a connected agent.
pub(crate) fn blocker(
    state: &State,
    cluster: &statemachine::State,
    transfer: &Transfer,
) -> Option<Blocker> {
    let service = instances(state, |it| transfer.includes(it))
        .find(|(_, it)| is_awaited((state, cluster), transfer, it.agent));
    service
        .map(|(it, _)| Workload::Service(it.id.clone()))
        .or_else(|| running_job(state, cluster, transfer))
        .map(Blocker::Workload)
        .or_else(|| Some(Blocker::Task(running_task(state, cluster, transfer)?.key.task.clone())))
        .filter(|_| !crate::planted("WriterNotAwaited"))
}

/// Returns the rollback that a transfer extracts data for, as long as that has not stopped its project.
pub(crate) fn awaited_rollback(state: &State, transfer: u64) -> Option<&Release> {
    let mut releases = state.projects.values().flat_map(|history| history.all());
    releases.find(|release| release.extractions.contains(&transfer))
}

/// Returns whether the latest transfer of the volume with this id has moved all its data from an agent to another that is
/// connected. Only then does the copy that it has left contain no data of its own.
pub fn has_moved(state: &State, cluster: &statemachine::State, agent: AgentId, id: &str) -> bool {
    let latest = state.platform.backups.transfers.values().rev().find(|transfer| {
        matches!(transfer.phase, Phase::Done(_))
            && transfer.volumes.iter().any(|(volume, _)| volume.id() == id)
    });
    latest.is_some_and(|transfer| {
        transfer.source == Source::Agent(agent)
            && transfer.phase.target().is_some_and(|target| is_connected(cluster, target))
    })
}

/// Returns whether any backup has a volume of a reservation.
pub(crate) fn has_backup(state: &State, labels: &[u8]) -> bool {
    let mut saved = state.platform.backups.catalog.values().flat_map(|it| it.volumes());
    saved.any(|it| it.labels() == labels)
}

/// Lists the outdated copies on connected agents, by agent and reservation. Each has a newer one on another agent, or had.
pub(crate) fn former_copies(
    state: &State,
    cluster: &statemachine::State,
) -> BTreeMap<(AgentId, Bytes), Vec<Resource>> {
    let located = owners(state)
        .filter(|(_, it, _)| it.home.is_some() || may_lack_events(state))
        .filter_map(|(_, it, _)| Some((locate_at(cluster, it)?, it.home.is_some())));
    let holders: BTreeMap<&Bytes, (&Agent, bool)> = located
        .filter(|(it, _)| !state.platform.backups.holds(it.labels))
        .filter(|(it, _)| !is_absent(state, it.agent))
        .map(|(it, has_home)| (it.labels, (it.agent, has_home)))
        .collect();
    // Without a home, only a transfer in a lost history explains a second copy. Otherwise, its host just has a new id.
    let is_outdated = |agent: &Agent, &(holder, has_home): &(&Agent, bool)| {
        let is_left_over =
            || holder.connection.is_connected() && lost_history_end(cluster, agent).is_some();
        holder.id != agent.id && (has_home || is_left_over())
    };
    let destroyed: BTreeMap<_, _> = state.tombstones.values().map(|it| (&it.labels, it)).collect();
    let is_former = |agent: &Agent, labels: &Bytes| match holders.get(labels) {
        Some(holder) => is_outdated(agent, holder),
        None => {
            destroyed.get(labels).is_some_and(|it| tombstones::is_former(state, cluster, agent, it))
        }
    };
    let mut copies: BTreeMap<_, Vec<Resource>> = BTreeMap::new();
    for agent in cluster
        .agents
        .values()
        .take_while(|_| !holders.is_empty() || !destroyed.is_empty())
        .filter(|it| it.connection.is_connected())
    {
        for volume in agent.total.iter().filter(|it| it.volume_id().is_some()) {
            let labels = volume.dynamic_reservation().map(|it| &it.labels);
            if let Some(labels) = labels.filter(|it| is_former(agent, it)) {
                copies.entry((agent.id, labels.clone())).or_default().push(volume.clone());
            }
        }
    }
    copies
}
