//! The cluster feature level, which gates new event kinds, fields and formats during a rolling upgrade.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A feature level that this version supports. Decoding any other fails, so a master stops before it
/// applies an entry or snapshot that it could misread.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "u32", into = "u32")]
pub struct FeatureLevel(u32);

impl FeatureLevel {
    /// The level of a journal that has never recorded one.
    pub const INITIAL: Self = Self(1);
    /// The stored level from which entries are indexed by topic, and a removed agent's operations are dropped.
    pub const TYPED_LAUNCH: Self = Self(6);
    /// The stored level from which a managed node stays registered during maintenance.
    pub const CONDITIONS: Self = Self(7);
    /// The level of the previous release. An election raises a lower one to it, so no decision is made below it.
    pub const MINIMUM: Self = Self(7);
    /// Adds owners of secrets, the choice of a plaintext network, sealed webhook URLs, issuers of tokens, and the release
    /// that rolls back a project without releases.
    pub const SAFE_DEFAULTS: Self = Self(8);
    /// The highest level that this version supports.
    pub const LATEST: Self = Self::SAFE_DEFAULTS;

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
