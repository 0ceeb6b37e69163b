//! Reads a batch for an index. Most events concern one task, and an index needs only its id.

use serde::Deserialize;
use serde_bytes::Bytes;

use super::{Batch, DecodeError, FromBytes, from_bytes};
use crate::events::Event;

/// The kinds of `TaskLaunched`, `TaskUpdated` and `TaskAcknowledged`.
const TASK_KINDS: [u16; 3] = [40, 42, 43];

#[derive(Deserialize)]
struct RawBatch<'a> {
    #[serde(rename = "r", borrow)]
    records: Vec<RawRecord<'a>>,
}

#[derive(Deserialize)]
struct RawRecord<'a> {
    #[serde(rename = "e", borrow)]
    events: Vec<(u16, &'a Bytes)>,
}

#[derive(Deserialize)]
struct TaskEvent<'a> {
    #[serde(rename = "k", borrow)]
    key: Key<'a>,
}

#[derive(Deserialize)]
struct Key<'a> {
    #[serde(rename = "t")]
    task: &'a str,
}

impl Batch {
    /// Returns the task ids of a journal entry's `TaskLaunched`, `TaskUpdated` and `TaskAcknowledged` events, and its
    /// other events. This is several times faster than [`Self::decode`].
    ///
    /// # Errors
    /// As [`Self::decode`], except that the skipped fields are not validated.
    pub fn skim(bytes: &[u8]) -> Result<(Vec<&str>, Vec<Event>), DecodeError> {
        let (mut tasks, mut others) = (Vec::new(), Vec::new());
        let batch: RawBatch<'_> = from_bytes(bytes)?;
        for (kind, content) in batch.records.into_iter().flat_map(|record| record.events) {
            if TASK_KINDS.contains(&kind) {
                tasks.push(from_bytes::<TaskEvent<'_>>(content)?.key.task);
            } else {
                let event = Event::decode(kind, FromBytes(content));
                others.push(event.ok_or(DecodeError::UnknownKind(kind))?.map_err(|it| *it)?);
            }
        }
        Ok((tasks, others))
    }
}
