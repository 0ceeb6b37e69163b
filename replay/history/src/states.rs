//! Reconstructs the states of both state machines at one moment.

use scheduler_core::Record;
use statemachine::{Batch, State, Time};

use crate::journal::{Journal, JournalError};
use crate::moment::Moment;
use crate::past::{Past, PastError};

/// The cluster and the built-in scheduler after one entry.
#[derive(Clone, Debug, Default)]
pub struct States {
    /// The last applied entry.
    pub index: u64,
    /// The time of the last batch, as far as it is known. The cluster's own time advances only with its own events.
    pub time: Time,
    pub cluster: State,
    pub scheduler: scheduler_core::State,
}

impl States {
    /// Pairs two states whose entry is not at hand, so its time is estimated from them.
    pub fn new(index: u64, cluster: State, scheduler: scheduler_core::State) -> Self {
        Self { index, time: cluster.cluster.now, cluster, scheduler }
    }

    /// Reconstructs the states at a moment, in one pass over the entries.
    ///
    /// # Errors
    /// As [`Journal::past`].
    pub fn at(journal: &Journal, moment: Moment) -> Result<Self, PastError> {
        let mut scheduler = scheduler_core::State::default();
        let Past { index, state } = journal.replay(moment, Some(&mut scheduler))?;
        Ok(Self::new(index, state, scheduler).dated(journal)?)
    }

    /// Adds the scheduler's state to the cluster's.
    ///
    /// # Errors
    /// Fails if the journal cannot be read.
    pub fn of(journal: &Journal, Past { index, state }: Past) -> Result<Self, JournalError> {
        Self::new(index, state, journal.scheduler_state(index)?).dated(journal)
    }

    /// Applies the next entry.
    pub fn apply(&mut self, index: u64, batch: &Batch, records: &[Record]) {
        batch.apply(&mut self.cluster);
        self.scheduler.apply_records(batch.at, records);
        (self.index, self.time) = (index, self.time.max(batch.at));
    }

    fn dated(self, journal: &Journal) -> Result<Self, JournalError> {
        Ok(Self { time: time_of(journal, self.index)?.max(self.time), ..self })
    }
}

/// Returns the time of the last retained batch up to an entry, or zero if it is in a gap.
///
/// # Errors
/// Fails if the journal cannot be read.
pub fn time_of(journal: &Journal, index: u64) -> Result<Time, JournalError> {
    match journal.time_at(index) {
        Err(error) if error.is_gap() => Ok(Time(0)),
        time => time,
    }
}
