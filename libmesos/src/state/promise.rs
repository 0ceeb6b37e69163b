//! The pending result of a state operation, which Java threads wait for.

use std::sync::{Condvar, Mutex, PoisonError};
use std::time::Duration;

use super::Value;
use crate::runtime::lock;

#[derive(Clone)]
pub(crate) enum Outcome {
    Ready(Value),
    Failed(String),
    Cancelled,
}

#[derive(Default)]
pub(crate) struct Promise {
    outcome: Mutex<Option<Outcome>>,
    completed: Condvar,
}

impl Promise {
    /// Sets the outcome. Returns false if there already is one.
    pub(crate) fn complete(&self, outcome: Outcome) -> bool {
        let mut current = lock(&self.outcome);
        let is_first = current.is_none();
        current.get_or_insert(outcome);
        self.completed.notify_all();
        is_first
    }

    pub(crate) fn is_done(&self) -> bool {
        lock(&self.outcome).is_some()
    }

    pub(crate) fn is_cancelled(&self) -> bool {
        matches!(*lock(&self.outcome), Some(Outcome::Cancelled))
    }

    pub(crate) fn wait(&self, timeout: Duration) -> Option<Outcome> {
        let waited =
            self.completed.wait_timeout_while(lock(&self.outcome), timeout, |it| it.is_none());
        waited.unwrap_or_else(PoisonError::into_inner).0.clone()
    }
}
