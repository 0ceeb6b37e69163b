//! A model of one Raft member: the rules for logs, terms and commits. The simulation delivers
//! messages and runs elections.
//!
//! It replaces the `journal` crate so that rare outcomes, such as a lost log suffix or a stale
//! leader, occur often.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Entry, Membership};
use crate::bug::Bug;

/// Number of a master.
pub type Node = u8;

/// A new member may lack this many entries and vote.
const LAG_MAX: usize = 10;
/// Who answered a leader this long ago is there.
const RECENT_MS: u64 = 300;

/// What members say to one another.
#[derive(Clone, Debug)]
pub enum Message {
    /// From the leader: entries that follow a known one.
    Append {
        /// The leader's term.
        term: u64,
        /// How many entries come before these.
        before: usize,
        /// Term of the last of those.
        before_term: u64,
        /// What follows.
        entries: Vec<Entry>,
        /// How many entries are committed.
        committed: usize,
        /// When the leader sent it.
        sent_at: u64,
    },
    /// To the leader: this many entries are the same and durable here.
    Appended {
        /// The follower's term.
        term: u64,
        /// How many.
        upto: usize,
        /// Whether they are the leader's: false asks for earlier ones.
        matched: bool,
        /// When the leader sent what this answers.
        sent_at: u64,
    },
    /// From the leader to the one that is to lead after it.
    TakeOver {
        /// The leader's term.
        term: u64,
        /// How long its log is: who has less cannot lead.
        length: usize,
    },
}

/// What a follower answers once it has entries on its disk.
#[derive(Clone, Copy, Debug)]
pub struct Append {
    /// Who sent them.
    pub leader: Node,
    /// In which term.
    pub term: u64,
    /// When.
    pub sent_at: u64,
}

/// What a follower has to do after an `Append`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Appended {
    /// Say no; the leader should try after this many entries.
    Refused(usize),
    /// Say yes once this many entries are durable.
    Taken(usize),
}

/// What a member is at present.
#[derive(Clone, Debug)]
pub enum Role {
    /// It follows; the last leader it heard, and when.
    Follower {
        /// Who leads, if that is known.
        leader: Option<Node>,
        /// When it last heard of a leader, or started.
        heard_at: u64,
    },
    /// It leads, and knows this of its peers.
    Leader(BTreeMap<Node, Progress>),
}

/// What a leader knows of one peer.
#[derive(Clone, Copy, Debug)]
pub struct Progress {
    /// Entries known to be durable there.
    pub matched: usize,
    /// Entries to send after.
    pub next: usize,
    /// When the leader sent what it has answered last; 0 for a new one that has not answered.
    pub heard_at: u64,
}

/// One member.
#[derive(Debug)]
pub struct Member {
    /// Its number.
    pub id: Node,
    /// The newest term it knows; durable.
    pub term: u64,
    /// Its log; entries beyond `synced` may be lost in a crash.
    pub log: Vec<Entry>,
    /// How many entries are durable.
    pub synced: usize,
    /// How many it knows to be committed; forgotten in a crash.
    pub committed: usize,
    /// Grows when entries are taken back, so that news of their sync is not believed.
    pub generation: u64,
    /// What it is.
    pub role: Role,
    /// Who takes part, after how many entries. The last counts, committed or not; empty for one that joins.
    memberships: Vec<(usize, Arc<Membership>)>,
    pub(super) bug: Option<Bug>,
}

impl Member {
    /// A member with an empty log: a founder, or one that is told by its leader who the others are.
    pub fn new(id: Node, founding: Option<Membership>, bug: Option<Bug>) -> Self {
        Self {
            id,
            term: 0,
            log: Vec::new(),
            synced: 0,
            committed: 0,
            generation: 0,
            role: Role::Follower { leader: None, heard_at: 0 },
            memberships: founding.into_iter().map(|members| (0, Arc::new(members))).collect(),
            bug,
        }
    }

    /// Who takes part, as far as it knows; nobody for one that has just joined.
    pub fn membership(&self) -> Arc<Membership> {
        self.memberships.last().map(|(_, members)| members.clone()).unwrap_or_default()
    }

    /// Whether the newest membership is committed, and may be followed by another.
    pub fn is_agreed(&self) -> bool {
        self.memberships.last().is_some_and(|(upto, _)| *upto <= self.committed)
    }

    /// Whether it may lead: a leader that is removed has to, until that is committed.
    pub fn may_lead(&self) -> bool {
        let uncommitted = usize::from(!self.is_agreed());
        let mut possible = self.memberships.iter().rev().take(1 + uncommitted);
        possible.any(|(_, members)| members.votes(self.id))
    }

    /// Whether a peer has confirmed every entry.
    pub fn has_all(&self, peer: Node) -> bool {
        let Role::Leader(peers) = &self.role else { return false };
        peers.get(&peer).is_some_and(|progress| progress.matched >= self.log.len())
    }

    /// Whether a learner has what it needs to vote: nearly all entries, and a recent word to the leader, which
    /// counts as soon as it votes.
    pub fn has_caught_up(&self, peer: Node, now: u64) -> bool {
        let Role::Leader(peers) = &self.role else { return false };
        peers.get(&peer).is_some_and(|it| {
            it.matched + LAG_MAX >= self.log.len() && it.heard_at + RECENT_MS > now
        })
    }

    /// Term of the entry before position `length`; 0 before the first.
    pub fn term_at(&self, length: usize) -> u64 {
        length.checked_sub(1).and_then(|last| self.log.get(last)).map_or(0, |entry| entry.term)
    }

    /// Whether it may vote for a candidate of `term` whose log ends like this (Raft 5.4.1).
    pub fn grants(&self, term: u64, last: (u64, usize)) -> bool {
        let mine = (self.term_at(self.log.len()), self.log.len());
        let complete = last >= mine || self.bug == Some(Bug::VoteForShorterLog);
        self.term < term && complete
    }

    /// Hears of a newer term: whatever it was, it follows now.
    pub fn follow(&mut self, term: u64, leader: Option<Node>, now: u64) {
        self.term = self.term.max(term);
        self.role = Role::Follower { leader, heard_at: now };
    }

    /// Has won an election.
    pub fn lead(&mut self, term: u64, now: u64) {
        self.term = term;
        self.role = Role::Leader(BTreeMap::new());
        self.meet_peers(now);
    }

    /// Sends to all members from now on, and to nobody else.
    fn meet_peers(&mut self, heard_at: u64) {
        let members = self.membership().members();
        let progress = Progress { matched: 0, next: self.log.len(), heard_at };
        let Role::Leader(peers) = &mut self.role else { return };
        peers.retain(|peer, _| members.contains(peer));
        for peer in members.into_iter().filter(|peer| *peer != self.id) {
            peers.entry(peer).or_insert(progress);
        }
    }

    /// Hash of the entry before position `length`, which all before it are chained to.
    fn hash_at(&self, length: usize) -> u64 {
        length.checked_sub(1).and_then(|last| self.log.get(last)).map_or(0, |entry| entry.hash)
    }

    /// Whether the entry at position `at` is as it was written.
    pub fn is_whole(&self, at: usize) -> bool {
        self.log.get(at).is_some_and(|entry| entry.follows(self.hash_at(at)))
    }

    /// Positions of entries that are not, as a start finds them.
    pub fn damaged(&self) -> Vec<usize> {
        if self.bug == Some(Bug::DamageTaken) {
            return Vec::new();
        }
        (0..self.log.len()).filter(|at| !self.is_whole(*at)).collect()
    }

    /// Appends an entry of its own, as the leader; how long the log is then.
    pub fn propose(&mut self, payload: Arc<[u8]>) -> usize {
        self.append(Entry::after(self.hash_at(self.log.len()), self.term, payload));
        self.log.len()
    }

    /// Changes who takes part, as the leader; how long the log is then.
    pub fn propose_members(&mut self, members: Membership) -> usize {
        self.append(Entry::of_members(self.hash_at(self.log.len()), self.term, members));
        self.meet_peers(0);
        self.log.len()
    }

    fn append(&mut self, entry: Entry) {
        if let Some(members) = &entry.members {
            self.memberships.push((self.log.len() + 1, members.clone()));
        }
        self.log.push(entry);
    }

    /// What to send to a peer now, as the leader.
    pub fn append_for(&mut self, peer: Node, now: u64) -> Option<Message> {
        let length = self.log.len();
        let Role::Leader(peers) = &mut self.role else { return None };
        let progress = peers.get_mut(&peer)?;
        let before = progress.next.min(length);
        progress.next = length;
        Some(Message::Append {
            term: self.term,
            before,
            before_term: self.term_at(before),
            entries: self.log[before..].to_vec(),
            committed: self.committed,
            sent_at: now,
        })
    }

    /// A follower takes what its leader sent (Raft 5.3).
    pub fn take(
        &mut self,
        before: (usize, u64),
        entries: Vec<Entry>,
        committed: usize,
    ) -> Appended {
        let (before, before_term) = before;
        let matches = self.term_at(before) == before_term || self.bug == Some(Bug::GapsUnnoticed);
        if before > self.log.len() || !matches {
            return Appended::Refused(before.saturating_sub(1).min(self.committed));
        }
        let upto = before + entries.len();
        for (at, entry) in (before..).zip(entries) {
            match self.log.get(at) {
                Some(held) if held.term == entry.term => {}
                Some(_) => {
                    self.cut(at);
                    self.append(entry);
                }
                None => self.append(entry),
            }
        }
        if self.bug == Some(Bug::CutByOldNews) && upto < self.log.len() {
            self.cut(upto);
        }
        self.committed = self.committed.max(committed.min(upto));
        Appended::Taken(upto)
    }

    /// Entries after the first `length` ones are taken back.
    fn cut(&mut self, length: usize) {
        self.log.truncate(length);
        self.memberships.retain(|(upto, _)| *upto <= length);
        self.synced = self.synced.min(length);
        self.generation += 1;
    }

    /// The leader hears from a follower, which answers what it was sent then.
    pub fn answered(&mut self, peer: Node, upto: usize, matched: bool, sent_at: u64) {
        let Role::Leader(peers) = &mut self.role else { return };
        let Some(progress) = peers.get_mut(&peer) else { return };
        progress.heard_at = progress.heard_at.max(sent_at);
        if matched {
            progress.matched = progress.matched.max(upto);
            progress.next = progress.next.max(upto);
        } else {
            progress.next = upto.max(progress.matched);
        }
        self.advance_commit();
    }

    /// Entries up to here are durable.
    pub fn sync(&mut self, upto: usize) {
        self.synced = self.synced.max(upto.min(self.log.len()));
        self.advance_commit();
    }

    /// Commits what a majority has, once an entry of the own term is among it (Raft 5.4.2).
    fn advance_commit(&mut self) {
        let Role::Leader(peers) = &self.role else { return };
        let durable = |node: Node| {
            let matched = peers.get(&node).map(|progress| progress.matched);
            matched.unwrap_or(if node == self.id { self.synced } else { 0 })
        };
        let members = self.membership();
        let common = match self.bug {
            Some(Bug::CommitWithoutMajority) => Some(self.synced),
            Some(Bug::LearnersCount) => members.common_of_any(durable),
            _ => members.common(durable),
        };
        let common = common.unwrap_or_default();
        if self.term_at(common) == self.term {
            self.committed = self.committed.max(common);
        }
    }

    /// When it last heard from a majority, itself included, as the leader.
    pub fn majority_heard_at(&self, now: u64) -> Option<u64> {
        let Role::Leader(peers) = &self.role else { return None };
        let heard_at = |node: Node| {
            let heard_at = peers.get(&node).map(|progress| progress.heard_at);
            heard_at.unwrap_or(if node == self.id { now } else { 0 })
        };
        self.membership().common(heard_at)
    }

    /// Crashes: of what was not durable, `kept` entries happen to survive, the last of them `torn`.
    pub fn crash(&mut self, mut kept: usize, torn: bool, now: u64) {
        let torn = torn && kept > 0;
        let believed = torn && self.bug == Some(Bug::TornEntryTaken);
        kept -= usize::from(torn && !believed);
        self.cut(self.synced + kept);
        if let Some(last) = self.log.pop() {
            let length = self.log.len();
            self.log.push(if believed { last.torn(self.hash_at(length)) } else { last });
        }
        self.synced = self.log.len();
        self.committed = 0;
        self.role = Role::Follower { leader: None, heard_at: now };
        if self.bug == Some(Bug::VoteForgotten) {
            self.term = self.term_at(self.log.len());
        }
    }

    /// Its disk takes nothing more. Entries that are folded are committed and will be written; those
    /// beyond are lost, since nobody was told that they are here.
    pub fn fill(&mut self, folded: usize) {
        self.cut(self.synced.max(folded));
        self.synced = self.log.len();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(term: u64) -> Entry {
        Entry::after(0, term, Arc::from([1]))
    }

    fn member(terms: &[u64]) -> Member {
        let mut member = Member::new(1, Some(Membership::founding(3)), None);
        member.log = terms.iter().map(|term| entry(*term)).collect();
        member
    }

    fn check_take(held: &[u64], before: (usize, u64), sent: &[u64], want: Appended, log: &[u64]) {
        let mut member = member(held);
        let entries = sent.iter().map(|term| entry(*term)).collect();
        assert_eq!(member.take(before, entries, 0), want);
        let terms: Vec<_> = member.log.iter().map(|entry| entry.term).collect();
        assert_eq!(terms, log);
    }

    #[test]
    fn followers_take_what_fits_and_drop_what_conflicts() {
        check_take(&[], (0, 0), &[1, 1], Appended::Taken(2), &[1, 1]);
        check_take(&[1, 1], (1, 1), &[1], Appended::Taken(2), &[1, 1]);
        check_take(&[1, 1, 1], (1, 1), &[1], Appended::Taken(2), &[1, 1, 1]);
        check_take(&[1, 1, 1], (1, 1), &[2], Appended::Taken(2), &[1, 2]);
        check_take(&[1], (2, 1), &[1], Appended::Refused(0), &[1]);
        check_take(&[1, 1], (2, 2), &[2], Appended::Refused(0), &[1, 1]);
    }

    #[test]
    fn votes_go_to_complete_logs_only() {
        let member = member(&[1, 2]);
        assert!(member.grants(3, (2, 2)));
        assert!(!member.grants(3, (2, 1)));
        assert!(!member.grants(3, (1, 9)));
        assert!(!member.grants(0, (2, 2)), "an old term");
    }

    #[test]
    fn entries_of_old_terms_are_committed_with_one_of_the_own() {
        let mut leader = member(&[1]);
        leader.lead(2, 0);
        leader.sync(1);
        leader.answered(0, 1, true, 5);
        assert_eq!(leader.committed, 0, "Raft 5.4.2");
        let upto = leader.propose(Arc::from([2]));
        leader.sync(upto);
        leader.answered(0, upto, true, 6);
        assert_eq!(leader.committed, 2);
        assert_eq!(leader.majority_heard_at(9), Some(6));
    }

    #[test]
    fn a_crash_keeps_what_is_durable() {
        let mut member = member(&[1, 1, 1]);
        member.sync(1);
        member.crash(2, true, 0);
        assert_eq!(member.log.len(), 2, "the last is torn");
    }
}
