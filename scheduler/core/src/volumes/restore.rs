//! Decides whether an agent may still report volumes that a restored backup lacks.

use std::collections::BTreeMap;
use std::sync::Arc;

use statemachine::{AgentId, Time};

use super::holding::Holding;
use crate::host::View;
use crate::model::{Generations, State};
use crate::reconciliation::RESTORE_GRACE_MS;

/// Why no empty volume is created after a restore, with the remedy.
pub(crate) const UNCONFIRMED: &str = "the masters were restored, and a host that joined after their backup may have its data; \
    start all hosts, then run `mesolith backup confirm-restore` as an administrator";

/// An agent that has not reported its volumes since a restore. `None` is one that the backup lacks.
pub(crate) struct Unreported(pub(crate) Option<AgentId>);

/// Returns the agent for which the creation of volumes waits.
pub(crate) fn unreported(view: View<'_>, restored_at: Time) -> Option<Unreported> {
    if (restored_at..restored_at.after_ms(RESTORE_GRACE_MS)).contains(&view.now) {
        return Some(Unreported(None));
    }
    absent(view, restored_at).map(|it| Unreported(Some(it)))
}

/// Returns an agent that the backup has, and that has not reconnected.
pub(crate) fn absent(view: View<'_>, restored_at: Time) -> Option<AgentId> {
    view.cluster.agents.values().find(|it| it.is_absent_since(restored_at)).map(|it| it.id)
}

/// Returns an agent that has brought another copy of a reservation to restored masters, and has not reported its generations.
pub(super) fn unreported_copy(
    state: &State,
    view: View<'_>,
    own: Holding<'_>,
    volumes: &BTreeMap<Arc<str>, Generations>,
) -> Option<AgentId> {
    state.restored_at?;
    let others = view.cluster.agents.values().filter(|agent| {
        agent.id != own.agent.id && agent.adoption.is_some() && agent.connection.is_connected()
    });
    let mut copies = others.filter(|agent| Holding::on(agent, own.labels).is_some());
    let unreported =
        copies.find(|agent| volumes.values().all(|it| !it.copies.contains_key(&agent.id)));
    unreported.map(|agent| agent.id)
}
