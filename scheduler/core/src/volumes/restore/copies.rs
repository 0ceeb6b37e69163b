//! Decides whether restored masters may start a task on a copy of a volume, or back it up.
//!
//! After the masters' backup, the volume may have been restored on a host that has not reconnected. A launch on the former
//! copy would reuse the id of the task there, and so end it. A backup of that copy would be the one that a restore selects.

use statemachine::AgentId;

use super::history::{may_have_changed, may_lack_events};
use super::holds::{absent, creation_hold};
use super::lost_transfers::is_used_on;
use crate::host::View;
use crate::model::{Instance, Service, State};
use crate::placement::Pinned;
use crate::volumes::failover::{is_requested, protected};
use crate::volumes::transfers::has_backup;
use crate::volumes::units::{Part, Unit};

/// Why another host may have a newer copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Doubt {
    /// This agent has not reconnected.
    Absent(AgentId),
    /// A host that the journal lacks may have taken the lease.
    Lease,
    /// A task runs on another copy.
    UsedElsewhere,
}

/// Returns why an instance must not start on its copy.
pub(crate) fn start_doubt(
    state: &State,
    view: View<'_>,
    (service, instance): (&Service, &Instance),
    pinned: &Pinned,
) -> Option<Doubt> {
    if !may_have_changed(state, instance.launched_at) || crate::planted("OutdatedCopyStarted") {
        return None;
    }
    let lease = task_lease::name(service.id.as_str(), instance.index);
    let may_have_failed_over =
        is_requested(service) && lacks_lease(state, view, &lease, pinned.agent);
    doubt(state, view, may_have_failed_over, || has_backup(state, &pinned.labels))
}

/// Returns why an agent must not back up its volumes of a unit.
pub(crate) fn backup_doubt(
    state: &State,
    view: View<'_>,
    unit: &Unit,
    agent: AgentId,
) -> Option<Doubt> {
    if !may_lack_events(state) || crate::planted("OutdatedCopySaved") {
        return None;
    }
    let own = view.cluster.agents.get(&agent)?;
    // The backups of a framework's volume name its host, so those of two copies do not compete.
    let parts: Vec<&Part> =
        unit.parts.iter().filter(|it| it.agent == Some(agent) && !it.owner.is_empty()).collect();
    let is_idle = !parts.iter().any(|part| is_used_on(view, own, part));
    let mut connected = view.cluster.agents.values().filter(|it| it.connection.is_connected());
    if is_idle && connected.any(|other| parts.iter().any(|part| is_used_on(view, other, part))) {
        return Some(Doubt::UsedElsewhere);
    }
    let all = protected(state, std::slice::from_ref(unit));
    let mut writers = all.iter().flat_map(|it| &it.writers);
    let may_have_failed_over = writers
        .any(|(lease, service)| is_requested(service) && lacks_lease(state, view, lease, agent));
    doubt(state, view, may_have_failed_over, || {
        is_idle && parts.iter().any(|part| has_backup(state, &part.labels))
    })
}

fn doubt(
    state: &State,
    view: View<'_>,
    may_have_failed_over: bool,
    may_have_been_restored: impl Fn() -> bool,
) -> Option<Doubt> {
    match absent(state, view) {
        Some(agent) if may_have_failed_over || may_have_been_restored() => {
            Some(Doubt::Absent(agent))
        }
        _ => may_have_failed_over.then_some(Doubt::Lease),
    }
}

/// Returns whether the masters cannot tell yet that an agent still holds a lease.
fn lacks_lease(state: &State, view: View<'_>, name: &str, agent: AgentId) -> bool {
    let lease = state.platform.failover.leases.get(name);
    creation_hold(state, view).is_some()
        && !lease.is_some_and(|it| it.holder == agent && !may_have_changed(state, it.at))
}
