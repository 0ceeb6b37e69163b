//! The invariants checked after every event, one per file. The oracle sees the committed history
//! and the true state of all agents and schedulers.

pub mod accounted;
mod agreement;
mod conserved;
mod deadlines;
pub mod filters;
mod forward;
pub mod launches;
mod limits;
pub mod quiet;
pub mod reads;
mod returns;
pub mod streams;
mod turns;
pub mod updates;
mod wishes;

use std::sync::Arc;

use statemachine::{Batch, Event, State, Time};

use crate::cluster::{EPOCH_MS, Entry, Membership, Node, Output};

pub use statemachine::invariants::Violation;

/// One committed event, with the state before and after it.
#[derive(Clone, Copy, Debug)]
pub struct Fact<'a> {
    /// When it was decided.
    pub at: Time,
    /// The command that it came of.
    pub cause: &'a str,
    /// What happened.
    pub event: &'a Event,
    /// Before.
    pub before: &'a State,
    /// After.
    pub after: &'a State,
}

/// All invariants, and the first that broke.
#[derive(Debug, Default)]
pub struct Oracle {
    /// Set once one is broken; the run ends then.
    pub violation: Option<Violation>,
    /// How many events were checked.
    pub events: u64,
    /// The names of those in the newest entry.
    pub newest: Vec<&'static str>,
    /// Schedulers' tasks and what is known of them.
    pub accounted: accounted::Accounted,
    /// Starts of containers.
    pub launches: launches::Launches,
    /// Streams that are over.
    pub streams: streams::Streams,
    /// Updates and their acknowledgements.
    pub updates: updates::Updates,
    /// What schedulers refused.
    pub filters: filters::Filters,
    /// Who wants no offers.
    pub quiet: quiet::Quiet,
    /// What readers have to see.
    pub reads: reads::Reads,
    returns: returns::Returns,
    turns: turns::Turns,
    agreement: agreement::Agreement,
    deadlines: deadlines::Deadlines,
}

impl Oracle {
    /// Nothing has happened yet in a cluster of these masters.
    pub fn new(founding: Membership) -> Self {
        Self { agreement: agreement::Agreement::new(founding), ..Self::default() }
    }

    /// The committed state, as the first replica folded it.
    pub fn state(&self) -> &State {
        self.agreement.state()
    }

    /// How many entries are history.
    pub fn committed(&self) -> usize {
        self.agreement.length()
    }

    /// Who takes part in the quorum, as far as that is committed.
    pub fn membership(&self) -> Arc<Membership> {
        self.agreement.membership()
    }

    /// Something is wrong; only the first counts.
    pub fn fail(&mut self, invariant: &'static str, text: String) {
        self.violation.get_or_insert(Violation { invariant, text });
    }

    /// Takes the finding of an invariant.
    pub fn judge(&mut self, finding: Result<(), Violation>) {
        if let Err(violation) = finding {
            self.violation.get_or_insert(violation);
        }
    }

    /// A leader has proposed an entry, and believes that it leads to `working`.
    pub fn proposed(&mut self, index: usize, term: u64, working: State) {
        self.agreement.proposed(index, term, working);
    }

    /// A master has won an election.
    pub fn elected(&mut self, term: u64, leader: Node) {
        let finding = self.agreement.elected(term, leader);
        self.judge(finding);
    }

    /// Something was sent that rests on everything up to `index`, the entry there being of `term`.
    pub fn released(&mut self, index: usize, term: Option<u64>, output: &Output) {
        let finding = self.agreement.released(index, term);
        self.judge(finding);
        self.judge(self.updates.sent(output, index, self.state()));
        self.reads.told(index);
        if let Output::Answer(call, taken) = output {
            self.judge(reads::decided(*call, index));
            if call.is_late && *taken {
                let text = format!("a late call of scheduler {} was taken", call.scheduler);
                self.fail("superseded streams are rejected", text);
            }
        }
    }

    /// A replica has folded entry `index`.
    pub fn applied(&mut self, index: usize, entry: &Entry, state: &mut State) {
        if index > self.agreement.length() {
            let after = self.check(entry, index);
            let finding = self.agreement.extend(entry, after);
            self.judge(finding);
        }
        let finding = self.agreement.applied(index, entry, state);
        self.judge(finding);
    }

    /// A replica has started from a snapshot.
    pub fn restored(&mut self, index: usize, state: &mut State) {
        let finding = self.agreement.restored(index, state);
        self.judge(finding);
    }

    /// Time has passed under a leader that decides undisturbed.
    pub fn waited(&mut self, now: u64) {
        self.judge(self.deadlines.overdue(Time(EPOCH_MS + now)));
        self.judge(self.streams.waited(self.state(), now));
    }

    /// Folds an entry for the first time, and looks at every event of it.
    fn check(&mut self, entry: &Entry, index: usize) -> State {
        let mut after = self.agreement.state().clone();
        let Ok(batch) = Batch::decode(&entry.payload) else { return after };
        if batch.at < after.cluster.now {
            let text = format!("{} after {}", batch.at, after.cluster.now);
            self.fail("time in the journal never runs backwards", text);
        }
        self.newest.clear();
        for record in &batch.records {
            self.newest.extend(record.events.iter().map(Event::name));
            let decided_on = after.clone();
            for event in &record.events {
                let before = after.clone();
                statemachine::apply(&mut after, batch.at, event, &mut Vec::new());
                let (at, cause) = (batch.at, record.cause.as_str());
                let fact = Fact { at, cause, event, before: &before, after: &after };
                self.event(&fact, index);
            }
            self.judge(limits::decided(&record.cause, &decided_on, &after));
        }
        let broken = statemachine::invariants::check(&after).into_iter().next();
        self.judge(broken.map_or(Ok(()), Err));
        after
    }

    fn event(&mut self, fact: &Fact<'_>, index: usize) {
        self.events += 1;
        self.updates.event(fact, index);
        let findings = [
            forward::event(fact),
            conserved::event(fact),
            wishes::event(fact),
            self.deadlines.event(fact),
            self.streams.event(fact),
            self.filters.event(fact),
            self.quiet.event(fact, self.events),
            self.returns.event(fact),
            self.turns.event(fact),
            self.accounted.event(fact),
        ];
        for finding in findings {
            self.judge(finding);
        }
    }
}

/// A violation unless `holds`.
fn demand(
    holds: bool,
    invariant: &'static str,
    text: impl FnOnce() -> String,
) -> Result<(), Violation> {
    if holds { Ok(()) } else { Err(Violation { invariant, text: text() }) }
}
