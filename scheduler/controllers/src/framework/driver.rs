//! The runner's bookkeeping: runs rounds, and tracks their orders.

use std::collections::BTreeSet;

use scheduler_core::services::Command;

use super::Controller;
use super::round::{Input, Ledger, OrderId, Round};

/// A controller during one leadership.
#[derive(Debug)]
pub struct Driver<C: Controller> {
    pub controller: C,
    ledger: Ledger<C::Outcome>,
}

/// What the runner does after a round, in the order of the fields.
#[derive(Debug)]
pub struct Plan<C: Controller> {
    /// The orders that are still wanted. All others are cancelled.
    pub wanted: BTreeSet<OrderId>,
    /// Each group goes into one journal entry.
    pub commands: Vec<Vec<Command>>,
    pub output: C::Output,
    pub started: Vec<(OrderId, C::Order)>,
    /// The time from the start of this round to the next, unless something changes earlier.
    pub wake_in_ms: Option<u64>,
}

impl<C: Controller> Default for Driver<C> {
    fn default() -> Self {
        Self { controller: C::default(), ledger: Ledger::default() }
    }
}

impl<C: Controller> Driver<C> {
    /// Runs one round.
    pub fn step(&mut self, input: Input<'_>, reports: &C::Reports) -> Plan<C> {
        let mut round = Round::new(input, std::mem::take(&mut self.ledger));
        let output = self.controller.step(&mut round, reports);
        let Round { ledger, commands, started, wake_in_ms, .. } = round;
        self.ledger = ledger;
        let wanted = self.ledger.orders.values().map(|order| order.id).collect();
        Plan { wanted, commands, output, started, wake_in_ms }
    }

    /// Keeps an order's outcome for the next round, unless the order was cancelled.
    pub fn complete(&mut self, id: OrderId, outcome: C::Outcome) {
        if let Some(order) = self.ledger.orders.values_mut().find(|order| order.id == id) {
            order.outcome = Some(outcome);
        }
    }
}
