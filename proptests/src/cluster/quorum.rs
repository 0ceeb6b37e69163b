//! Message delivery, elections and leadership among the simulated masters.

use super::{Append, Appended, Master, Membership, Message, Node, Role};
use crate::bug::Bug;
use crate::happening::{Happening, Place};
use crate::nature::Nature;

/// Between two looks of a master at its timers; also how often a leader lets its peers hear.
const BEAT_MS: u64 = 50;
/// A follower that hears of no leader for this long, and up to twice as long, stands for election.
const ELECTION_MS: u64 = 150;
/// A follower that has heard of a leader votes for no other for this long, and neither does one that has just started:
/// it may have heard of one before.
pub(super) const CONTENT_MS: u64 = 2 * ELECTION_MS;

/// A leader whose majority has answered at once for this long has no excuse.
const SETTLED_MS: u64 = 3_000;

/// All masters.
#[derive(Debug)]
pub struct Quorum {
    /// By number.
    pub masters: Vec<Master>,
}

impl Quorum {
    /// Masters that were never started.
    pub fn new(count: u8, bug: Option<Bug>) -> Self {
        let founder = |id| Master::new(id, Some(Membership::founding(count)), bug);
        Self { masters: (0..count).map(founder).collect() }
    }

    /// One more master, which is to join; its number.
    pub fn add(&mut self, nature: &mut Nature) -> Node {
        let id = self.masters.len() as Node;
        self.masters.push(Master::new(id, None, nature.bug));
        nature.masters.push(id);
        id
    }

    /// The master that leads the newest term.
    pub fn leader(&self) -> Option<&Master> {
        self.masters.iter().filter(|it| it.leads()).max_by_key(|it| it.member.term)
    }

    /// Whether a leader decides, and has for some time, with a majority that answers at once.
    pub fn is_settled(&self, nature: &Nature) -> bool {
        self.leader().is_some_and(|leader| {
            leader.paused_until + SETTLED_MS < nature.now
                && leader.settled_since + SETTLED_MS < nature.now
                && leader.leader.is_some()
        })
    }

    /// A master looks at its timers.
    pub fn beat(&mut self, id: Node, nature: &mut Nature) {
        let master = &mut self.masters[usize::from(id)];
        let life = master.life;
        nature.after(BEAT_MS, Happening::Beat(Place::Master(id), life));
        if !master.damaged.is_empty() {
            return self.mend(id, nature);
        }
        match master.member.role {
            Role::Leader(_) => {
                let heard_at = master.member.majority_heard_at(nature.now).unwrap_or_default();
                if nature.now > heard_at + 6 * BEAT_MS || master.leader.is_none() {
                    master.settled_since = nature.now;
                }
                // a real leader is slow to find out too: long enough to decide much in vain
                if nature.now > heard_at + 20 * BEAT_MS {
                    let term = master.member.term;
                    return master.step_down(term, None, nature);
                }
                if master.member.is_agreed() && !master.member.may_lead() {
                    // it was removed, and has seen to it that the others know
                    let term = master.member.term;
                    return master.step_down(term, None, nature);
                }
                if master.leader.is_some() {
                    master.turn(nature);
                    master.change_members(nature);
                }
                self.replicate(id, nature);
            }
            Role::Follower { heard_at, .. } => {
                let patience_ms = nature.dice.between(ELECTION_MS, 2 * ELECTION_MS);
                if nature.now > heard_at + patience_ms {
                    self.campaign(id, false, nature);
                }
            }
        }
    }

    /// The leader hands over to another voter.
    pub fn hand_over(&mut self, to: Node, nature: &mut Nature) {
        let Some(id) = self.leader().map(|leader| leader.id).filter(|id| *id != to) else { return };
        let master = &mut self.masters[usize::from(id)];
        if master.member.membership().votes(to) {
            nature.note(format_args!("master {id} hands over to master {to}"));
            master.hands_over = true;
            let (term, length) = (master.member.term, master.member.log.len());
            send(id, to, Message::TakeOver { term, length }, nature);
        }
    }

    /// Flips a bit of a committed entry of a master's log, if another one has it whole.
    pub fn flip(&mut self, id: Node, nature: &mut Nature) {
        let committed = nature.oracle.committed().min(self.masters[usize::from(id)].member.synced);
        let at = nature.dice.below(committed as u64) as usize;
        let pick = nature.dice.roll();
        let members = nature.oracle.membership();
        // one that is lost for good votes until another has taken its place, and its copy is lost with it
        let is_kept = |it: Node| members.votes(it) && nature.masters.contains(&it);
        let mut others = self.masters.iter().filter(|it| it.id != id && is_kept(it.id));
        if at < committed && others.any(|it| it.damaged.is_empty() && it.member.is_whole(at)) {
            nature.note(format_args!("entry {} of master {id} is corrupted", at + 1));
            self.masters[usize::from(id)].member.log[at].flip(pick);
        }
    }

    /// A master gets the entries that it found damaged from others that have them whole.
    fn mend(&mut self, id: Node, nature: &mut Nature) {
        let mut damaged = std::mem::take(&mut self.masters[usize::from(id)].damaged);
        damaged.retain(|at| {
            let wanted = self.masters[usize::from(id)].member.log.get(*at).map(|it| it.hash);
            let mut others = self.masters.iter().filter(|it| it.id != id && it.up);
            let found = others.find_map(|other| {
                let entry = other.member.log.get(*at).filter(|it| Some(it.hash) == wanted)?;
                let is_near = nature.network.connects(Place::Master(id), Place::Master(other.id));
                (is_near && other.member.is_whole(*at)).then(|| entry.clone())
            });
            let Some(entry) = found else { return true };
            nature.note(format_args!("master {id} repairs entry {}", at + 1));
            self.masters[usize::from(id)].member.log[*at] = entry;
            false
        });
        self.masters[usize::from(id)].damaged = damaged;
    }

    /// A leader decides, and sends the outcome on.
    pub fn turn(&mut self, id: Node, nature: &mut Nature) {
        if self.masters[usize::from(id)].turn(nature) {
            self.replicate(id, nature);
        }
    }

    /// Entries have become durable at a master.
    pub fn synced(
        &mut self,
        id: Node,
        (generation, upto): (u64, usize),
        answer: Option<Append>,
        nature: &mut Nature,
    ) {
        let master = &mut self.masters[usize::from(id)];
        if generation != master.member.generation {
            return;
        }
        master.member.sync(upto);
        master.advance(nature);
        let answer = answer.filter(|to| to.term == master.member.term);
        if let Some(Append { leader, term, sent_at }) = answer {
            let appended = Message::Appended { term, upto, matched: true, sent_at };
            send(id, leader, appended, nature);
        }
    }

    /// A message between masters has arrived.
    pub fn raft(&mut self, from: Node, to: Node, message: Message, nature: &mut Nature) {
        let master = &mut self.masters[usize::from(to)];
        if !master.takes_part(nature.now) {
            return;
        }
        match message {
            Message::Append { term, sent_at, .. } if term < master.member.term => {
                let term = master.member.term;
                let refused = Message::Appended { term, upto: 0, matched: false, sent_at };
                send(to, from, refused, nature);
            }
            Message::Append { term, before, before_term, entries, committed, sent_at } => {
                master.step_down(term, Some(from), nature);
                let appended = master.member.take((before, before_term), entries, committed);
                let (upto, matched) = match appended {
                    Appended::Refused(upto) => (upto, false),
                    Appended::Taken(upto) => (upto, true),
                };
                let is_full = master.full_until > nature.now;
                let at_once = !matched || is_full || nature.has(Bug::AnswerBeforeSync);
                if at_once {
                    send(to, from, Message::Appended { term, upto, matched, sent_at }, nature);
                }
                if matched && !is_full {
                    let answer = Append { leader: from, term, sent_at };
                    master.plan_sync(upto, Some(answer).filter(|_| !at_once), nature);
                }
                master.advance(nature);
            }
            Message::Appended { term, .. } if term > master.member.term => {
                master.step_down(term, None, nature);
            }
            Message::Appended { term, upto, matched, sent_at } if term == master.member.term => {
                master.member.answered(from, upto, matched, sent_at);
                master.advance(nature);
            }
            Message::Appended { .. } => {}
            Message::TakeOver { term, length } => {
                if term != master.member.term || matches!(master.member.role, Role::Leader(_)) {
                    return;
                }
                if length <= master.member.synced {
                    return self.campaign(to, true, nature);
                }
                // the last entries are still on their way, or to its disk
                let message = Message::TakeOver { term, length };
                nature.after(10, Happening::Raft { from, to, message });
            }
        }
    }

    fn replicate(&mut self, id: Node, nature: &mut Nature) {
        for peer in 0..self.masters.len() as Node {
            let master = &mut self.masters[usize::from(id)];
            if master.hands_over && master.member.has_all(peer) {
                // nobody is to hear of a leader that wants to be none
                continue;
            }
            if let Some(message) = master.append_for(peer, nature.now) {
                send(id, peer, message, nature);
            }
        }
    }

    /// An election, held in an instant: who can be asked answers by the rules, after a round of
    /// pre-votes that leaves terms alone (Raft 9.6). If the leader `hands_over`, its followers need not wait until they have
    /// not heard of it for a while.
    fn campaign(&mut self, id: Node, hands_over: bool, nature: &mut Nature) {
        let master = &self.masters[usize::from(id)];
        if !master.takes_part(nature.now) || !master.member.may_lead() {
            return;
        }
        let candidate = &master.member;
        let members = candidate.membership();
        let is_asked = |it: &&Master| {
            (members.votes(it.id) || nature.has(Bug::RemovedVote)) && can_vote(it, id, nature)
        };
        let is_free = |it: &&Master| hands_over || !is_content(it, nature.now);
        let reached: Vec<_> = self.masters.iter().filter(is_asked).filter(is_free).collect();
        let terms = reached.iter().map(|it| it.member.term);
        let term = terms.fold(candidate.term, u64::max) + 1;
        let last = (candidate.term_at(candidate.log.len()), candidate.log.len());
        let others = reached.iter().filter(|it| it.member.grants(term, last));
        let voters: Vec<_> = [id].into_iter().chain(others.map(|it| it.id)).collect();
        let is_elected = if nature.has(Bug::RemovedVote) {
            members.configs.iter().all(|config| voters.len() > config.len() / 2)
        } else {
            members.common(|node| voters.contains(&node)) == Some(true)
        };
        if !is_elected {
            return;
        }
        nature.note(format_args!("master {id} is elected for term {term} by {voters:?}"));
        nature.oracle.elected(term, id);
        for voter in &voters {
            self.masters[usize::from(*voter)].step_down(term, Some(id), nature);
        }
        let master = &mut self.masters[usize::from(id)];
        master.member.lead(term, nature.now);
        let upto = master.member.propose(std::sync::Arc::from([]));
        master.plan_sync(upto, None, nature);
        self.replicate(id, nature);
    }
}

/// Whether a master leads, or has heard of a leader lately.
fn is_content(master: &Master, now: u64) -> bool {
    match master.member.role {
        Role::Leader(_) => true,
        Role::Follower { heard_at, .. } => now < heard_at + CONTENT_MS,
    }
}

/// Whether a master can be asked for its vote.
fn can_vote(master: &Master, candidate: Node, nature: &Nature) -> bool {
    let (there, back) = (Place::Master(candidate), Place::Master(master.id));
    master.id != candidate
        && master.takes_part(nature.now)
        && master.paused_until <= nature.now
        && nature.network.connects(there, back)
}

fn send(from: Node, to: Node, message: Message, nature: &mut Nature) {
    let blocked = nature.network.blocks(Place::Master(from), Place::Master(to));
    let lost = !nature.calm && nature.dice.chance(5);
    if blocked || lost {
        return;
    }
    if !nature.calm && nature.dice.chance(10) {
        let delay_ms = nature.delay_ms();
        nature.after(delay_ms, Happening::Raft { from, to, message: message.clone() });
    }
    let delay_ms = nature.delay_ms();
    nature.after(delay_ms, Happening::Raft { from, to, message });
}
