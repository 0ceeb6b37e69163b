//! An agent's copy of the table, its file, and the messages that update it.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::table::{Json, Table};

/// The table as one agent has it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct View {
    /// The journal index at which the table last changed.
    pub index: u64,
    /// The agent's number, as the table's keys contain it.
    pub agent: String,
    /// The keys and values.
    pub table: Table,
}

/// One message of the leader.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Message {
    index: u64,
    /// Set in a snapshot, which replaces all keys.
    #[serde(skip_serializing_if = "Option::is_none")]
    snapshot_for: Option<String>,
    set: BTreeMap<Arc<str>, Json>,
    removed: Vec<String>,
}

impl View {
    /// Reads the file that [`Self::save`] wrote.
    pub fn load(path: &Path) -> io::Result<Self> {
        Ok(serde_json::from_slice(&fs::read(path)?)?)
    }

    /// Replaces a file that only its owner can read.
    pub fn save(&self, path: &Path) -> io::Result<()> {
        let draft = path.with_extension("draft");
        let mut options = File::options();
        let mut file = options.write(true).create(true).truncate(true).mode(0o600).open(&draft)?;
        file.write_all(&serde_json::to_vec(self)?)?;
        fs::rename(draft, path)
    }

    /// Encodes the message that turns `sent` into this view. Without `sent`, it is a snapshot.
    pub fn encode_since(&self, sent: Option<&Table>) -> Vec<u8> {
        let snapshot_for = sent.is_none().then(|| self.agent.clone());
        let mut message = Message { index: self.index, snapshot_for, ..Message::default() };
        let empty = Table::default();
        for key in self.table.changed_since(sent.unwrap_or(&empty)) {
            match self.table.0.get(key) {
                Some(value) => drop(message.set.insert(key.into(), value.clone())),
                None => message.removed.push(key.to_owned()),
            }
        }
        serde_json::to_vec(&message).unwrap_or_default()
    }

    /// Applies a message of [`Self::encode_since`]. An invalid one changes nothing.
    pub fn apply(&mut self, message: &[u8]) -> io::Result<()> {
        let Message { index, snapshot_for, set, mut removed } = serde_json::from_slice(message)?;
        if let Some(agent) = snapshot_for {
            self.agent = agent;
            removed
                .extend(self.table.keys("").filter(|it| !set.contains_key(*it)).map(str::to_owned));
        }
        for key in removed {
            self.table.remove(&key);
        }
        for (key, value) in set {
            if self.table.0.get(&key) != Some(&value) {
                self.table.0.insert(key, value);
            }
        }
        self.index = index;
        Ok(())
    }
}
