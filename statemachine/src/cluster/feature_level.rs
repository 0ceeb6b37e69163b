//! The cluster feature level, which gates new event kinds, fields and formats during a rolling upgrade.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::epoch::start_epoch;
use crate::command::Decide;
use crate::draft::{Draft, Reply};
use crate::effect::Effect;
use crate::event::Apply;
use crate::id::EventNumber;
use crate::rejection::Rejection;
use crate::state::State;
use crate::time::Time;

/// A feature level that this version supports. Decoding any other fails, so a master stops before it
/// applies an entry or snapshot that it could misread.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "u32", into = "u32")]
pub struct FeatureLevel(u32);

impl FeatureLevel {
    /// The level of a journal that has never recorded one.
    pub const INITIAL: Self = Self(1);
    /// Adds epochs and adoption.
    pub const ADOPTION: Self = Self(2);
    /// Adds framed snapshots and compact segments.
    pub const COMPACT_STORAGE: Self = Self(3);
    /// Adds the built-in scheduler's events and state.
    pub const SCHEDULER: Self = Self(4);
    /// The highest level that this version supports.
    pub const LATEST: Self = Self::SCHEDULER;

    /// Returns whether this is [`Self::INITIAL`].
    pub fn is_initial(&self) -> bool {
        *self == Self::INITIAL
    }
}

impl Default for FeatureLevel {
    fn default() -> Self {
        Self::INITIAL
    }
}

impl fmt::Display for FeatureLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A feature level outside the range that this version supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("unsupported feature level {0}: this version supports 1 to {latest}", latest = FeatureLevel::LATEST)]
pub struct UnsupportedLevel(pub u32);

impl TryFrom<u32> for FeatureLevel {
    type Error = UnsupportedLevel;

    fn try_from(level: u32) -> Result<Self, UnsupportedLevel> {
        let is_supported = (Self::INITIAL.0..=Self::LATEST.0).contains(&level);
        is_supported.then_some(Self(level)).ok_or(UnsupportedLevel(level))
    }
}

impl From<FeatureLevel> for u32 {
    fn from(level: FeatureLevel) -> Self {
        level.0
    }
}

/// Raises the feature level. The leader has verified that every member of the quorum supports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RaiseFeatureLevel {
    /// The new level. A level that is not higher than the current one is ignored.
    pub level: FeatureLevel,
    /// The last event before this leader's election; 0 for the cluster's first leader.
    pub term_start: EventNumber,
}

/// The feature level was raised.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FeatureLevelRaised {
    /// The new level.
    #[serde(rename = "l")]
    pub level: FeatureLevel,
}

impl Decide for RaiseFeatureLevel {
    fn decide(&self, draft: &mut Draft<'_>) -> Result<Reply, Rejection> {
        let cluster = &draft.state().cluster;
        let (before, events) = (cluster.feature_level, cluster.events);
        if self.level <= before {
            return Ok(Reply::Done);
        }
        draft.record(FeatureLevelRaised { level: self.level });
        // The election could not start an epoch. The first leader needs none: it has no history to lose.
        if before < FeatureLevel::ADOPTION && self.term_start.0 > 0 {
            let follows_election = events.0 == self.term_start.0 + 1;
            start_epoch(draft, if follows_election { self.term_start } else { events }, 0);
        }
        Ok(Reply::Done)
    }
}

impl Apply for FeatureLevelRaised {
    fn apply(&self, state: &mut State, _at: Time, _effects: &mut Vec<Effect>) {
        state.cluster.feature_level = self.level;
    }
}
