//! A simulated master: a Raft member, its replica, and the leader core while it leads.

use statemachine::{State, Time, cluster};

use super::quorum::CONTENT_MS;
use super::{
    Append, Change, Leader, Member, Membership, Message, Next, Node, Output, Replica, Role,
};
use crate::bug::Bug;
use crate::happening::{End, Happening, Life, OPERATOR, Place, Request, ToClient};
use crate::nature::Nature;

/// The cluster's id.
pub const CLUSTER: &str = "c";
/// Where all clocks start; far from 0, as a real one.
pub const EPOCH_MS: u64 = 1_000_000;

/// How long a leader answers reads after a majority's last word: less than any of these votes for no other.
const LEASE_MS: u64 = CONTENT_MS - 50;
/// The journal may refuse a batch once a majority has been silent for this long.
const DOUBTED_MS: u64 = 300;

/// One master.
#[derive(Debug)]
pub struct Master {
    /// Its number.
    pub id: Node,
    /// How often it was started.
    pub life: Life,
    /// Whether its process is there.
    pub up: bool,
    /// It does nothing until then.
    pub paused_until: u64,
    /// How far its clock is ahead.
    pub ahead_ms: u64,
    /// How far its time is ahead while it leads, whatever becomes of its clock.
    leads_ahead_ms: u64,
    /// Its disk takes nothing until then.
    pub full_until: u64,
    /// Its disk takes its time until then.
    pub slow_until: u64,
    /// Positions of entries that it found damaged when it started, and has not got from others yet.
    pub damaged: Vec<usize>,
    /// Its log.
    pub member: Member,
    /// What is folded from it.
    pub replica: Replica,
    /// Since when nothing has disturbed it as leader.
    pub settled_since: u64,
    /// Set while it decides.
    pub leader: Option<Leader>,
    /// What it changes in the quorum while it leads.
    change: Option<Change>,
    /// It has asked another to lead, and decides nothing more.
    pub hands_over: bool,
    turn_planned: bool,
    kept: Option<State>,
}

impl Master {
    /// A master that was never started: a founder, or one that is to join.
    pub fn new(id: Node, founding: Option<Membership>, bug: Option<Bug>) -> Self {
        Self {
            id,
            life: 0,
            up: false,
            paused_until: 0,
            ahead_ms: 0,
            leads_ahead_ms: 0,
            full_until: 0,
            slow_until: 0,
            damaged: Vec::new(),
            member: Member::new(id, founding, bug),
            replica: Replica::default(),
            settled_since: 0,
            leader: None,
            change: None,
            hands_over: false,
            turn_planned: false,
            kept: None,
        }
    }

    /// Whether it leads its term, deciding or about to.
    pub fn leads(&self) -> bool {
        self.up && matches!(self.member.role, Role::Leader(_))
    }

    /// Whether it takes part in the quorum: with a full disk or a damaged log it does not.
    pub fn takes_part(&self, now: u64) -> bool {
        let is_full = self.full_until > now && self.member.bug != Some(Bug::FullDiskConfirmed);
        self.up && !is_full && self.damaged.is_empty()
    }

    /// Its process starts.
    pub fn start(&mut self, nature: &mut Nature) {
        self.life += 1;
        self.up = true;
        self.turn_planned = false;
        self.replica.restart(&mut nature.oracle);
        self.member.role = Role::Follower { leader: None, heard_at: nature.now };
        self.damaged = self.member.damaged();
        nature.set_life(self.id, self.life, true);
        nature.note(format_args!("master {} starts, {} applied", self.id, self.replica.applied));
        let delay_ms = nature.dice.between(1, 50);
        nature.after(delay_ms, Happening::Beat(Place::Master(self.id), self.life));
    }

    /// Its process dies; entries that were not durable may be gone.
    pub fn crash(&mut self, nature: &mut Nature) {
        let loose = self.member.log.len() - self.member.synced;
        let kept = nature.dice.below(loose as u64 + 1) as usize;
        let torn = nature.dice.chance(300);
        nature.note(format_args!(
            "master {} dies, {kept} of {loose} unsynced entries survive",
            self.id
        ));
        self.up = false;
        self.leader = None;
        self.change = None;
        self.hands_over = false;
        self.kept = None;
        self.member.crash(kept, torn, nature.now);
        nature.set_life(self.id, self.life, false);
        let place = Place::Master(self.id);
        nature.break_streams(|_, _, master| master == place);
    }

    /// Its machine is lost for good, or no longer needed: it never starts again.
    pub fn end(&mut self, nature: &mut Nature) {
        if self.up {
            self.crash(nature);
        }
        nature.note(format_args!("master {} is gone", self.id));
        nature.masters.retain(|id| *id != self.id);
    }

    /// It no longer leads: nothing that was not committed was promised, and all streams end.
    pub fn step_down(&mut self, term: u64, leader: Option<Node>, nature: &mut Nature) {
        if matches!(self.member.role, Role::Leader(_)) {
            nature
                .note(format_args!("master {} no longer leads term {}", self.id, self.member.term));
        }
        self.member.follow(term, leader, nature.now);
        self.change = None;
        self.hands_over = false;
        if let Some(leader) = self.leader.take() {
            self.kept = Some(leader.working().clone());
            let place = Place::Master(self.id);
            nature.break_streams(|_, _, master| master == place);
        }
    }

    /// Its disk is full for a while: it decides nothing, and what is written nowhere is lost.
    pub fn fill_disk(&mut self, for_ms: u64, nature: &mut Nature) {
        nature.note(format_args!("the disk of master {} is full", self.id));
        self.full_until = nature.now + for_ms;
        self.step_down(self.member.term, None, nature);
        self.member.fill(self.replica.applied);
    }

    /// How far the state goes that it answers reads from, if it does: as the leader, while a majority's
    /// last word is recent.
    pub fn read(&self, nature: &Nature) -> Option<usize> {
        self.leader.as_ref().filter(|_| !self.hands_over)?;
        let heard_at = self.member.majority_heard_at(nature.now)?;
        let holds = nature.now < heard_at + LEASE_MS || nature.has(Bug::StaleReads);
        holds.then_some(self.replica.applied)
    }

    /// A client's request arrives.
    pub fn ask(&mut self, request: Request, nature: &mut Nature) {
        let over_stream = request.call.is_none() && request.session != OPERATOR;
        if over_stream && !nature.network.listens(request.session, End::Master) {
            return;
        }
        if request.call.is_some() && self.read(nature).is_none() {
            return;
        }
        match &mut self.leader {
            Some(leader) => {
                if let Some(call) = request.call.filter(|_| nature.has(Bug::AnswerOnReceipt)) {
                    let settled = leader.settled();
                    leader.receive(request);
                    self.plan_turn(nature);
                    return self.send(settled, Output::Answer(call, true), nature);
                }
                leader.receive(request);
                self.plan_turn(nature);
            }
            None if over_stream => {
                let hint = match self.member.role {
                    Role::Follower { leader, .. } => leader,
                    Role::Leader(_) => None,
                };
                nature.tell(request.session, ToClient::NotLeader(hint));
                nature.break_stream(request.session);
            }
            None => {}
        }
    }

    /// The master's end of a stream notices that it is over.
    pub fn ended(&mut self, session: statemachine::Session, nature: &mut Nature) {
        if let Some(leader) = &mut self.leader {
            leader.ended(session);
            self.plan_turn(nature);
        }
    }

    fn plan_turn(&mut self, nature: &mut Nature) {
        if !std::mem::replace(&mut self.turn_planned, true) {
            nature.after(1, Happening::Turn(self.id, self.life));
        }
    }

    /// An operator wants the quorum changed. One change at a time; who does not lead says so, and is asked no more.
    pub fn begin_change(&mut self, change: Change) {
        if self.leader.is_some() {
            self.change.get_or_insert(change);
        }
    }

    /// Takes the next step of a change, once the one before is committed.
    pub fn change_members(&mut self, nature: &mut Nature) {
        let Some(change) = self.change.filter(|_| self.member.is_agreed() && !self.hands_over)
        else {
            return;
        };
        let has_caught_up = |node| self.member.has_caught_up(node, nature.now);
        match change.next(&self.member.membership(), has_caught_up) {
            Next::Wait => {}
            Next::Done => self.change = None,
            Next::Write(mut members) => {
                if nature.has(Bug::JointSkipped) {
                    members.configs.drain(..members.configs.len() - 1);
                }
                nature.note(format_args!("master {} proposes {members}", self.id));
                let upto = self.member.propose_members(members);
                self.plan_sync(upto, None, nature);
            }
        }
    }

    /// The leader decides; what it decided is proposed. Returns whether there is news for peers.
    pub fn turn(&mut self, nature: &mut Nature) -> bool {
        self.turn_planned = false;
        if self.hands_over {
            return false;
        }
        let held = !nature.has(Bug::ClockNotHeld);
        let clock_ms = nature.now + if held { self.leads_ahead_ms } else { self.ahead_ms };
        let seed = nature.dice.roll();
        let Some(turn) =
            self.leader.as_mut().and_then(|leader| leader.turn(EPOCH_MS + clock_ms, seed))
        else {
            return false;
        };
        let settled = self.leader.as_ref().map_or(0, Leader::settled);
        for output in turn.outputs {
            self.send(settled, output, nature);
        }
        let proposed = turn.batch.is_some();
        if let Some((bytes, working)) = turn.batch {
            if !self.is_refused(nature) {
                self.propose(bytes, working, nature);
            } else if !nature.has(Bug::HoleInTerm) {
                // whatever it decides from now on would rest on what never happened (decision 0011)
                self.step_down(self.member.term, None, nature);
                return false;
            }
        }
        self.advance(nature);
        proposed
    }

    /// Whether the journal refuses a batch: it may where a majority has been silent for long.
    fn is_refused(&self, nature: &mut Nature) -> bool {
        let heard_at = self.member.majority_heard_at(nature.now).unwrap_or_default();
        nature.now > heard_at + DOUBTED_MS && nature.dice.chance(300)
    }

    fn propose(&mut self, bytes: Vec<u8>, working: State, nature: &mut Nature) {
        let upto = self.member.propose(bytes.into());
        nature.note(format_args!("master {} proposes entry {upto}", self.id));
        nature.oracle.proposed(upto, self.member.term, working);
        self.plan_sync(upto, None, nature);
        let Some(leader) = &mut self.leader else { return };
        leader.park(upto);
        if nature.has(Bug::SendBeforeCommit) {
            for (upto, output) in leader.release(upto) {
                self.send(upto, output, nature);
            }
        }
    }

    /// Entries up to `upto` will be durable some time later.
    pub fn plan_sync(&mut self, upto: usize, answer: Option<Append>, nature: &mut Nature) {
        let delay_ms = match nature.dice.below(100) {
            _ if self.slow_until > nature.now => nature.dice.between(50, 1_000),
            0..15 => nature.dice.between(5, 150),
            _ => 1,
        };
        let (master, life, generation) = (self.id, self.life, self.member.generation);
        nature.after(delay_ms, Happening::Synced { master, life, generation, upto, answer });
    }

    /// Folds what is committed, starts to decide when all of it is, and sends what waited for it.
    pub fn advance(&mut self, nature: &mut Nature) {
        let committed = self.member.committed.min(self.member.log.len());
        while self.replica.applied < committed {
            let (entry, known) =
                (&self.member.log[self.replica.applied], nature.oracle.committed());
            self.replica.apply(entry, nature.bug, &mut nature.oracle);
            if nature.oracle.committed() > known {
                let events = nature.oracle.newest.join(" ");
                nature.note(format_args!("entry {} is committed: {events}", known + 1));
            }
        }
        self.begin(nature);
        let Some(leader) = &mut self.leader else { return };
        let released = leader.release(self.replica.applied);
        let any = !released.is_empty();
        for (upto, output) in released {
            self.send(upto, output, nature);
        }
        if any {
            self.plan_turn(nature);
        }
    }

    /// The first decision comes after everything up to the own term's first entry is folded.
    fn begin(&mut self, nature: &mut Nature) {
        let own = nature.has(Bug::DecidesTooEarly)
            || self.replica.applied > 0
                && self.member.term_at(self.replica.applied) == self.member.term;
        if self.leader.is_some() || !self.leads() || !own {
            return;
        }
        let lead = cluster::Lead {
            term: self.member.term,
            leader: u64::from(self.id),
            cluster: CLUSTER.into(),
            public: None,
        };
        let kept = self.kept.take().filter(|_| nature.has(Bug::WorkingStateKept));
        let state = kept.unwrap_or_else(|| self.replica.state.clone());
        nature.note(format_args!("master {} decides in term {}", self.id, self.member.term));
        self.settled_since = nature.now;
        // from the clock or the journal, whichever is ahead; then time runs evenly, as for a real leader
        self.leads_ahead_ms =
            self.ahead_ms.max(state.cluster.now.since_ms(Time(EPOCH_MS + nature.now)));
        let committed = (state, self.replica.applied);
        self.leader = Some(Leader::new(committed, nature.settings.clone(), lead, nature.bug));
        self.plan_turn(nature);
    }

    fn send(&mut self, upto: usize, output: Output, nature: &mut Nature) {
        let entry = upto.checked_sub(1).and_then(|at| self.member.log.get(at));
        nature.oracle.released(upto, entry.map(|entry| entry.term), &output);
        match output {
            Output::Tell(session, message) => nature.tell(session, message),
            Output::Close(session, message) => {
                if let Some(message) = message {
                    nature.tell(session, message);
                }
                nature.break_stream(session);
            }
            Output::Answer(call, taken) => {
                let delay_ms = nature.delay_ms();
                let back = (Place::Master(self.id), Place::Scheduler(call.scheduler));
                if !nature.network.blocks(back.0, back.1) {
                    let (scheduler, life, call) = (call.scheduler, call.life, call.number);
                    nature.after(delay_ms, Happening::Answer { scheduler, life, call, taken });
                }
            }
        }
    }

    /// What to send to a peer at present.
    pub fn append_for(&mut self, peer: Node, now: u64) -> Option<Message> {
        self.member.append_for(peer, now)
    }
}
