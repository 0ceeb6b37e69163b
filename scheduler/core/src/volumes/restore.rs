//! Decides whether an agent may still report volumes that a restored backup lacks, or that its instances have ended.

use statemachine::{AgentId, Time};

use crate::host::View;
use crate::model::{Service, State};

/// The time after a restore in which agents that the backup lacks can register.
pub(super) const RESTORE_GRACE_MS: u64 = 10_000;
/// The time after its reconnection in which an agent reports the tasks that it no longer has.
const RECONCILIATION_MS: u64 = 2_000;

/// An agent that has not reported its volumes since a restore. `None` is one that the backup lacks.
pub(crate) struct Unreported(pub(crate) Option<AgentId>);

/// Returns the agent for which the creation of volumes waits.
pub(crate) fn unreported(view: View<'_>, restored_at: Time) -> Option<Unreported> {
    if (restored_at..restored_at.after_ms(RESTORE_GRACE_MS)).contains(&view.now) {
        return Some(Unreported(None));
    }
    let silent = view.cluster.agents.values().find(|it| it.is_absent_since(restored_at));
    silent.map(|it| Unreported(Some(it.id)))
}

/// Returns until when a service may count instances as serving that have ended since the backup.
pub(crate) fn doubtful_until(state: &State, view: View<'_>, service: &Service) -> Option<Time> {
    let restored_at = state.restored_at?;
    let earlier = service.instances.values().filter(|it| it.launched_at < restored_at);
    let reconnections =
        earlier.filter_map(|it| view.cluster.agents.get(&it.agent)?.reregistered_at);
    let reconciled = reconnections.map(|it| it.after_ms(RECONCILIATION_MS));
    // A later time was recorded before the clock was set back.
    let latest = view.now.after_ms(RESTORE_GRACE_MS);
    let ends = reconciled.chain([restored_at.after_ms(RESTORE_GRACE_MS)]);
    ends.filter(|it| view.now < *it && *it <= latest).max()
}
