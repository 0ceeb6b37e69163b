//! Raises the cluster feature level.

use super::epoch::start_epoch;
use super::outage::renew_overdue_timeouts;
use crate::commands::draft::{Decide, Draft, Reply};
use crate::events::cluster::FeatureLevelRaised;
use crate::types::feature_level::FeatureLevel;
use crate::types::id::EventNumber;
use crate::types::rejection::Rejection;

/// Raises the feature level. The leader has verified that every member of the quorum supports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RaiseFeatureLevel {
    /// The new level. A level that is not higher than the current one is ignored.
    pub level: FeatureLevel,
    /// The last event before this leader's election; 0 for the cluster's first leader.
    pub term_start: EventNumber,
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
            renew_overdue_timeouts(draft, draft.context().now);
        }
        Ok(Reply::Done)
    }
}
