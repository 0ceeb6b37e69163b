//! Decides whether a connecting agent is registered as usual or must be adopted.

use std::sync::Arc;

use super::reconcile::{Fork, Reconciler};
use crate::commands::agent::register::Register;
use crate::commands::cluster::epoch::start_epoch;
use crate::commands::draft::{Decide, Draft, Reply};
use crate::model::agent::Agent;
use crate::model::inventory::Inventory;
use crate::model::state::State;
use crate::types::id::EventNumber;
use crate::types::rejection::Rejection;

/// No master issues a higher directive number or fencing token. The bound keeps the counters from overflowing.
const NUMBER_MAX: u64 = 1 << 62;

/// Registers an agent that already has an id, and adopts it if it is ahead of the journal.
#[derive(Clone, Debug, PartialEq)]
pub struct AdmitAgent {
    /// The registration. Its `agent` is ignored in favor of `wire_id`.
    pub register: Box<Register>,
    /// The agent's id, which another cluster manager may have assigned.
    pub wire_id: Arc<str>,
    /// The highest directive number that the agent has checkpointed.
    pub position: EventNumber,
    /// The highest fencing token that the agent has accepted; 0 if it does not report one.
    pub fencing_token: u64,
    /// The agent's state, sent after [`Rejection::InventoryRequired`] until the agent is registered.
    pub inventory: Option<Inventory>,
    /// The last event before this leader's election; 0 for the cluster's first leader.
    pub term_start: EventNumber,
}

impl Decide for AdmitAgent {
    fn decide(&self, draft: &mut Draft<'_>) -> Result<Reply, Rejection> {
        let highest = self.position.0.max(self.fencing_token);
        if highest > NUMBER_MAX {
            let reason = format!("directive number or term {highest} is out of range");
            return Err(Rejection::Invalid(reason.into()));
        }
        let state = draft.state();
        let id = state.parse_agent(&self.wire_id).filter(|id| id.0 < state.cluster.agents);
        if id.is_some_and(|id| state.gone_agents.contains_key(&id)) {
            return Err(Rejection::AgentGone(self.wire_id.clone()));
        }
        let may_be_restored = self.term_start.0 > 0;
        if id.is_none() && !may_be_restored && self.inventory.is_none() {
            return Err(Rejection::AgentUnknown(self.wire_id.clone()));
        }
        let known = id.and_then(|id| state.agents.get(&id)).map(AsRef::as_ref);
        let must_adopt = id.is_none() || (may_be_restored && self.is_ahead(state, known));
        let needs_epoch = self.fencing_token > state.cluster.fencing_token()
            || (must_adopt && self.position > state.cluster.events);
        let register = Register { agent: id, ..Register::clone(&self.register) };
        if !must_adopt && !needs_epoch {
            return register.decide(draft);
        }
        let inventory = must_adopt.then(|| self.inventory()).transpose()?;
        let fork = self.fork(state);
        draft.atomically(|draft| {
            if needs_epoch {
                let after = draft.state().cluster.events;
                start_epoch(draft, after, highest);
            }
            match &inventory {
                Some(inventory) => {
                    Reconciler { admit: self, inventory, fork }.run(draft, &register)
                }
                None => register.decide(draft),
            }
        })
    }
}

impl AdmitAgent {
    /// Returns whether the agent has received a directive that this journal does not contain.
    fn is_ahead(&self, state: &State, known: Option<&Agent>) -> bool {
        // The position stays the same until the agent receives its first directive after the adoption.
        if known.and_then(|agent| agent.adoption).is_some_and(|it| it.position == self.position) {
            return false;
        }
        let cluster = &state.cluster;
        let is_new_to_leader = known
            .is_some_and(|it| it.reregistered_at.unwrap_or(it.registered_at) < cluster.elected_at);
        let issued = if is_new_to_leader { self.term_start } else { cluster.events };
        // A journal that was restored before it had epochs has reused numbers, and needs the other two signs.
        self.position > issued
            || cluster.epoch_that_skipped(self.position).is_some()
            || self.inventory.is_some()
            || self.runs_unknown_framework(state)
    }

    /// Returns whether a task belongs to a framework that never subscribed. Removed frameworks keep their ids.
    fn runs_unknown_framework(&self, state: &State) -> bool {
        let mut running = self.register.tasks.iter().filter(|task| !task.state.is_terminal());
        running.any(|task| !state.framework_ids.contains_key(&task.framework))
    }

    fn fork(&self, state: &State) -> Fork {
        match state.cluster.epoch_that_skipped(self.position) {
            Some((restored_at, epoch)) => Fork { event: epoch.after, restored_at },
            None => Fork {
                event: self.term_start.min(self.position),
                restored_at: state.cluster.elected_at,
            },
        }
    }

    fn inventory(&self) -> Result<Inventory, Rejection> {
        // An agent that never received a directive has nothing to report.
        let is_empty = self.position.0 == 0 && self.register.tasks.is_empty();
        let inventory = self.inventory.clone().or_else(|| is_empty.then(Inventory::default));
        inventory.ok_or_else(|| Rejection::InventoryRequired(self.wire_id.clone()))
    }
}
