//! Formats a position in the journal.

use std::fmt;

use history::states::States;
use replay::{Journal, Shown, Time};
use serde::{Deserialize, Serialize};

/// An entry's index and time.
#[derive(Serialize, Deserialize)]
pub(super) struct Place {
    pub(super) index: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    time: Option<String>,
    /// Whether the entry is known to be committed. If not, it may never have taken effect.
    committed: bool,
}

impl Place {
    pub(super) fn of(past: &States, journal: &Journal) -> Self {
        let now = past.time;
        Self {
            index: past.index,
            // The state has no time before the first batch.
            time: (now != Time(0)).then(|| replay::moment_text(now)),
            committed: journal.committed().is_some_and(|committed| past.index <= committed),
        }
    }
}

impl From<&Shown> for Place {
    fn from(shown: &Shown) -> Self {
        Self { index: shown.index, time: shown.time.clone(), committed: shown.committed }
    }
}

impl fmt::Display for Place {
    /// Writes `entry 7 (2026-11-20T14:02:03.921Z)`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "entry {}", self.index)?;
        if let Some(time) = &self.time {
            write!(f, " ({time})")?;
        }
        if self.committed { Ok(()) } else { write!(f, " (not known to be committed)") }
    }
}
