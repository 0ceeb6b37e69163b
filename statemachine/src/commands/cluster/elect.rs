//! Records a leader election.

use std::sync::Arc;

use super::epoch::start_epoch;
use super::outage::renew_overdue_timeouts;
use crate::commands::agent::disconnect::restart_ping_timeouts;
use crate::commands::draft::{Decide, Draft, Reply};
use crate::events::cluster::{FeatureLevelRaised, LeaderElected};
use crate::types::feature_level::FeatureLevel;
use crate::types::rejection::Rejection;

/// The first command of every leader. It raises a feature level below [`FeatureLevel::MINIMUM`].
#[derive(Clone, Debug, PartialEq)]
pub struct Lead {
    /// The leader's Raft term.
    pub term: u64,
    /// The leader's Raft node id.
    pub leader: u64,
    /// The cluster id, generated when the quorum was formed.
    pub cluster: Arc<str>,
    /// The host:port that clients are redirected to, if it differs from the leader's quorum address.
    pub public: Option<Arc<str>>,
}

impl Decide for Lead {
    fn decide(&self, draft: &mut Draft<'_>) -> Result<Reply, Rejection> {
        let known = &draft.state().cluster;
        if !known.id.is_empty() && known.id != self.cluster {
            return Err(Rejection::Invalid(
                format!("the journal belongs to cluster {}, not {}", known.id, self.cluster).into(),
            ));
        }
        let (level, term_start, last_entry) = (known.feature_level, known.events, known.now);
        let context = draft.context();
        let are_first = draft.state().weights.is_empty();
        let weights = if are_first { context.settings.weights.clone() } else { Vec::new() };
        draft.record(LeaderElected {
            term: self.term,
            leader: self.leader,
            cluster: self.cluster.clone(),
            frameworks_until: context.now.after_ms(context.settings.framework_reconnect_timeout_ms),
            agents_until: context.now.after_ms(context.settings.agent_reregister_timeout_ms),
            retention: context.settings.retention,
            weights,
            public: self.public.clone(),
        });
        if level < FeatureLevel::MINIMUM {
            draft.record(FeatureLevelRaised { level: FeatureLevel::MINIMUM });
        }
        // The first leader needs no epoch: it has no history to lose.
        if term_start.0 > 0 {
            start_epoch(draft, term_start, 0);
            renew_overdue_timeouts(draft, last_entry);
        }
        restart_ping_timeouts(draft);
        Ok(Reply::Done)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Role;
    use crate::testing::World;

    #[test]
    fn an_election_raises_every_older_level_to_the_minimum_and_starts_an_epoch() {
        for level in 1..=u32::from(FeatureLevel::LATEST) {
            let level = FeatureLevel::try_from(level).expect("supported");
            let mut world = World::new();
            world.state.cluster.feature_level = level;
            let backup = world.state.clone();
            world.restore(&backup);
            let cluster = &world.state.cluster;
            assert_eq!(cluster.feature_level, level.max(FeatureLevel::MINIMUM));
            assert_eq!(cluster.epochs.last().map(|it| it.1.after), Some(backup.cluster.events));
        }
    }

    #[test]
    fn the_weights_flag_applies_only_if_no_weights_are_set() {
        let mut world = World::new();
        world.settings.weights = vec![("a".into(), 2000)];
        world.lead(2);
        assert_eq!(world.state.weights.get(&Role::from("a")), Some(&2000));
        world.settings.weights = vec![("a".into(), 500), ("b".into(), 500)];
        world.lead(3);
        assert_eq!(world.state.weights.len(), 1);
        assert_eq!(world.state.weights.get(&Role::from("a")), Some(&2000));
    }
}
