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
pub mod volumes;
mod wishes;

use journal::Committed;
use statemachine::{Batch, Event, State, Time};

use crate::cluster::{EPOCH_MS, Node, Output};
use crate::happening::Life;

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
    /// Volumes that may be deleted.
    pub volumes: volumes::Volumes,
    returns: returns::Returns,
    turns: turns::Turns,
    agreement: agreement::Agreement,
    deadlines: deadlines::Deadlines,
}

impl Oracle {
    /// Discards the history after entry `last`, as a restore does. Observations on the agents' hosts remain.
    pub fn rewind(&mut self, last: u64) {
        let Self { violation, events, launches, streams, mut updates, volumes, agreement, .. } =
            std::mem::take(self);
        updates.acknowledged.clear();
        *self = Self { violation, launches, streams, updates, volumes, ..Self::default() };
        for (index, entry) in agreement.entries.range(..=last) {
            let after = self.check(entry, *index as usize);
            self.agreement.extend(entry, after);
        }
        self.events = events;
    }

    /// The committed state, as the first replica folded it.
    pub fn state(&self) -> &State {
        self.agreement.state()
    }

    /// How many entries are history.
    pub fn committed(&self) -> usize {
        self.agreement.length()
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

    /// Returns the committed entry that leads to the state of a release.
    pub fn index_of(&mut self, state: &State) -> usize {
        self.agreement.index_of(state).unwrap_or_else(|violation| {
            self.judge(Err(violation));
            0
        })
    }

    /// A master has won an election.
    pub fn elected(&mut self, term: u64, leader: (Node, Life)) {
        let finding = self.agreement.elected(term, leader);
        self.judge(finding);
    }

    /// Something was sent that rests on everything up to `index`.
    pub fn released(&mut self, index: usize, output: &Output) {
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

    /// Checks an entry that a replica has applied after entry `previous`.
    pub fn applied(&mut self, previous: u64, entry: &Committed, state: &State) {
        self.judge(self.agreement.applied(previous, entry, state));
        let index = entry.index as usize;
        if index > self.agreement.length() && self.violation.is_none() {
            if self.check(entry, index) != *state {
                self.fail(
                    "the applied state equals the leader's working state",
                    format!("states differ at entry {index}"),
                );
            }
            self.agreement.extend(entry, state.clone());
        }
    }

    /// A replica has started from a snapshot.
    pub fn restored(&mut self, index: usize, state: &State) {
        let finding = self.agreement.compare(index, state, "a snapshot is the state");
        self.judge(finding);
    }

    /// Time has passed under a leader that decides undisturbed.
    pub fn waited(&mut self, now: u64) {
        self.judge(self.deadlines.overdue(Time(EPOCH_MS + now)));
        self.judge(self.streams.waited(self.state(), now));
    }

    /// Folds an entry for the first time, and looks at every event of it.
    fn check(&mut self, entry: &Committed, index: usize) -> State {
        let mut after = self.agreement.state().clone();
        let Ok(batch) = Batch::decode(&entry.payload) else { return after };
        if batch.at < after.cluster.now && !batch.records.is_empty() {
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
