//! The part of the journal between two restores of the masters.

use serde::{Deserialize, Serialize};
use statemachine::Time;

/// Identifies the history since the latest restore. Work that began on another timeline may have continued in a lost history.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Timeline {
    /// When the journal resumed from a backup. `None` on the first timeline.
    pub began: Option<Time>,
}
