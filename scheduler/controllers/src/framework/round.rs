//! What a controller reads and requests in one round.

use std::collections::BTreeMap;

use scheduler_core::services::Command;
use scheduler_core::{State, View};
use statemachine::Time;

/// The maximum wait for a date, because clocks can step meanwhile.
const DATE_WAIT_MAX_MS: u64 = 60_000;

/// The committed states and the clocks at the start of a round.
#[derive(Clone, Copy, Debug)]
pub struct Input<'a> {
    pub state: &'a State,
    pub view: View<'a>,
    pub calendar: Time,
    pub uptime_ms: u64,
}

/// Identifies one execution of an order within a leadership.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct OrderId(u64);

/// The progress of an order.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub enum Status<Outcome> {
    Running,
    Done(Outcome),
    /// It was cancelled at its deadline, and may have taken effect.
    TimedOut,
}

#[derive(Debug)]
pub(super) struct Execution<Outcome> {
    pub(super) id: OrderId,
    deadline_ms: u64,
    pub(super) outcome: Option<Outcome>,
}

/// The orders and timers that a round has named, by their keys.
#[derive(Debug)]
pub(super) struct Ledger<Outcome> {
    pub(super) orders: BTreeMap<String, Execution<Outcome>>,
    timers: BTreeMap<String, u64>,
    latest: OrderId,
}

impl<Outcome> Default for Ledger<Outcome> {
    fn default() -> Self {
        Self { orders: BTreeMap::new(), timers: BTreeMap::new(), latest: OrderId::default() }
    }
}

/// One evaluation of the committed state.
#[derive(Debug)]
pub struct Round<'a, Order, Outcome> {
    pub state: &'a State,
    /// Its `now` is comparable with the times of events.
    pub view: View<'a>,
    /// The time for dates that others check, as in certificates. It goes back when the clocks are corrected.
    pub calendar: Time,
    /// The monotonic time since this controller started.
    pub uptime_ms: u64,
    previous: Ledger<Outcome>,
    pub(super) ledger: Ledger<Outcome>,
    pub(super) commands: Vec<Vec<Command>>,
    pub(super) started: Vec<(OrderId, Order)>,
    pub(super) wake_in_ms: Option<u64>,
}

impl<'a, Order, Outcome> Round<'a, Order, Outcome> {
    pub(super) fn new(input: Input<'a>, previous: Ledger<Outcome>) -> Self {
        let Input { state, view, calendar, uptime_ms } = input;
        let ledger = Ledger { latest: previous.latest, ..Ledger::default() };
        let (commands, started, wake_in_ms) = (Vec::new(), Vec::new(), None);
        Self { state, view, calendar, uptime_ms, previous, ledger, commands, started, wake_in_ms }
    }

    /// Commits a command. It can be rejected, so an order that depends on it must wait until the state shows its result.
    pub fn commit(&mut self, command: impl Into<platform_state::Command>) {
        self.commit_together([Command::Platform(command.into())]);
    }

    /// Commits commands in one journal entry, up to the first that is rejected.
    pub fn commit_together(&mut self, commands: impl IntoIterator<Item = Command>) {
        let commands: Vec<Command> = commands.into_iter().collect();
        self.commands.extend((!commands.is_empty()).then_some(commands));
    }

    /// Starts the order with this key, or returns its progress. An order that a round does not repeat is cancelled.
    ///
    /// The end of an order is returned once, and another round follows. Naming the key after that starts a new order.
    pub fn order(
        &mut self,
        key: impl Into<String>,
        timeout_ms: u64,
        order: impl FnOnce() -> Order,
    ) -> Status<Outcome> {
        let key = key.into();
        if self.ledger.orders.contains_key(&key) {
            return Status::Running;
        }
        let execution = match self.previous.orders.remove(&key) {
            Some(ended) if ended.outcome.is_some() || ended.deadline_ms <= self.uptime_ms => {
                self.wake_in(0);
                return ended.outcome.map_or(Status::TimedOut, Status::Done);
            }
            Some(running) => running,
            None => {
                self.ledger.latest.0 += 1;
                self.started.push((self.ledger.latest, order()));
                let deadline_ms = self.uptime_ms.saturating_add(timeout_ms);
                Execution { id: self.ledger.latest, deadline_ms, outcome: None }
            }
        };
        self.wake_in(execution.deadline_ms - self.uptime_ms);
        self.ledger.orders.insert(key, execution);
        Status::Running
    }

    /// Returns whether an order has started, and its end has not been returned yet.
    pub fn is_ordered(&self, key: &str) -> bool {
        self.previous.orders.contains_key(key) || self.ledger.orders.contains_key(key)
    }

    /// Returns whether every round has named this key for a duration. If not, a round follows when the duration ends.
    pub fn has_lasted(&mut self, key: impl Into<String>, duration_ms: u64) -> bool {
        let key = key.into();
        let since = self.previous.timers.get(&key).copied().unwrap_or(self.uptime_ms);
        self.ledger.timers.insert(key, since);
        self.has_uptime(since.saturating_add(duration_ms))
    }

    /// Returns whether [`Self::uptime_ms`] has reached a value. If not, a round follows then.
    pub fn has_uptime(&mut self, uptime_ms: u64) -> bool {
        self.wait(uptime_ms.saturating_sub(self.uptime_ms))
    }

    /// Returns whether the journal's time has reached `at`. If not, a round follows by then.
    pub fn is_due(&mut self, at: Time) -> bool {
        self.wait(at.0.saturating_sub(self.view.now.0).min(DATE_WAIT_MAX_MS))
    }

    /// Like [`Self::is_due`], for [`Self::calendar`].
    pub fn is_date_due(&mut self, at: Time) -> bool {
        self.wait(at.0.saturating_sub(self.calendar.0).min(DATE_WAIT_MAX_MS))
    }

    /// Requests another round after at most this delay.
    pub fn wake_in(&mut self, delay_ms: u64) {
        self.wake_in_ms = Some(self.wake_in_ms.map_or(delay_ms, |other| other.min(delay_ms)));
    }

    fn wait(&mut self, remaining_ms: u64) -> bool {
        if remaining_ms > 0 {
            self.wake_in(remaining_ms);
        }
        remaining_ms == 0
    }
}
