//! Keeps the former copy of a destroyed volume from taking its place, however late its host returns.

use platform_state::backups::Phase;
use statemachine::agent::Agent;
use statemachine::cluster::FeatureLevel;

use super::holding::Holding;
use super::restore::lost_history_end;
use crate::event::Event;
use crate::model::{State, Tombstone};

/// Returns the tombstone that follows an event which gives up volumes, if another host may have a copy of them.
pub(crate) fn following(
    state: &State,
    cluster: &statemachine::State,
    event: &Event,
) -> Option<Event> {
    let place = match event {
        Event::InstanceRemoved { service, instance } => {
            state.services.get(service)?.instances.get(instance)?.place()
        }
        Event::VolumesRetained { retained } if retained.is_discarded => retained.place(),
        _ => return None,
    };
    let is_recorded = cluster.cluster.feature_level >= FeatureLevel::SAFE_DEFAULTS;
    let labels = place.labels.filter(|_| is_recorded)?;
    // Restored masters can find a second copy of a volume that has no home.
    let inferred = || {
        let host = &cluster.agents.get(&place.agent)?.description.hostname;
        let mut others = cluster.agents.values().filter(|it| it.description.hostname != *host);
        others.any(|it| it.adoption.is_some() && Holding::on(it, labels).is_some()).then_some(host)
    };
    let home = place.home.or_else(inferred)?.clone();
    Some(Event::TombstoneRecorded { instance: place.id, labels: labels.clone(), home })
}

/// Returns whether an agent's copy of destroyed volumes is a former one. A backup can also bring them back, even in a
/// history that a restore of the masters has lost.
pub(crate) fn is_former(
    state: &State,
    cluster: &statemachine::State,
    agent: &Agent,
    tombstone: &Tombstone,
) -> bool {
    let mut transfers = state.platform.backups.transfers.values();
    let has_arrived = |phase: &Phase, at| match *phase {
        Phase::Installing(target) => target == agent.id,
        Phase::Done(target) => target == agent.id && at >= tombstone.at,
        _ => false,
    };
    agent.description.hostname != tombstone.home
        && lost_history_end(cluster, agent).is_none_or(|end| end <= tombstone.at)
        && !transfers.any(|it| has_arrived(&it.phase, it.at) && it.includes(&tombstone.labels))
}

/// Returns whether volumes were destroyed while no host had a valid copy. Any former one may then have the latest writes.
pub(super) fn had_no_home(state: &State, labels: &[u8]) -> bool {
    state.tombstones.values().any(|it| it.home.is_empty() && it.labels == labels)
}
