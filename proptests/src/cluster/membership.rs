//! Membership changes by joint consensus, in the same steps as in the `journal` crate.

use std::collections::BTreeSet;
use std::fmt;

use super::Node;

/// Who votes, and who only gets the entries.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Membership {
    /// The voters; while they change, the old ones and the new ones, and a majority of each is needed.
    pub configs: Vec<BTreeSet<Node>>,
    /// Members without a vote.
    pub learners: BTreeSet<Node>,
}

/// What an operator wants changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Change {
    /// Who is to become a voter.
    pub joins: Option<Node>,
    /// Who is to leave for good.
    pub leaves: Option<Node>,
}

/// What a leader does next for a change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Next {
    /// Write this to the log.
    Write(Membership),
    /// Wait until the new member has caught up.
    Wait,
    /// Nothing: it is done.
    Done,
}

impl Membership {
    /// The members that found a cluster.
    pub fn founding(count: u8) -> Self {
        Self { configs: vec![(0..count).collect()], learners: BTreeSet::new() }
    }

    /// Whether its vote counts.
    pub fn votes(&self, node: Node) -> bool {
        self.configs.iter().any(|voters| voters.contains(&node))
    }

    /// All that get the entries.
    pub fn members(&self) -> BTreeSet<Node> {
        self.configs.iter().flatten().chain(&self.learners).copied().collect()
    }

    /// The same for equal memberships, and only for those.
    pub fn words(&self) -> impl Iterator<Item = u64> {
        let sets = self.configs.iter().chain([&self.learners]);
        sets.map(|nodes| nodes.iter().fold(0, |word, node| word | 1 << (node % 64)))
    }

    /// What a majority has reached, of the old voters and of the new ones; none if nobody votes.
    pub fn common<T: Ord>(&self, reached: impl Fn(Node) -> T) -> Option<T> {
        let of_majority = |voters: &BTreeSet<Node>| {
            let mut reached: Vec<_> = voters.iter().map(|node| reached(*node)).collect();
            reached.sort_unstable_by(|a, b| b.cmp(a));
            reached.into_iter().nth(voters.len() / 2)
        };
        self.configs.iter().filter_map(of_majority).min()
    }

    /// A planted fault: as many as a majority of the voters have reached it, whoever they are.
    pub fn common_of_any<T: Ord>(&self, reached: impl Fn(Node) -> T) -> Option<T> {
        let mut reached: Vec<_> = self.members().into_iter().map(reached).collect();
        reached.sort_unstable_by(|a, b| b.cmp(a));
        reached.into_iter().nth(self.configs.last()?.len() / 2)
    }

    /// The next step on the way to these voters: through a joint membership, or out of one.
    fn toward(&self, goal: BTreeSet<Node>) -> Self {
        let now = self.configs.last().cloned().unwrap_or_default();
        let configs = if self.configs.contains(&goal) { vec![goal] } else { vec![now, goal] };
        let voters: BTreeSet<_> = configs.iter().flatten().copied().collect();
        Self { configs, learners: self.learners.difference(&voters).copied().collect() }
    }
}

impl fmt::Display for Membership {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "voters {:?}, learners {:?}", self.configs, self.learners)
    }
}

impl Change {
    /// What comes next, given the newest membership, which is committed. The same change may be begun
    /// again by another leader.
    pub fn next(self, now: &Membership, has_caught_up: impl Fn(Node) -> bool) -> Next {
        let Some(voters) = now.configs.last() else { return Next::Wait };
        if let Some(new) = self.joins.filter(|new| !voters.contains(new)) {
            if !now.members().contains(&new) {
                let mut next = now.clone();
                next.learners.insert(new);
                return Next::Write(next);
            }
            if !has_caught_up(new) {
                return Next::Wait;
            }
        }
        let kept = voters.iter().filter(|node| Some(**node) != self.leaves);
        let goal: BTreeSet<_> = kept.copied().chain(self.joins).collect();
        if goal.is_empty() {
            // nobody removes the only voter
            return Next::Wait;
        }
        if now.configs == [goal.clone()] { Next::Done } else { Next::Write(now.toward(goal)) }
    }

    /// Whether this is what came of it.
    pub fn is_done(self, now: &Membership) -> bool {
        self.next(now, |_| false) == Next::Done
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn voters(configs: &[&[Node]]) -> Membership {
        let configs = configs.iter().map(|voters| voters.iter().copied().collect()).collect();
        Membership { configs, learners: BTreeSet::new() }
    }

    fn check(change: Change, steps: &[Membership]) {
        let mut now = Membership::founding(3);
        for step in steps {
            assert_eq!(change.next(&now, |_| true), Next::Write(step.clone()), "after {now:?}");
            assert!(!change.is_done(&now), "{now:?}");
            now = step.clone();
        }
        assert!(change.is_done(&now), "{now:?}");
    }

    #[test]
    fn changes_go_through_joint_memberships() {
        let learning = Membership { learners: [3].into(), ..Membership::founding(3) };
        let added =
            [learning.clone(), voters(&[&[0, 1, 2], &[0, 1, 2, 3]]), voters(&[&[0, 1, 2, 3]])];
        check(Change { joins: Some(3), leaves: None }, &added);
        let replaced = [learning.clone(), voters(&[&[0, 1, 2], &[0, 2, 3]]), voters(&[&[0, 2, 3]])];
        check(Change { joins: Some(3), leaves: Some(1) }, &replaced);
        let removed = [voters(&[&[0, 1, 2], &[1, 2]]), voters(&[&[1, 2]])];
        check(Change { joins: None, leaves: Some(0) }, &removed);
        let change = Change { joins: Some(3), leaves: None };
        assert_eq!(change.next(&learning, |_| false), Next::Wait, "it has not caught up");
    }

    #[test]
    fn a_joint_membership_needs_two_majorities() {
        let joint = voters(&[&[0, 1, 2], &[0, 3, 4]]);
        assert_eq!(joint.common(|node| [9, 9, 0, 0, 0][usize::from(node)]), Some(0));
        assert_eq!(joint.common(|node| [9, 9, 0, 7, 0][usize::from(node)]), Some(7));
        assert_eq!(Membership::default().common(|_| 0), None);
    }
}
