//! The file with an agent's view: a [`durable_file::ChangeLog`] of JSON.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::table::Json;
use super::view::{Change, View};

/// A change in the file. Probes are not stored.
#[derive(Serialize, Deserialize)]
struct StoredChange {
    index: u64,
    set: BTreeMap<String, Json>,
    removed: Vec<String>,
}

impl View {
    /// Reads a file that has a view as JSON, and any results of [`Self::encode_change`].
    pub fn load(path: &Path) -> io::Result<Self> {
        let bytes = fs::read(path)?;
        let mut values = serde_json::Deserializer::from_slice(&bytes).into_iter::<Self>();
        let mut view = values.next().ok_or(io::ErrorKind::UnexpectedEof)??;
        for change in durable_file::changes(&bytes[values.byte_offset()..]) {
            let StoredChange { index, set, removed } = serde_json::from_slice(change)?;
            view.apply(Change { index, set, removed, ..Change::default() });
        }
        Ok(view)
    }

    /// Encodes the change from an earlier view of the same agent. The result is empty if the file would have the same view.
    pub fn encode_change(&self, stored: &Self) -> io::Result<Vec<u8>> {
        let Change { index, set, removed, .. } = self.change_since(Some(stored));
        if index == stored.index && set.is_empty() && removed.is_empty() {
            return Ok(Vec::new());
        }
        Ok(serde_json::to_vec(&StoredChange { index, set, removed })?)
    }
}
