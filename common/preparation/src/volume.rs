//! The record of a persistent volume, which its agent stores beside the data and reports.
//!
//! The scheduler proposes each generation, and counts it only once the agent has reported it. A copy whose record has a
//! lower generation than the scheduler has counted therefore lacks writes.

use serde::{Deserialize, Serialize};

use crate::VolumeKind;

/// Describes one copy of a volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// The persistence id.
    pub id: String,
    pub role: String,
    pub owner: Owner,
    pub kind: Option<VolumeKind>,
    /// What a group volume stands for.
    pub origin: Option<String>,
    /// The host on which the record was written.
    pub host: String,
    /// Advances while the volume is used, from 1.
    pub generation: u64,
}

/// What a volume belongs to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Owner {
    Instance { service: String, index: Option<u32> },
    Group { group: String },
    Replica { service: String, number: u32 },
}

/// The scheduler's request to replace a record. It may be lost or repeated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Advance {
    pub record: Record,
    /// The generation that the copy must have. An older copy keeps its record, so that it stays recognizable.
    pub required: u64,
}

impl Advance {
    /// Returns whether it replaces the record of a copy with this generation.
    pub fn applies_to(&self, generation: u64) -> bool {
        (self.required..self.record.generation).contains(&generation)
    }
}

/// A volume that an agent has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reported {
    /// The persistence id.
    pub id: String,
    pub role: String,
    /// `None` for a new volume, and for one of a framework.
    pub record: Option<Record>,
    /// Whether an operator has imported its files, or has created its directory on a replaced disk in order to start empty.
    pub is_chosen: bool,
}

impl Reported {
    /// Returns its generation, which is 0 without a record.
    pub fn generation(&self) -> u64 {
        self.record.as_ref().map_or(0, |record| record.generation)
    }
}
