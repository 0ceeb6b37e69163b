//! An agent's copy of the table, and the messages that update it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::table::{Json, Table};
use crate::model::Probe;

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
    /// The connection tests that clients wait for, by their ids. They are not stored.
    #[serde(skip)]
    pub probes: BTreeMap<String, Probe>,
}

/// The difference between two views.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Change {
    /// The index of the later view.
    pub index: u64,
    /// The agent's number, if this is a snapshot. A snapshot replaces all keys and probes.
    pub snapshot_for: Option<String>,
    pub set: BTreeMap<String, Json>,
    pub removed: Vec<String>,
    pub started_probes: BTreeMap<String, Probe>,
    pub ended_probes: Vec<String>,
}

impl View {
    /// Returns the change that turns `sent` into this view. Without `sent`, it is a snapshot.
    pub fn change_since(&self, sent: Option<&Self>) -> Change {
        let snapshot_for = sent.is_none().then(|| self.agent.clone());
        let mut change = Change { index: self.index, snapshot_for, ..Change::default() };
        let empty = Self::default();
        let sent = sent.unwrap_or(&empty);
        for key in self.table.changed_since(&sent.table) {
            match self.table.0.get(key) {
                Some(value) => drop(change.set.insert(key.into(), value.clone())),
                None => change.removed.push(key.to_owned()),
            }
        }
        change.started_probes.clone_from(&self.probes);
        change.started_probes.retain(|id, probe| sent.probes.get(id) != Some(&*probe));
        change
            .ended_probes
            .extend(sent.probes.keys().filter(|id| !self.probes.contains_key(*id)).cloned());
        change
    }

    /// Applies a result of [`Self::change_since`].
    pub fn apply(&mut self, change: Change) {
        let Change { index, snapshot_for, set, mut removed, started_probes, ended_probes } = change;
        if let Some(agent) = snapshot_for {
            self.agent = agent;
            self.probes.clear();
            removed.extend(
                self.table.keys("").filter(|key| !set.contains_key(*key)).map(str::to_owned),
            );
        }
        for key in removed {
            self.table.remove(&key);
        }
        for (key, value) in set {
            if self.table.0.get(key.as_str()) != Some(&value) {
                self.table.0.insert(key.into(), value);
            }
        }
        self.probes.retain(|id, _| !ended_probes.contains(id));
        self.probes.extend(started_probes);
        self.index = index;
    }
}
