//! Plans the return of the copies that agents keep, such as those that the latest restore has replaced.

use std::collections::BTreeMap;
use std::sync::Arc;

use platform_state::backups::{Phase, Source, Transfer, Volume};
use statemachine::resources::Name;
use statemachine::{AgentId, Time};

use super::name::named_owner;
use super::transfers::is_connected;
use super::units::{Part, Unit};
use crate::host::View;
use crate::model::{Amounts, State, Workload};
use crate::placement::{is_eligible, regular_quantities};

const SEE_COPIES: &str = "see `mesolith backup copies`";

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
    pub at: Time,
}

impl Kept {
    /// Returns whether restored masters have preferred another copy by inference, not through a restore of their own.
    pub fn is_unexplained(&self, state: &State) -> bool {
        state.restored_at.is_some_and(|restored_at| {
            !state.platform.backups.transfers.values().any(|it| {
                it.at >= restored_at
                    && !matches!(it.source, Source::Agent(_))
                    && matches!(it.phase, Phase::Done(_))
                    && it.volumes.iter().any(|(volume, _)| self.is_of(volume))
            })
        })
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
        let mut all = units.iter().enumerate();
        all.find_map(|(position, unit)| Some((position, unit.parts.iter().find_map(own)?)))
    }

    /// Returns the owner and the name of its volume, which may have been destroyed.
    pub fn describe(&self, state: &State, units: &[Unit]) -> (Arc<str>, String) {
        let former = || known(state).find(|it| !it.owner.is_empty() && self.is_of(it)).cloned();
        if let Some(volume) = self.target(state, units).map(|it| it.1).or_else(former) {
            return (volume.owner.clone(), volume.describe());
        }
        let owner = named_owner(&self.volume).map(|it| Arc::from(it.as_str()));
        (owner.unwrap_or_default(), self.volume.to_string())
    }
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
    let mut found = Vec::new();
    for (number, transfer) in restores().filter(|(_, it)| it.at == latest) {
        let Phase::Done(target) = transfer.phase else {
            return Err(format!(
                "the restore is running; `mesolith backup cancel {number}` ends it"
            ));
        };
        if matches!(transfer.source, Source::Kept { .. }) {
            return Err(format!(
                "the latest restore is undone already; for other data, {SEE_COPIES}"
            ));
        }
        let arrival = transfer.arrival(*number);
        for (volume, _) in transfer.volumes.iter().filter(|(it, _)| it.is_under(path)) {
            let own = || copies.iter().filter(|it| it.is_of(volume));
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

/// Plans the transfers that put copies in the place of their volumes. A copy stays on its host, so its unit may move there.
pub fn plan_reinstatement(
    state: &State,
    view: View<'_>,
    units: &[Unit],
    copies: &[&Kept],
) -> Result<Vec<Transfer>, String> {
    let mut planned = BTreeMap::<usize, Transfer>::new();
    for copy in copies {
        let (position, volume) = copy.target(state, units).ok_or_else(|| {
            format!(
                "{} was destroyed, so its copy can replace nothing",
                copy.describe(state, units).1
            )
        })?;
        let transfer = planned.entry(position).or_insert_with(|| Transfer {
            at: Time(0),
            source: Source::Kept { at: copy.at },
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
