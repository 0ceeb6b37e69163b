//! Plans the restores that leave the original as it is: drills, and those into a copy of a project.

use std::collections::BTreeMap;

use platform_state::backups::{Phase, Source, Transfer};
use statemachine::resources::Name;
use statemachine::{AgentId, Time};
use task_preparation::replica::CAPABILITY;

use super::kept::Kept;
use super::transfers::is_connected;
use super::units::{Part, Purpose, Unit};
use crate::host::View;
use crate::model::State;
use crate::placement::{is_eligible, policy, regular_quantities};

/// The longest time between the copies that one event leaves of the volumes of a project.
const SAME_EVENT_MS: u64 = 60_000;

/// Plans to fill a project's copy from a kept copy, and from those that the same event has left of its other volumes.
pub fn plan_duplication(
    (state, view): (&State, View<'_>),
    units: &[Unit],
    named: &Kept,
    others: &[&Kept],
) -> Result<Vec<Transfer>, String> {
    named.replaceable(state, units)?;
    let distance = |copy: &Kept| copy.at.0.abs_diff(named.at.0);
    let mut siblings = others.to_vec();
    siblings.retain(|copy| {
        (&copy.cause, &copy.arrival) == (&named.cause, &named.arrival)
            && distance(copy) <= SAME_EVENT_MS
    });
    siblings.sort_by_key(|copy| distance(copy));
    let mut transfers = Vec::<Transfer>::new();
    for copy in std::iter::once(named).chain(siblings) {
        let Ok((_, volume)) = copy.replaceable(state, units) else { continue };
        if transfers.iter().any(|transfer| transfer.has(&volume)) {
            continue;
        }
        let agent = view.cluster.agents.get(&copy.agent);
        if !agent.is_some_and(|agent| policy(agent).keeps_copies()) {
            return Err(format!(
                "the agent with the copy of {} cannot duplicate it; upgrade that agent",
                volume.describe()
            ));
        }
        transfers.push(Transfer {
            at: Time(0),
            source: Source::Kept { at: copy.at },
            volumes: vec![(volume, copy.id.clone())],
            phase: Phase::Copying(copy.agent),
        });
    }
    Ok(transfers)
}

/// Lists the agents on which a drill of a unit is tried in turn: one that could take over its services, and then its own.
pub fn drill_hosts(state: &State, view: View<'_>, unit: &Unit) -> Vec<AgentId> {
    let others = view.cluster.agents.values().filter(|agent| {
        agent.is_active()
            && agent.connection.is_connected()
            && Some(agent.id) != unit.agent()
            && agent.description.capabilities.has(CAPABILITY)
            && !state.faults.contains_key(&agent.id)
            // The constraints of a framework are unknown.
            && !unit.users.is_empty()
            && unit.users.values().all(|it| is_eligible(view, &it.needs.constraints, agent))
    });
    let other = others.max_by_key(|agent| regular_quantities(agent).get(&Name::Disk));
    let own = unit.agent().filter(|it| is_connected(view.cluster, *it));
    other.map(|agent| agent.id).into_iter().chain(own).collect()
}

/// Turns the restores of the group `from` into restores of the volumes with the same names in the group `to`. The second
/// result names the volumes that `to` lacks.
pub fn redirect(
    units: &[Unit],
    restores: &[Transfer],
    (from, to): (&str, &str),
) -> (Vec<Transfer>, Vec<String>) {
    // A host path may be the original's.
    let is_own = |part: &&Part| *part.owner == *to && part.purpose == Purpose::Data;
    let parts = || units.iter().flat_map(|unit| &unit.parts).filter(is_own);
    let (mut transfers, mut skipped) = (Vec::new(), Vec::new());
    for restore in restores {
        let mut by_agent = BTreeMap::<AgentId, Vec<_>>::new();
        for (original, saved) in &restore.volumes {
            let own = parts().filter(|_| *original.owner == *from).find_map(|part| {
                Some((part.agent?, part.volumes().find(|it| it.name == original.name)?))
            });
            match own {
                Some((agent, own)) => by_agent.entry(agent).or_default().push((own, saved.clone())),
                None => skipped.push(format!("{} has no counterpart in {to}", original.describe())),
            }
        }
        transfers.extend(by_agent.into_iter().map(|(agent, volumes)| Transfer {
            volumes,
            phase: Phase::Copying(agent),
            ..restore.clone()
        }));
    }
    (transfers, skipped)
}
