//! Applies the events of operations.

use std::sync::Arc;

use statemachine::{AgentId, Time};

use crate::model::State;
use crate::model::operations::{
    ENDED_OPERATIONS_MAX, Inventory, Operation, Operations, Verdict, Work,
};

impl State {
    pub(super) fn set_inventory(&mut self, agent: AgentId, inventory: &Arc<Inventory>) {
        if **inventory == Inventory::default() {
            self.inventories.remove(&agent);
        } else {
            self.inventories.insert(agent, inventory.clone());
        }
    }
}

impl Operations {
    pub(super) fn start(&mut self, operation: &Arc<Operation>) {
        self.latest = operation.number;
        self.running.insert(operation.number, operation.clone());
    }

    pub(super) fn advance(&mut self, number: u64, at: Time, work: &Work) -> Option<()> {
        let operation = Arc::make_mut(self.running.get_mut(&number)?);
        (operation.work, operation.since) = (work.clone(), at);
        Some(())
    }

    pub(super) fn end(&mut self, number: u64, at: Time, verdict: &Verdict) -> Option<()> {
        let mut operation = Arc::unwrap_or_clone(self.running.remove(&number)?);
        (operation.verdict, operation.since) = (Some(verdict.clone()), at);
        self.ended.push_back(Arc::new(operation));
        if self.ended.len() > ENDED_OPERATIONS_MAX {
            self.ended.pop_front();
        }
        Some(())
    }
}
