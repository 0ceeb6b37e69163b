//! Stores the scheduler's events and state beside the cluster's. `docs/internals/journal-format.md` specifies the bytes.
//!
//! Both additions are invisible to the decoders of `statemachine`, so a program that reads only the cluster keeps
//! working. An entry without scheduler events, and the snapshot of an unused scheduler, are unchanged.

use std::sync::Arc;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use statemachine::{Batch, DecodeError, FRAMED_SNAPSHOT, Principal, Time};

use crate::event::{Event, apply};
use crate::model::State;

/// Starts an entry with scheduler events: a map of three keys, of which the first is `s` with a 32-bit binary value.
const EXTENDED: [u8; 4] = [0x83, 0xa1, b's', 0xc6];

/// One journal entry, with the events of both state machines.
#[derive(Clone, Debug, PartialEq, Eq)]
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

/// One value in an entry's `s` field.
#[derive(Serialize, Deserialize)]
enum Item<R, E> {
    #[serde(rename = "r")]
    Record(R),
    #[serde(rename = "e")]
    Event(E),
}

impl Entry {
    /// Decodes an entry. Fails on an event that this version does not know.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        Ok(Self { cluster: Batch::decode(bytes)?, scheduler: Self::scheduler_records(bytes)? })
    }

    /// Decodes only the scheduler's part of an entry.
    pub fn scheduler_records(bytes: &[u8]) -> Result<Vec<Record>, DecodeError> {
        let Some(rest) = bytes.strip_prefix(&EXTENDED) else { return Ok(Vec::new()) };
        let items = rest
            .split_first_chunk()
            .and_then(|(length, rest)| rest.get(..u32::from_be_bytes(*length) as usize));
        let mut items = items.ok_or_else(|| malformed("they are truncated"))?;
        let mut records: Vec<Record> = Vec::new();
        while !items.is_empty() {
            match read(&mut items)? {
                Item::<Record, Event>::Record(record) => records.push(record),
                Item::Event(event) => {
                    let record = records.last_mut();
                    record.ok_or_else(|| malformed("an event has no record"))?.events.push(event);
                }
            }
        }
        Ok(records)
    }

    /// Applies the entry to both states, as every replica does.
    pub fn apply(&self, cluster: &mut statemachine::State, scheduler: &mut State) {
        self.cluster.apply(cluster);
        scheduler.apply_records(self.cluster.at, &self.scheduler);
    }
}

/// Collects the scheduler events of one entry.
#[derive(Debug, Default)]
pub struct EntryWriter {
    items: Vec<u8>,
    /// The record that the next event starts.
    next: Option<Record>,
}

impl EntryWriter {
    /// Attributes the following events to `record`. A record without events is not stored.
    pub fn begin(&mut self, record: Record) {
        self.next = Some(record);
    }

    /// Appends an event to the record that was begun last.
    pub fn push(&mut self, event: &Event) {
        if let Some(record) = self.next.take() {
            write(&mut self.items, &Item::<_, ()>::Record(record));
        }
        write(&mut self.items, &Item::<(), _>::Event(event));
    }

    /// Returns the encoded size so far.
    pub fn bytes(&self) -> usize {
        self.items.len()
    }

    /// Adds the events to the output of [`Batch::join`].
    pub fn finish(self, batch: Vec<u8>) -> Vec<u8> {
        match batch.split_first() {
            Some((_, fields)) if !self.items.is_empty() => {
                let length = (self.items.len() as u32).to_be_bytes();
                [&EXTENDED[..], &length, &self.items, fields].concat()
            }
            _ => batch,
        }
    }
}

impl State {
    /// Applies the scheduler's part of an entry that was decided at `at`.
    pub fn apply_records(&mut self, at: Time, records: &[Record]) {
        for event in records.iter().flat_map(|record| &record.events) {
            apply(self, at, event);
        }
    }

    /// Returns the bytes that follow the cluster's frames in a snapshot.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        let has_records = !self.faults.is_empty()
            || !self.platform.is_empty()
            || !self.operations.is_empty()
            || !self.inventories.is_empty();
        if !self.is_unused() || has_records {
            write(&mut bytes, self);
        }
        bytes
    }

    /// Decodes the output of [`Self::encode`].
    pub fn decode(mut bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut state: Self = if bytes.is_empty() { Self::default() } else { read(&mut bytes)? };
        state.reindex();
        Ok(state)
    }

    /// Decodes the scheduler's part of the bytes that [`statemachine::State::decode`] takes.
    pub fn of_snapshot(snapshot: &[u8]) -> Result<Self, DecodeError> {
        let Some(mut rest) = snapshot.strip_prefix(&FRAMED_SNAPSHOT) else {
            return Ok(Self::default());
        };
        loop {
            let frame = rest.split_first_chunk().and_then(|(length, rest)| {
                rest.split_at_checked(u64::from_le_bytes(*length).try_into().ok()?)
            });
            match frame.ok_or_else(|| malformed("the snapshot is truncated"))? {
                ([], trailer) => return Self::decode(trailer),
                (_, next) => rest = next,
            }
        }
    }
}

fn write(bytes: &mut Vec<u8>, value: &impl Serialize) {
    rmp_serde::encode::write_named(bytes, value).expect("writing to memory cannot fail");
}

fn read<T: DeserializeOwned>(bytes: &mut &[u8]) -> Result<T, DecodeError> {
    statemachine::decode_value(bytes).map_err(malformed)
}

fn malformed(cause: impl std::fmt::Display) -> DecodeError {
    DecodeError::Malformed(format!("cannot decode the scheduler's data: {cause}"))
}
