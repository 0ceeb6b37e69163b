//! The periods after a reconnection or a restore in which the state may lack what the agents know.

use statemachine::Time;

use crate::host::View;
use crate::model::{Service, State};

/// The time after its reconnection in which an agent reports the tasks that have ended meanwhile.
const RECONCILIATION_MS: u64 = 2_000;
/// The time after a restore in which agents that the backup lacks can register.
pub(super) const RESTORE_GRACE_MS: u64 = 10_000;

/// Returns until when a service may count instances as serving that have ended out of contact, or since a restored backup.
pub(crate) fn doubtful_until(state: &State, view: View<'_>, service: &Service) -> Option<Time> {
    let reconnections = service.instances.values().filter_map(|instance| {
        view.cluster
            .agents
            .get(&instance.agent)?
            .reregistered_at
            .filter(|it| instance.launched_at < *it)
    });
    let reconciled = reconnections.map(|it| it.after_ms(RECONCILIATION_MS));
    // A later time was recorded before the clock was set back.
    let latest = view.now.after_ms(RESTORE_GRACE_MS);
    let ends = reconciled.chain(state.restored_at.map(|it| it.after_ms(RESTORE_GRACE_MS)));
    ends.filter(|it| view.now < *it && *it <= latest).max()
}
