//! Names the copies that agents keep of destroyed, overwritten and replaced data, and plans their return.

use std::collections::BTreeMap;
use std::sync::Arc;

use platform_state::backups::{Phase, Source, Transfer, Volume};
use platform_state::namespaces::prefix_of;
use statemachine::resources::Name;
use statemachine::{AgentId, Time};
use task_preparation::kept::{Place, copy_id};

use super::listing::Listed;
use super::restore::is_inferred;
use super::transfers::is_connected;
use super::units::{Part, Unit};
use crate::host::View;
use crate::model::{Amounts, State, Workload};
use crate::placement::{is_eligible, policy, regular_quantities};
use crate::template::VolumeKind;

const SEE_COPIES: &str = "see `mesolith backup copies`";
/// The minimum length of the start of a copy's id.
pub const ID_CHARS_MIN: usize = 8;

/// What has left a copy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cause {
    /// A move, a restore or a failover.
    Transfer,
    Destruction,
    /// The files below this path of the volume were overwritten in place. The copy has no others.
    Overwrite(Arc<str>),
}

/// Returns the id of the copy that the destruction of a volume leaves.
pub fn copy_of(state: &State, cluster: &statemachine::State, volume: &Listed) -> Option<String> {
    let has_data = !matches!(volume.kind, VolumeKind::Anchor | VolumeKind::HostPath);
    cluster.agents.get(&volume.agent).filter(|agent| has_data && policy(agent).keeps_copies())?;
    let id = volume.persistence_id.as_deref()?;
    // Only its record shows the agent that a volume from Marathon is the scheduler's.
    let has_record = state.generations.get(&volume.instance).is_some_and(|it| it.contains_key(id));
    (has_record || Place::of(id).is_some()).then(|| copy_id(id))
}

/// The former data of a volume, which an agent has set aside.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Kept {
    pub agent: AgentId,
    pub id: Arc<str>,
    /// The persistence id.
    pub volume: Arc<str>,
    /// Unknown if the copy has no record.
    pub role: Option<Arc<str>>,
    /// The [arrival](Transfer::arrival) that has replaced it.
    pub arrival: Option<Arc<str>>,
    /// Whether it is known to have all data that the volume had.
    pub is_intact: bool,
    pub cause: Cause,
    pub at: Time,
}

impl Kept {
    /// Returns whether a client means it by its id, or by a start of that.
    pub fn is_named(&self, id: &str) -> bool {
        *self.id == *id || id.len() >= ID_CHARS_MIN && self.id.starts_with(id)
    }

    /// Returns the only path of its volume that it has.
    pub fn part(&self) -> Option<&str> {
        match &self.cause {
            Cause::Overwrite(path) if !path.is_empty() => Some(path),
            _ => None,
        }
    }

    /// Finds the volume that it can replace, or explains why there is none.
    pub(super) fn replaceable(
        &self,
        state: &State,
        units: &[Unit],
    ) -> Result<(usize, Volume), String> {
        let (id, name) = (&*self.id, self.describe(state, units).1);
        if let Some(path) = self.part() {
            return Err(format!(
                "the copy has only {path} of {name}; pass `--snapshot {id:.8}` to `compose restore --path` or `backup extract`"
            ));
        }
        self.target(state, units).ok_or_else(|| {
            format!("{name} was destroyed; deploy its service again first, or read the copy with `mesolith backup extract {id:.8}`")
        })
    }

    /// Returns whether restored masters have preferred another copy by inference, not through a restore of their own.
    pub fn is_unexplained(&self, state: &State) -> bool {
        is_inferred(state, |it| {
            !matches!(it.source, Source::Agent(_))
                && it.volumes.iter().any(|(volume, _)| self.is_of(volume))
        })
    }

    /// Returns the time of its data. After a failover, its host has set it aside only when it returned.
    fn written_until(&self, state: &State, volume: &Volume) -> Time {
        let is_former = self.cause == Cause::Transfer && self.arrival.is_none();
        let failovers = state.platform.failover.failovers.values().filter(|failover| {
            is_former
                && failover.former == self.agent
                && failover.completed_at.is_some_and(|at| at <= self.at)
                && failover.reservations.iter().any(|labels| labels == volume.labels())
        });
        failovers.map(|failover| failover.stopped_at).max().unwrap_or(self.at)
    }

    fn is_of(&self, volume: &Volume) -> bool {
        volume.resource.volume_id().is_some_and(|(role, id)| {
            *id == self.volume && self.role.as_ref().is_none_or(|own| **own == **role)
        })
    }

    /// Finds the volume that it could replace, with the position of its unit. Frameworks can use an id on many hosts.
    fn target(&self, state: &State, units: &[Unit]) -> Option<(usize, Volume)> {
        let own = |part: &Part| {
            if part.agent.is_none() {
                let saved = known(state).find(|it| self.is_of(it) && it.labels() == part.labels);
                return saved.map(|it| part.describe(it.resource.clone()));
            }
            let is_here = !part.owner.is_empty() || part.agent == Some(self.agent);
            part.volumes().find(|it| is_here && self.is_of(it))
        };
        // A volume that was created again takes the place of the destroyed one, within its owner and role.
        let place = Place::of(&self.volume);
        let successor = |part: &Part| {
            part.volumes().find(|it| {
                place.is_some_and(|place| owner_of(place) == *it.owner)
                    && place == Place::of(it.id())
                    && it.resource.volume_id().is_some_and(|(role, _)| {
                        self.role.as_ref().is_none_or(|own| **own == **role)
                    })
            })
        };
        let find = |matching: &dyn Fn(&Part) -> Option<Volume>| {
            let mut all = units.iter().enumerate();
            all.find_map(|(position, unit)| Some((position, unit.parts.iter().find_map(matching)?)))
        };
        find(&own).or_else(|| find(&successor))
    }

    /// Returns the owner and the name of its volume, which may have been destroyed.
    pub fn describe(&self, state: &State, units: &[Unit]) -> (Arc<str>, String) {
        let former = || known(state).find(|it| !it.owner.is_empty() && self.is_of(it)).cloned();
        if let Some(volume) = self.target(state, units).map(|it| it.1).or_else(former) {
            return (volume.path(), volume.describe());
        }
        let Some(place) = Place::of(&self.volume) else {
            return (Arc::default(), self.volume.to_string());
        };
        let (owner, index) = (owner_of(place), place.index.map_or_default(|it| format!("#{it}")));
        // A volume that was moved to another namespace keeps its id, but has that namespace's role. Only administrators see its copy.
        let role = format!("/{}", self.role.as_deref().unwrap_or_default());
        let is_moved = state.platform.namespaces.namespace_of(&role).is_some()
            && prefix_of(&role) != prefix_of(&owner);
        (if is_moved { "" } else { &owner }.into(), format!("{owner}/{}{index}", place.name))
    }
}

/// Returns the id of the service or group that a volume was created for.
fn owner_of(place: Place<'_>) -> String {
    format!("/{}", place.owner.replace('_', "/"))
}

/// Iterates over the volumes that transfers and backups name, newest first.
fn known(state: &State) -> impl Iterator<Item = &Volume> {
    let backups = &state.platform.backups;
    let transferred = backups.transfers.values().rev().flat_map(|it| &it.volumes).map(|it| &it.0);
    transferred.chain(backups.catalog.values().rev().flat_map(|it| it.volumes()))
}

/// Selects the copies that the latest restore under `path` has replaced, if that began after `since`.
pub fn replaced_last<'a>(
    state: &State,
    units: &[Unit],
    (path, since): (&str, Time),
    copies: &'a [Kept],
) -> Result<Vec<&'a Kept>, String> {
    let restores = || {
        state.platform.backups.transfers.iter().filter(|(_, it)| {
            it.at >= since
                && !matches!(it.source, Source::Agent(_))
                && !matches!(it.phase, Phase::Failed(_))
                && it.volumes.iter().any(|(volume, _)| volume.is_under(path))
        })
    };
    let latest = restores().map(|(_, it)| it.at).max();
    let latest = latest.ok_or_else(|| format!("{path} has no restore on record; {SEE_COPIES}"))?;
    let overwritten = copies.iter().filter(|copy| {
        matches!(copy.cause, Cause::Overwrite(_))
            && copy.at > latest
            && copy.target(state, units).is_some_and(|(_, volume)| volume.is_under(path))
    });
    if let Some(Kept { id, .. }) = overwritten.max_by_key(|copy| copy.at) {
        return Err(format!(
            "`restore --path` or an import has followed the latest restore, and has left the copy {id:.8}; pass that to \
             `compose restore --path SERVICE:PATH --snapshot`, or any whole copy to `backup restore-copy`; {SEE_COPIES}"
        ));
    }
    let mut found = Vec::new();
    for (number, transfer) in restores().filter(|(_, it)| it.at == latest) {
        let Phase::Done(target) = transfer.phase else {
            return Err(format!(
                "the restore is running; `mesolith backup cancel {number}` ends it"
            ));
        };
        if matches!(transfer.source, Source::Kept { .. }) {
            return Err(format!(
                "the latest restore is undone already, or has installed a kept copy; for other data, {SEE_COPIES}"
            ));
        }
        let arrival = transfer.arrival(*number);
        for (volume, _) in transfer.volumes.iter().filter(|(it, _)| it.is_under(path)) {
            let own = || copies.iter().filter(|it| it.cause == Cause::Transfer && it.is_of(volume));
            let mut replaced: Vec<_> =
                own().filter(|it| it.arrival.as_deref() == Some(&arrival)).collect();
            // After a restore on another host, the former host sets its copy aside when it returns.
            if replaced.is_empty() {
                let is_former = |it: &&Kept| it.arrival.is_none() && it.agent != target;
                replaced.extend(own().filter(is_former).filter(|it| it.at >= transfer.at));
            }
            replaced.retain(|it| it.is_intact);
            let name = volume.describe();
            match replaced[..] {
                [only] => found.push(only),
                [] => {
                    return Err(format!(
                        "no connected host has a complete copy of what the restore of {name} has replaced; {SEE_COPIES}"
                    ));
                }
                _ => {
                    return Err(format!(
                        "several copies of {name} could be meant; pass one to `mesolith backup restore-copy`"
                    ));
                }
            }
        }
    }
    Ok(found)
}

/// Returns when a kept copy has replaced the data that a volume's backup at `saved_at` shows, so that another backup is due.
pub fn reinstated_at(state: &State, volume: &Volume, saved_at: Time) -> Option<Time> {
    let transfers = state.platform.backups.transfers.values().filter(|transfer| {
        matches!((&transfer.source, &transfer.phase), (Source::Kept { at }, Phase::Done(_)) if *at < saved_at)
            && transfer.has(volume)
    });
    transfers.map(|transfer| transfer.at).max()
}

/// Plans the transfers that put copies in the place of their volumes. A copy stays on its host, so its unit may move there.
pub fn plan_reinstatement(
    state: &State,
    view: View<'_>,
    units: &[Unit],
    copies: &[&Kept],
) -> Result<Vec<Transfer>, String> {
    let mut planned = BTreeMap::<usize, Transfer>::new();
    for copy in copies {
        let (position, volume) = copy.replaceable(state, units)?;
        let transfer = planned.entry(position).or_insert_with(|| Transfer {
            at: Time(0),
            source: Source::Kept { at: copy.written_until(state, &volume) },
            volumes: Vec::new(),
            phase: Phase::Copying(copy.agent),
        });
        let name = volume.describe();
        if transfer.has(&volume) {
            return Err(format!("{name} is named twice; choose one of its copies"));
        } else if transfer.phase != Phase::Copying(copy.agent) {
            return Err(format!("{name} is used with a volume whose copy is on another host"));
        }
        transfer.volumes.push((volume, copy.id.clone()));
    }
    for (position, transfer) in &planned {
        check_target(view, &units[*position], transfer)?;
    }
    Ok(planned.into_values().collect())
}

/// Checks that the whole unit can run on the host of its copies.
fn check_target(view: View<'_>, unit: &Unit, transfer: &Transfer) -> Result<(), String> {
    let target = transfer.phase.target().filter(|it| is_connected(view.cluster, *it));
    let agent = target.and_then(|it| view.cluster.agents.get(&it));
    let agent = agent.ok_or("the agent of the copy is not connected")?;
    let is_named = |part: &&Part| transfer.includes(&part.labels);
    if let Some(part) = unit.parts.iter().filter(is_named).find(|it| unit.is_unrestorable(it)) {
        return Err(format!(
            "a volume of {} stands for a host path that cannot be restored now",
            part.owner
        ));
    } else if unit.parts.iter().all(|part| part.agent == Some(agent.id)) {
        return Ok(());
    }
    let host = &agent.description.hostname;
    for part in &unit.parts {
        let is_included = |name: &&Arc<str>| {
            transfer.volumes.iter().any(|(it, _)| it.labels() == part.labels && it.name == **name)
        };
        if let Some(name) = part.names.iter().find(|name| !is_included(name)) {
            return Err(format!(
                "{}/{name} must move to {host} too, so name its copy as well; {SEE_COPIES}",
                part.owner
            ));
        }
    }
    let services = unit.users.iter().filter(|(it, _)| matches!(it, Workload::Service(_)));
    let demand =
        services.fold(Amounts::default(), |sum, (_, spec)| sum.plus(1, spec.needs.total()));
    let free = regular_quantities(agent);
    let suits = agent.is_active()
        && unit.users.values().all(|it| is_eligible(view, &it.needs.constraints, agent))
        && demand.named().all(|(name, amount)| name == Name::Disk || free.get(&name) >= amount);
    suits.then_some(()).ok_or_else(|| {
        format!("the copy is on {host}, which is deactivated, full, or excluded by a constraint")
    })
}
