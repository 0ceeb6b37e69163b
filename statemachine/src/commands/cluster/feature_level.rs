//! Raises the cluster feature level.

use crate::commands::draft::{Decide, Draft, Reply};
use crate::events::cluster::FeatureLevelRaised;
use crate::types::feature_level::FeatureLevel;
use crate::types::rejection::Rejection;

/// Raises the feature level. The leader has verified that every member of the quorum supports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RaiseFeatureLevel {
    /// The new level. A level that is not higher than the current one is ignored.
    pub level: FeatureLevel,
}

impl Decide for RaiseFeatureLevel {
    fn decide(&self, draft: &mut Draft<'_>) -> Result<Reply, Rejection> {
        if self.level > draft.state().cluster.feature_level {
            draft.record(FeatureLevelRaised { level: self.level });
        }
        Ok(Reply::Done)
    }
}
