//! Entries and snapshots in the released types.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use statemachine::{Batch, DecodeError, Principal, Time};

use super::event::{Event, apply};
use super::model::State;
use super::view;
use crate::stored;

/// One journal entry, with the events of both state machines.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Entry {
    pub cluster: Batch,
    pub scheduler: Vec<Record>,
}

/// The scheduler events of one request, or of one step of the scheduler itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// The name of the command.
    pub cause: Arc<str>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub principal: Option<Principal>,
    /// The address of the client.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<Arc<str>>,
    /// Stored as the values that follow the record.
    #[serde(skip)]
    pub events: Vec<Event>,
}

impl Entry {
    /// Decodes an entry. Fails on an event that this version does not know.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let entry = stored::entry(bytes)?;
        Ok(Self { scheduler: view::records(&entry.scheduler)?, cluster: entry.cluster })
    }

    /// Decodes only the scheduler's part of an entry.
    pub fn scheduler_records(bytes: &[u8]) -> Result<Vec<Record>, DecodeError> {
        view::records(&stored::records(bytes)?)
    }

    /// Applies the entry to both states.
    pub fn apply(&self, cluster: &mut statemachine::State, scheduler: &mut State) {
        self.cluster.apply(cluster);
        scheduler.apply_records(self.cluster.at, &self.scheduler);
    }
}

impl State {
    /// Applies the scheduler's part of an entry that was decided at `at`.
    pub fn apply_records(&mut self, at: Time, records: &[Record]) {
        for event in records.iter().flat_map(|record| &record.events) {
            apply(self, at, event);
        }
    }

    /// Returns the bytes that follow the cluster's frames in a snapshot of journal format 5.
    #[expect(clippy::missing_panics_doc, reason = "writing to memory cannot fail")]
    pub fn encode(&self) -> Vec<u8> {
        if self.is_unused() {
            return Vec::new();
        }
        rmp_serde::to_vec_named(self).expect("writing to memory cannot fail")
    }

    /// Decodes the output of [`Self::encode`].
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        view::state(&stored::state(bytes)?)
    }

    /// Decodes the scheduler's part of the bytes that [`statemachine::State::decode`] takes.
    pub fn of_snapshot(snapshot: &[u8]) -> Result<Self, DecodeError> {
        view::state(&stored::state_of_snapshot(snapshot)?)
    }
}
