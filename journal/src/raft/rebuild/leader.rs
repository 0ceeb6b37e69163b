//! A leader's side of a rebuild: records what each member has acknowledged, and confirms its term for a reverted one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use super::Receipt;
use crate::types::raft::{LogId, RaftMembership};

/// A member, as the recipient of the requests of one term.
#[derive(Clone, Debug)]
pub(crate) struct Recipient {
    pub(crate) term: u64,
    pub(crate) node: u64,
    /// A removed member's node ID can be assigned again.
    pub(crate) incarnation: Arc<str>,
}

/// A member's response to an append.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Observation {
    /// The member has all entries up to this one.
    Matched(Option<LogId>),
    /// The member lacks this entry.
    Conflict(LogId),
    /// The member has detected its reversion.
    Challenge(u64),
}

/// The members' acknowledgements in this node's latest term as leader. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct Acknowledgements(Arc<Mutex<TermRecords>>);

#[derive(Default)]
struct TermRecords {
    term: u64,
    is_pair: bool,
    members: BTreeMap<(u64, Arc<str>), MemberRecord>,
}

#[derive(Default)]
struct MemberRecord {
    acknowledged: Option<LogId>,
    /// When `acknowledged` last became true. A conflict with an earlier request is outdated.
    acknowledged_at: Option<Instant>,
    /// When the latest request was sent for which the member accepted this term.
    supported_at: Option<Instant>,
    rebuild: Option<MemberRebuild>,
}

struct MemberRebuild {
    since: Instant,
    challenge: Option<u64>,
    is_confirmed: bool,
}

impl TermRecords {
    /// Returns the record of a member, unless its term is over.
    fn member(&mut self, recipient: &Recipient) -> Option<&mut MemberRecord> {
        if recipient.term > self.term {
            *self = Self { term: recipient.term, ..Self::default() };
        }
        let key = (recipient.node, recipient.incarnation.clone());
        (recipient.term == self.term).then(|| self.members.entry(key).or_default())
    }
}

impl Acknowledgements {
    /// Builds the receipt for a new stream. `durable` is the last entry on this node's disk.
    pub(crate) fn receipt(&self, recipient: &Recipient, durable: Option<LogId>) -> Receipt {
        let mut records = self.lock();
        let Some(member) = records.member(recipient) else { return Receipt::default() };
        let confirmed = member
            .rebuild
            .as_ref()
            .and_then(|rebuild| rebuild.challenge.filter(|_| rebuild.is_confirmed));
        let acknowledged = member.acknowledged;
        Receipt {
            acknowledged,
            floor: acknowledged.max(durable),
            confirmed,
            is_pair: records.is_pair,
        }
    }

    /// Records the response to a request that was sent at `sent`. Returns whether it may count for commits and leases.
    pub(crate) fn observe(
        &self,
        recipient: &Recipient,
        observation: Observation,
        sent: Instant,
        now: Instant,
    ) -> bool {
        let mut records = self.lock();
        let Some(member) = records.member(recipient) else { return false };
        let (node, is_current) = (recipient.node, member.acknowledged_at < Some(sent));
        match observation {
            Observation::Challenge(challenge) => {
                if is_current
                    && member
                        .rebuild
                        .as_ref()
                        .is_none_or(|known| known.challenge != Some(challenge))
                {
                    member.start_rebuild(node, Some(challenge), now);
                }
                return false;
            }
            Observation::Conflict(entry)
                if member.rebuild.is_none() && Some(entry) <= member.acknowledged =>
            {
                if !is_current {
                    return false;
                }
                member.start_rebuild(node, None, now);
            }
            Observation::Conflict(_) | Observation::Matched(_) => {}
        }
        // A response from before the detection may come from the process whose disk is lost.
        if member
            .rebuild
            .as_ref()
            .is_some_and(|rebuild| !rebuild.is_confirmed || sent <= rebuild.since)
        {
            return false;
        }
        member.supported_at = member.supported_at.max(Some(sent));
        if let Observation::Matched(entry @ Some(_)) = observation
            && (entry > member.acknowledged
                || (entry == member.acknowledged && member.rebuild.is_some()))
        {
            (member.acknowledged, member.acknowledged_at) = (entry, Some(now));
            if member.rebuild.take().is_some() {
                tracing::info!(node, "a reverted member has its acknowledged entries again");
            }
        }
        true
    }

    /// Confirms the term for each reverted member whose lost votes cannot elect, or have elected, another leader.
    ///
    /// That holds if all other voters have accepted the term since the detection. Once `vote_timeout` has ended every
    /// election that was in progress, it is enough that the remaining voters are no majority.
    pub(crate) fn confirm(
        &self,
        leader: u64,
        membership: &RaftMembership,
        vote_timeout: Duration,
        now: Instant,
    ) {
        let mut records = self.lock();
        records.is_pair =
            membership.nodes().count() == 2 && membership.voter_ids().any(|voter| voter == leader);
        records.members.retain(|(node, incarnation), _| {
            membership.get_node(node).is_some_and(|member| member.incarnation == **incarnation)
        });
        let support = records
            .members
            .iter()
            .filter_map(|((node, _), member)| Some((*node, member.supported_at?)));
        let support: BTreeMap<u64, Instant> = support.chain([(leader, now)]).collect();
        let is_silent =
            |voter: u64, since: Instant| support.get(&voter).is_none_or(|at| *at <= since);
        for ((node, _), member) in &mut records.members {
            let Some(rebuild) = member.rebuild.as_mut().filter(|rebuild| !rebuild.is_confirmed)
            else {
                continue;
            };
            let since = rebuild.since;
            let lacks_majority = |voters: &BTreeSet<u64>| {
                voters.iter().filter(|voter| is_silent(**voter, since + vote_timeout)).count()
                    <= voters.len() / 2
            };
            if membership.voter_ids().all(|voter| voter == *node || !is_silent(voter, since))
                || membership.get_joint_config().iter().all(lacks_majority)
            {
                rebuild.is_confirmed = true;
                tracing::info!(node, "rebuilding a reverted member");
            }
        }
    }

    /// Returns when the reversion of `node` was detected, if its rebuild is in progress in `term`.
    pub(crate) fn reverted_since(&self, term: u64, node: u64) -> Option<Instant> {
        let records = self.lock();
        let mut members =
            records.members.iter().filter(|(key, _)| records.term == term && key.0 == node);
        members.find_map(|(_, member)| Some(member.rebuild.as_ref()?.since))
    }

    fn lock(&self) -> MutexGuard<'_, TermRecords> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl MemberRecord {
    fn start_rebuild(&mut self, node: u64, challenge: Option<u64>, now: Instant) {
        self.supported_at = None;
        if self
            .rebuild
            .replace(MemberRebuild { since: now, challenge, is_confirmed: false })
            .is_none()
        {
            tracing::error!(
                node,
                acknowledged = self.acknowledged.map(|entry| entry.index),
                "a member was reverted: it lacks entries that it acknowledged, as after a boot from an older copy of \
                 its disk; it is rebuilt once the other voters respond"
            );
        }
    }
}
