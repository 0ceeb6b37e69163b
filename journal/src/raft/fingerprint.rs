//! Detects that this member's quorum was superseded, by comparing memberships with another master.
//!
//! A committed membership from a later term than this member has seen, which shares no member with its own, can only
//! come from a recovery or from the replacement of every member. Either way this member's quorum must not run again.

use std::collections::BTreeSet;
use std::fmt;

use openraft::async_runtime::watch::WatchReceiver;

use crate::raft::run::{JournalContext, RaftInstance};
use crate::storage::identity::{Identity, read};
use crate::types::raft::{StoredMembership, term_of};

/// A membership with its term. IDs are hashed, because unauthenticated callers may receive it.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Fingerprint {
    term: u64,
    cluster: String,
    members: BTreeSet<String>,
}

impl Fingerprint {
    /// Returns the fingerprint of this member's membership, if that is committed.
    pub(crate) fn committed(core: &JournalContext, run: &RaftInstance) -> Option<Self> {
        let (identity, metrics) = (read(&core.identity), run.raft.metrics());
        let metrics = metrics.borrow_watched();
        let log_id = (*metrics.membership_config.log_id())?;
        (Some(log_id) <= metrics.last_applied)
            .then(|| Self::new(term_of(&log_id), &identity, &metrics.membership_config))
    }

    fn new(term: u64, identity: &Identity, membership: &StoredMembership) -> Self {
        let incarnations = membership.nodes().map(|(_, member)| &member.incarnation);
        let members = incarnations.chain([&identity.incarnation]).map(|it| digest(it)).collect();
        Self { term, cluster: digest(&identity.cluster_id), members }
    }

    fn parse(text: &str) -> Option<Self> {
        let mut fields = text.split(' ');
        let (term, cluster) = (fields.next()?.parse().ok()?, fields.next()?.to_owned());
        let members: BTreeSet<_> = fields.map(str::to_owned).collect();
        (!members.is_empty()).then_some(Self { term, cluster, members })
    }

    fn supersedes(&self, other: &Self) -> bool {
        self.cluster == other.cluster
            && self.term > other.term
            && self.members.is_disjoint(&other.members)
    }
}

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.term, self.cluster)?;
        self.members.iter().try_for_each(|member| write!(f, " {member}"))
    }
}

/// Stops the journal permanently if the `fingerprint` of the master at `address` supersedes this member's quorum.
pub(crate) fn compare(core: &JournalContext, run: &RaftInstance, address: &str, fingerprint: &str) {
    let metrics = run.raft.metrics().borrow_watched().clone();
    let (identity, membership) = (read(&core.identity), &metrics.membership_config);
    // The metrics are empty right after the start, and so is the membership of a joining member.
    if membership.membership().get_node(&identity.node).is_none() {
        return;
    }
    let own = Fingerprint::new(metrics.current_term, &identity, membership);
    let Some(other) = Fingerprint::parse(fingerprint).filter(|it| it.supersedes(&own)) else {
        return;
    };
    let reason = format!(
        "this master's quorum was superseded: the master at {address} runs cluster {} in term {} with none of \
         its members (this master is in term {}), as after `mesolith quorum recover` or `mesolith backup \
         restore`. Start this master with --join and an empty --work-dir, then run `mesolith quorum add`",
        identity.cluster_id, other.term, own.term
    );
    run.server.admission.supersession.report(core.dir(), &reason);
}

fn digest(id: &str) -> String {
    blake3::hash(id.as_bytes()).to_hex()[..32].to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_later_disjoint_membership_of_the_same_cluster_supersedes() {
        let own = Fingerprint::parse("7 c a b").expect("valid");
        assert_eq!(own.to_string(), "7 c a b");
        let supersedes = |text| Fingerprint::parse(text).is_some_and(|it| it.supersedes(&own));
        assert!(supersedes("8 c x"));
        for text in ["7 c x", "8 other x", "8 c b x", "8 c", "", "x c x"] {
            assert!(!supersedes(text), "{text}");
        }
    }
}
