//! The queue of a task's unacknowledged status updates, indexed for duplicate detection.

use std::collections::{BTreeSet, VecDeque};

use prost::Message;
use protocol::v1::TaskStatus;
use serde::{Deserialize, Serialize};

use super::wire::Wire;

/// Unacknowledged updates, oldest first.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(from = "VecDeque<Wire<TaskStatus>>", into = "VecDeque<Wire<TaskStatus>>")]
pub struct Unacknowledged {
    updates: VecDeque<Wire<TaskStatus>>,
    uuids: BTreeSet<Vec<u8>>,
    bytes: usize,
}

impl Unacknowledged {
    pub fn push(&mut self, update: Wire<TaskStatus>) {
        self.uuids.extend(update.uuid.clone());
        self.bytes += update.0.encoded_len();
        self.updates.push_back(update);
    }

    pub(crate) fn take_first(&mut self) -> Option<Wire<TaskStatus>> {
        let first = self.updates.pop_front()?;
        first.uuid.as_ref().map(|uuid| self.uuids.remove(uuid));
        self.bytes -= first.0.encoded_len();
        Some(first)
    }

    pub(crate) fn shrink_to_fit(&mut self) {
        self.updates.shrink_to_fit();
    }

    pub fn first(&self) -> Option<&TaskStatus> {
        self.updates.front().map(|update| &update.0)
    }

    #[cfg(test)]
    pub fn last(&self) -> Option<&TaskStatus> {
        self.updates.back().map(|update| &update.0)
    }

    pub fn len(&self) -> usize {
        self.updates.len()
    }

    pub fn is_empty(&self) -> bool {
        self.updates.is_empty()
    }

    pub(crate) fn has(&self, uuid: &[u8]) -> bool {
        self.uuids.contains(uuid)
    }

    /// Returns their total encoded size.
    pub fn bytes(&self) -> usize {
        self.bytes
    }
}

impl From<VecDeque<Wire<TaskStatus>>> for Unacknowledged {
    fn from(updates: VecDeque<Wire<TaskStatus>>) -> Self {
        let mut all = Self::default();
        for update in updates {
            all.push(update);
        }
        all
    }
}

impl From<Unacknowledged> for VecDeque<Wire<TaskStatus>> {
    fn from(all: Unacknowledged) -> Self {
        all.updates
    }
}
