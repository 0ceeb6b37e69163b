//! The rule that a task starts only on the newest known copy of a volume, whatever the volume belongs to.

use std::collections::BTreeMap;

use statemachine::AgentId;

use super::holding::locate_at;
use super::restore::unreported_copy;
use crate::host::View;
use crate::model::{Place, State, Uuid, VolumeRecord};

/// Why the copy on a volume's agent must not be mounted or backed up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyHold {
    /// It has an older generation than the masters have counted.
    Outdated { agent: AgentId, generation: u64, newest: u64 },
    /// This agent has another copy, and has not reported its generation.
    Unreported(AgentId),
}

impl CopyHold {
    /// Describes the hold and its remedy. `owner` is the service or group that the commands take.
    pub fn describe(self, view: View<'_>, owner: &str) -> String {
        let host = |id: AgentId| match view.cluster.agents.get(&id) {
            Some(agent) => agent.description.hostname.to_string(),
            None => view.cluster.agent_text(id),
        };
        match self {
            Self::Outdated { agent, generation, newest } => format!(
                "{} has an older copy of the volume (generation {generation} of {newest}), because its disk was \
                 reverted or another host has used the volume since; choose a newer copy from `mesolith backup copies`, \
                 run `mesolith service restore {owner}`, or continue with the older data after \
                 `mesolith service accept-volumes {owner}`",
                host(agent)
            ),
            Self::Unreported(agent) => {
                format!(
                    "waiting for {} to report whether its copy of the volume is newer",
                    host(agent)
                )
            }
        }
    }
}

/// Returns why the volumes of a reservation must not be used where they are.
pub(crate) fn hold(state: &State, view: View<'_>, place: Place<'_>) -> Option<CopyHold> {
    let volumes = state.generations.get(&place.id)?;
    let holding = locate_at(view.cluster, place)?;
    if state.platform.backups.holds(holding.labels) || crate::planted("OlderCopyStarted") {
        return None;
    }
    let agent = holding.agent.id;
    let outdated = volumes.values().find_map(|it| {
        Some(CopyHold::Outdated { agent, generation: it.outdated_on(agent)?, newest: it.newest })
    });
    outdated.or_else(|| unreported_copy(state, view, holding, volumes).map(CopyHold::Unreported))
}

/// Returns the generations that a launch requires of its volumes. Its agent may not have reported them since it started.
pub(crate) fn required<'a>(
    state: &State,
    places: impl Iterator<Item = Place<'a>>,
) -> BTreeMap<String, u64> {
    let known = places.filter_map(|it| state.generations.get(&it.id)).flatten();
    let required = known.map(|(id, it)| (id.to_string(), it.required()));
    required.filter(|(_, generation)| *generation > 0).collect()
}

/// Lists the reservations with an outdated volume.
pub fn outdated(state: &State, view: View<'_>) -> Vec<(VolumeRecord, CopyHold)> {
    let has_older = |id: &&Uuid| {
        state.generations[*id].values().any(|it| it.copies.values().any(|own| *own < it.required()))
    };
    let records = state.generations.keys().filter(has_older).filter_map(|id| state.volumes_of(*id));
    let held = records.filter(|it| !it.is_discarded).filter_map(|record| {
        let hold = hold(state, view, record.place())?;
        matches!(hold, CopyHold::Outdated { .. }).then_some((record, hold))
    });
    held.collect()
}
