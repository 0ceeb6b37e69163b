//! Decodes the journal's snapshots, from which replay starts.

use std::io::{self, Read};

use journal::{OpenError, Snapshot};
use statemachine::State;

use crate::journal::{Journal, JournalError};

/// A snapshot starts with the index of the last applied batch. It can be lower than the snapshot's index, because not
/// every entry is a batch.
const INDEX_BYTES: usize = 8;

/// A snapshot's state and the last entry that it includes.
#[derive(Clone, Debug)]
pub struct Base {
    pub index: u64,
    pub state: State,
}

impl Journal {
    /// Returns the newest snapshot up to `index`.
    pub fn base(&self, index: u64) -> Result<Option<Base>, JournalError> {
        let Some(snapshot) = self.reader.snapshot(index)? else { return Ok(None) };
        let at = snapshot.index;
        // The hash chain proves the cluster of any snapshot next to a retained entry.
        let is_isolated = self.is_gone(at) && self.is_gone(at + 1);
        if is_isolated { self.own_base(snapshot) } else { decode(snapshot) }.map(Some)
    }

    /// Decodes a snapshot that adjoins no retained entry, and checks that it belongs to this cluster.
    pub fn own_base(&self, snapshot: Snapshot) -> Result<Base, JournalError> {
        let path = snapshot.path.clone();
        let base = decode(snapshot)?;
        let cluster = &base.state.cluster.id;
        if !cluster.is_empty() && **cluster != *self.cluster_id() {
            let what = format!("it belongs to cluster {cluster}");
            return Err(OpenError::Damaged { path, what }.into());
        }
        Ok(base)
    }

    /// Returns the oldest snapshot to which the retained entries can be applied. A pruned journal always has one.
    pub(crate) fn oldest_base(&self) -> Result<Base, JournalError> {
        let first = self.first();
        if let Some(base) = self.base_since(first.saturating_sub(1))? {
            return Ok(base);
        }
        self.check_bases(u64::MAX)?;
        Err(JournalError::NoBase { first })
    }

    /// Checks that no snapshot usable as a base for an entry is corrupt.
    pub(crate) fn check_bases(&self, index: u64) -> Result<(), JournalError> {
        self.reader.verify_snapshots(self.first().saturating_sub(1)..=index)?;
        Ok(())
    }

    /// Returns the oldest usable snapshot at or after an entry.
    pub(crate) fn base_since(&self, index: u64) -> Result<Option<Base>, JournalError> {
        for at in self.reader.snapshot_indexes()?.into_iter().filter(|at| *at >= index) {
            if let Some(base) = self.base(at)?.filter(|base| base.index == at) {
                return Ok(Some(base));
            }
        }
        Ok(None)
    }

    /// Returns the oldest state after the gap that ends at `last`.
    pub(crate) fn base_behind(&self, last: u64) -> Result<Base, JournalError> {
        self.base_since(last)?.ok_or(JournalError::NoBase { first: last + 1 })
    }

    /// Returns the oldest state after each missing range, oldest first.
    pub(crate) fn bases_behind_gaps(&self) -> Result<Vec<Base>, JournalError> {
        let begin = (!self.is_whole()).then(|| self.first().saturating_sub(1));
        let behind = begin.into_iter().chain(self.gaps().map(|(_, last)| last));
        behind.filter_map(|index| self.base_since(index).transpose()).collect()
    }

    /// Returns whether the history starts with the very first batch.
    pub fn is_whole(&self) -> bool {
        self.reader.bounds().first <= 1
    }
}

pub(crate) fn decode(mut snapshot: Snapshot) -> Result<Base, JournalError> {
    let index = snapshot.index;
    let state = State::decode(&state_bytes(&mut snapshot)?);
    Ok(Base { index, state: state.map_err(|source| JournalError::State { index, source })? })
}

/// Reads the encoded states of both state machines.
pub(crate) fn state_bytes(snapshot: &mut Snapshot) -> Result<Vec<u8>, JournalError> {
    let index = snapshot.index;
    let mut bytes = Vec::new();
    let read = snapshot.content.read_to_end(&mut bytes);
    read.map_err(|source| JournalError::Snapshot { index, source })?;
    if bytes.len() < INDEX_BYTES {
        let source = io::Error::new(io::ErrorKind::UnexpectedEof, "the snapshot is truncated");
        return Err(JournalError::Snapshot { index, source });
    }
    bytes.drain(..INDEX_BYTES);
    Ok(bytes)
}
