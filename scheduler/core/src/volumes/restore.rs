//! Decides whether an agent may still report volumes that a restored backup lacks.

use statemachine::{AgentId, Time};

use crate::host::View;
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
