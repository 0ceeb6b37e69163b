//! Decides whether the masters must leave a copy of a volume alone: its generation is older, or they were restored.

use statemachine::AgentId;

use super::stateful::DataHold;
use crate::host::View;
use crate::model::{Instance, Service, State};
use crate::placement::Pinned;
use crate::volumes::newest;
use crate::volumes::restore::{Doubt, backup_doubt, start_doubt};
use crate::volumes::units::Unit;

impl From<Doubt> for DataHold {
    fn from(doubt: Doubt) -> Self {
        match doubt {
            Doubt::Absent(agent) => Self::Restore(Some(agent)),
            Doubt::Lease => Self::UnconfirmedLease,
            Doubt::UsedElsewhere => Self::Transfer,
        }
    }
}

/// Returns why an instance must not start on its copy.
pub(super) fn launch_hold(
    state: &State,
    view: View<'_>,
    (service, instance): (&Service, &Instance),
    pinned: &Pinned,
) -> Option<DataHold> {
    copy_hold(state, view, (service, instance))
        .or_else(|| start_doubt(state, view, (service, instance), pinned).map(DataHold::from))
}

/// Returns why the generations of its own or its anonymous volumes keep the successor of an instance from starting.
pub(super) fn copy_hold(
    state: &State,
    view: View<'_>,
    (service, instance): (&Service, &Instance),
) -> Option<DataHold> {
    let own = instance.reservation.as_ref().map(|_| instance.place());
    let replica = instance.replica.filter(|_| instance.passes_data_to(&service.current));
    let anonymous = replica.and_then(|it| state.retained.get(&it.id)).map(|it| it.place());
    own.into_iter()
        .chain(anonymous)
        .find_map(|it| newest::hold(state, view, it))
        .map(DataHold::Stale)
}

/// Returns why an agent must not back up its volumes of a unit.
pub fn backup_hold(state: &State, view: View<'_>, unit: &Unit, agent: AgentId) -> Option<DataHold> {
    let places = unit.parts.iter().filter(|it| it.agent == Some(agent)).filter_map(|it| it.id);
    let mut records = places.filter_map(|id| state.volumes_of(id));
    let older = records.find_map(|it| newest::hold(state, view, it.place())).map(DataHold::Stale);
    older.or_else(|| backup_doubt(state, view, unit, agent).map(DataHold::from))
}
