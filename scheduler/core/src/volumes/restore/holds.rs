//! Decides whether an agent may still report volumes that a restored backup lacks.

use std::collections::BTreeMap;
use std::sync::Arc;

use statemachine::AgentId;

use super::history::{is_absent, lost_history_end};
use super::reconciliation::RESTORE_GRACE_MS;
use crate::host::View;
use crate::model::{Generations, State};
use crate::volumes::holding::Holding;

/// Why no empty volume is created after a restore, with the remedy.
pub(crate) const UNCONFIRMED: &str = "the masters were restored, and a host that joined after their backup may have its data; \
    start all hosts, then run `mesolith backup confirm-restore` as an administrator";

/// Why an empty volume could take the place of one that an agent has yet to bring.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CreationHold {
    /// This agent, or with `None` one that the backup lacks, has not reported its volumes.
    Unreported(Option<AgentId>),
    /// No operator has confirmed that all hosts are back.
    Unconfirmed,
}

/// Returns why no volume may be created yet.
pub(crate) fn creation_hold(state: &State, view: View<'_>) -> Option<CreationHold> {
    let unreported = state.restored_at.and_then(|at| {
        let is_recent = (at..at.after_ms(RESTORE_GRACE_MS)).contains(&view.now);
        if is_recent { Some(None) } else { absent(state, view).map(Some) }
    });
    let unconfirmed = state.is_restore_unconfirmed.then_some(CreationHold::Unconfirmed);
    unreported.map(CreationHold::Unreported).or(unconfirmed)
}

/// Returns an agent that the backup has, and that has not reconnected.
pub(super) fn absent(state: &State, view: View<'_>) -> Option<AgentId> {
    view.cluster.agents.values().find(|it| is_absent(state, it)).map(|it| it.id)
}

/// Returns an agent that has brought another copy of a reservation to restored masters, and has not reported its generations.
pub(crate) fn unreported_copy(
    state: &State,
    view: View<'_>,
    own: Holding<'_>,
    volumes: &BTreeMap<Arc<str>, Generations>,
) -> Option<AgentId> {
    state.restored_at?;
    let others = view.cluster.agents.values().filter(|agent| {
        agent.id != own.agent.id
            && lost_history_end(view.cluster, agent).is_some()
            && agent.connection.is_connected()
    });
    let mut copies = others.filter(|agent| Holding::on(agent, own.labels).is_some());
    let unreported =
        copies.find(|agent| volumes.values().all(|it| !it.copies.contains_key(&agent.id)));
    unreported.map(|agent| agent.id)
}
