//! Decides whether the masters must leave a copy of a volume alone: its generation is older, or they were restored.
//!
//! After the masters' backup, the volume may have been restored on a host that has not reconnected. A launch on the former
//! copy would reuse the id of the task there, and so end it. A backup of that copy would be the one that a restore selects.

use statemachine::AgentId;

use super::stateful::DataHold;
use crate::host::View;
use crate::model::{Instance, Service, State};
use crate::placement::Pinned;
use crate::volumes::failover::{is_requested, lacks_lease, protected};
use crate::volumes::restore::is_used_on;
use crate::volumes::transfers::has_backup;
use crate::volumes::units::{Part, Unit};
use crate::volumes::{absent, newest};

/// Returns why an instance must not start on its copy.
pub(super) fn launch_hold(
    state: &State,
    view: View<'_>,
    (service, instance): (&Service, &Instance),
    pinned: &Pinned,
) -> Option<DataHold> {
    if let Some(hold) = copy_hold(state, view, (service, instance)) {
        return Some(hold);
    }
    state.restored_at.filter(|at| instance.launched_at < *at)?;
    let lease = task_lease::name(service.id.as_str(), instance.index);
    let may_have_failed_over =
        is_requested(service) && lacks_lease(state, view, &lease, pinned.agent);
    hold(state, view, may_have_failed_over, || has_backup(state, &pinned.labels))
        .filter(|_| !crate::planted("OutdatedCopyStarted"))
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
    if let Some(hold) = records.find_map(|it| newest::hold(state, view, it.place())) {
        return Some(DataHold::Stale(hold));
    }
    state.restored_at.filter(|_| !crate::planted("OutdatedCopySaved"))?;
    let own = view.cluster.agents.get(&agent)?;
    // The backups of a framework's volume name its host, so those of two copies do not compete.
    let parts: Vec<&Part> =
        unit.parts.iter().filter(|it| it.agent == Some(agent) && !it.owner.is_empty()).collect();
    let is_idle = !parts.iter().any(|part| is_used_on(view, own, part));
    let mut connected = view.cluster.agents.values().filter(|it| it.connection.is_connected());
    if is_idle && connected.any(|other| parts.iter().any(|part| is_used_on(view, other, part))) {
        return Some(DataHold::Transfer);
    }
    let all = protected(state, std::slice::from_ref(unit));
    let mut writers = all.iter().flat_map(|it| &it.writers);
    let may_have_failed_over = writers
        .any(|(lease, service)| is_requested(service) && lacks_lease(state, view, lease, agent));
    hold(state, view, may_have_failed_over, || {
        is_idle && parts.iter().any(|part| has_backup(state, &part.labels))
    })
}

fn hold(
    state: &State,
    view: View<'_>,
    may_have_failed_over: bool,
    may_have_been_restored: impl Fn() -> bool,
) -> Option<DataHold> {
    match absent(view, state.restored_at?) {
        Some(agent) if may_have_failed_over || may_have_been_restored() => {
            Some(DataHold::Restore(Some(agent)))
        }
        _ => may_have_failed_over.then_some(DataHold::UnconfirmedLease),
    }
}
