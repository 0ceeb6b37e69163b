//! Tracks and logs whether this member is a voter, a learner or removed.

use crate::types::raft::StoredMembership;

/// A member's role in the quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MemberRole {
    /// No membership is known yet.
    Unknown,
    /// It replicates the log, and becomes a voter when it has caught up.
    Learner,
    /// It takes part in elections and commits.
    Voter,
    /// It was removed or is being removed. A leaving member may never receive the final membership.
    Removed,
}

impl MemberRole {
    /// Returns the role of `node`.
    fn of(node: u64, membership: &StoredMembership) -> Self {
        let membership = membership.membership();
        let Some(voters) = membership.get_joint_config().last().filter(|it| !it.is_empty()) else {
            return Self::Unknown;
        };
        if voters.contains(&node) {
            return Self::Voter;
        }
        let leaves = membership.voter_ids().any(|voter| voter == node);
        let follows = !leaves && membership.get_node(&node).is_some();
        if follows { Self::Learner } else { Self::Removed }
    }

    /// Returns the role that follows this one. A new member replays memberships from before it joined, which do not
    /// make it a removed member.
    pub(crate) fn next(self, node: u64, membership: &StoredMembership) -> Self {
        let now = Self::of(node, membership);
        let is_absent = membership.membership().get_node(&node).is_none();
        if self == Self::Unknown && is_absent { Self::Unknown } else { now }
    }

    /// Logs the role of `node`.
    pub(crate) fn log(self, node: u64) {
        match self {
            Self::Unknown => {}
            Self::Learner => tracing::info!(node, "this member is a non-voting learner"),
            Self::Voter => tracing::info!(node, "this member is a voter"),
            Self::Removed => tracing::warn!(
                node,
                "this member was removed from the quorum; stop it and do not reuse its work directory"
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;
    use crate::types::member::Member;
    use crate::types::raft::RaftMembership;

    fn check(node: u64, configs: &[&[u64]], expected: MemberRole) {
        let configs = configs.iter().map(|config| config.iter().copied().collect::<BTreeSet<_>>());
        let nodes: BTreeMap<_, _> = (1..=4).map(|node| (node, Member::default())).collect();
        let membership = RaftMembership::new(configs.collect(), nodes).expect("valid");
        let membership = StoredMembership::new(None, membership);
        assert_eq!(MemberRole::Voter.next(node, &membership), expected, "{node} in {membership}");
    }

    #[test]
    fn the_newest_configuration_determines_the_role() {
        check(1, &[&[1, 2, 3]], MemberRole::Voter);
        check(4, &[&[1, 2, 3]], MemberRole::Learner);
        check(9, &[&[1, 2, 3]], MemberRole::Removed);
        check(3, &[&[1, 2, 3], &[1, 2]], MemberRole::Removed);
        check(4, &[&[1, 2], &[1, 2, 4]], MemberRole::Voter);
        assert_eq!(MemberRole::Voter.next(1, &StoredMembership::default()), MemberRole::Unknown);
        let before = RaftMembership::new(
            vec![BTreeSet::from([1])],
            BTreeMap::from([(1, Member::default())]),
        );
        let before = StoredMembership::new(None, before.expect("valid"));
        assert_eq!(MemberRole::Unknown.next(4, &before), MemberRole::Unknown, "it is yet to come");
        assert_eq!(MemberRole::Learner.next(4, &before), MemberRole::Removed);
    }
}
