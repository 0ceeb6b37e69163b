//! The leader's I/O-free core, which decides commands ahead of their commit.
//!
//! ```text
//!  inputs ─turn─▶ decided at once on the working state ─▶ one batch ─▶ (journal) ─▶ committed()
//!                        │ replies and effects                                        │
//!                        └────────────── parked, first in first out ──────────────────┴─▶ Release
//! ```

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use bytes::Bytes;
use statemachine::cluster::Tick;
use statemachine::operation::Retell;
use statemachine::{
    Batch, Command, Context, Effect, Principal, Record, Rejection, Reply, Settings, State, Time,
    Written, decide,
};

use super::allocation::{Delegation, Demand};
use super::notices;
use crate::config::Whitelist;
use crate::telemetry::counters::Meter;

/// Batches that may wait for their commit at a time. When so many do, the next one grows instead.
pub const WINDOW_BATCHES: usize = 8;
/// How large a batch becomes before it takes no more commands.
const BATCH_BYTES: usize = 2 << 20;
/// How much may come of one command, so that it always fits into the batch that it ends.
const RECORD_BYTES_MAX: usize = 20 << 20;
const _: () = assert!(BATCH_BYTES + RECORD_BYTES_MAX < journal::MAX_PROPOSAL_BYTES - (1 << 20));
/// Bytes that may wait for their commit at a time, but for the last batch: members that are busy with more are late with
/// their heartbeats.
const WINDOW_BYTES: usize = 4 << 20;
/// How long a cycle waits after one that was cut short and made no offer.
const UNFINISHED_PAUSE_MS: u64 = 250;
/// How often those who have not acknowledged the end of an operation are looked for.
const RETELL_INTERVAL_MS: u64 = 10_000;

/// Who asks. It is written down whether or not it is proven; decisions depend on it only if it is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Caller {
    /// On whose behalf.
    pub principal: Option<Principal>,
    /// Whether it has been proven to be his.
    pub is_proven: bool,
    /// The address that an operator's request came from.
    pub origin: Option<Arc<str>>,
}

/// Something to decide, and whom to tell.
#[derive(Debug)]
pub struct Input<T> {
    /// What is asked.
    pub command: Command,
    /// Who asks it.
    pub caller: Caller,
    /// Handed back with the answer.
    pub ticket: T,
}

/// One command, decided.
#[derive(Debug)]
pub struct Decided<T> {
    /// Who asked; none for what the leader asked of itself.
    pub ticket: Option<T>,
    /// The answer.
    pub outcome: Result<Reply, Rejection>,
    /// What to send.
    pub effects: Vec<Effect>,
}

/// Decisions that may leave the master, in order.
#[derive(Debug)]
pub struct Release<T> {
    /// The state that they left behind: descriptions that messages need are looked up here.
    pub state: State,
    /// The decisions.
    pub decided: Vec<Decided<T>>,
}

/// One batch for the journal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proposal {
    /// Counts the batches of this leader from 1, without gaps.
    pub sequence: u64,
    /// The encoded batch.
    pub payload: Bytes,
}

/// A leader between two batches. To lose leadership is to drop it.
#[derive(Debug)]
pub struct Core<T> {
    state: State,
    settings: Arc<Settings>,
    proposed: u64,
    committed: u64,
    /// What may leave after which batch, and how large that is.
    parked: VecDeque<(u64, usize, Release<T>)>,
    demand: Demand,
    /// Set if an allocator module runs the cycles.
    pub(super) delegation: Option<Delegation>,
    next_allocation: Time,
    /// When operations were told again last; none by this leader yet.
    retold: Option<Time>,
    meter: Arc<Meter>,
}

impl<T> Core<T> {
    /// A leader that goes on from what is committed.
    pub fn new(committed: State, settings: Arc<Settings>) -> Self {
        Self {
            state: committed,
            demand: Demand::new(settings.allocation_interval_ms),
            settings,
            proposed: 0,
            committed: 0,
            parked: VecDeque::new(),
            delegation: None,
            next_allocation: Time(0),
            retold: None,
            meter: Arc::default(),
        }
    }

    /// The same, telling `meter` how long allocations take. No decision depends on that.
    pub(crate) fn measured(self, meter: Arc<Meter>) -> Self {
        Self { meter, ..self }
    }

    /// Applies the current content of `--whitelist` to later decisions.
    pub(crate) fn follow_whitelist(&mut self, whitelist: Option<&Whitelist>) {
        let hosts = whitelist.map(|whitelist| whitelist.hosts.get());
        if hosts != self.settings.whitelist {
            Arc::make_mut(&mut self.settings).whitelist = hosts;
        }
    }

    /// The working state, ahead of the journal.
    pub fn state(&self) -> &State {
        &self.state
    }

    /// Counts the batches that wait for their commit.
    pub(crate) fn in_flight(&self) -> u64 {
        self.proposed - self.committed
    }

    /// Whether no further batch may be proposed for now.
    pub fn is_full(&self) -> bool {
        let bytes = self.parked.iter().map(|(_, bytes, _)| bytes).sum::<usize>();
        self.proposed - self.committed >= WINDOW_BATCHES as u64 || bytes >= WINDOW_BYTES
    }

    /// Whether a turn without inputs has something to do.
    pub fn is_due(&self, now: Time) -> bool {
        self.next_allocation <= now
            || self.demand.is_there()
            || self.delegation.as_ref().is_some_and(|it| it.response.is_some())
            || self.is_tick_due(now)
            || self.is_retelling_due(now)
    }

    /// Decides `inputs` in order, then what time has brought about, then one allocation if
    /// something asks for it. Once the batch is full the turn ends: what it has not taken of `inputs` is
    /// for the next, and all else is still due. The batch is to be proposed now; releases come from
    /// [`committed`](Self::committed) and, for decisions that nothing stands behind, from here.
    pub fn turn(
        &mut self,
        clock: Time,
        seed: u64,
        inputs: impl IntoIterator<Item = Input<T>>,
    ) -> (Option<Proposal>, Option<Release<T>>) {
        let now = clock.max(self.state.cluster.now);
        let mut turn = Turn::new(now, seed, self.state.clone());
        let mut inputs = inputs.into_iter();
        while !turn.is_full()
            && let Some(input) = inputs.next()
        {
            self.decide(&mut turn, &input.command, input.caller, Some(input.ticket));
        }
        if !turn.is_full() && self.is_tick_due(now) {
            self.decide(&mut turn, &Tick.into(), Caller::default(), None);
        }
        let since = *self.retold.get_or_insert(now);
        if !turn.is_full() && self.is_retelling_due(now) {
            self.retold = Some(now);
            self.decide(&mut turn, &Retell { since }.into(), Caller::default(), None);
        }
        if !turn.is_full() {
            self.allocate(&mut turn);
        }
        self.close(turn)
    }

    /// The journal has committed this batch, and so all before it.
    pub fn committed(&mut self, sequence: u64) -> Vec<Release<T>> {
        self.committed = self.committed.max(sequence);
        let ready = self.parked.partition_point(|(after, ..)| *after <= self.committed);
        self.parked.drain(..ready).map(|(.., release)| release).collect()
    }

    fn is_tick_due(&self, now: Time) -> bool {
        self.state.deadlines.get_min().is_some_and(|(at, _)| *at <= now)
    }

    fn is_retelling_due(&self, now: Time) -> bool {
        self.retold.is_some_and(|at| now.since_ms(at) >= RETELL_INTERVAL_MS)
    }

    fn allocate(&mut self, turn: &mut Turn<T>) {
        if let Some(command) = self.delegation.as_mut().and_then(Delegation::finish) {
            self.run_cycle(turn, &command);
        }
        if self.delegation.as_ref().is_some_and(Delegation::is_pending) {
            return;
        }
        if self.next_allocation <= turn.now {
            self.demand.add_all();
        }
        let Some(allocate) = self.demand.take(turn.now) else {
            return;
        };
        if allocate.agents.is_none() {
            self.next_allocation = turn.now.after_ms(self.settings.allocation_interval_ms);
        }
        match &mut self.delegation {
            Some(delegation) => delegation.begin(allocate),
            None => self.run_cycle(turn, &allocate.into()),
        }
    }

    fn run_cycle(&mut self, turn: &mut Turn<T>, command: &Command) {
        let (began, records) = (Instant::now(), turn.records.len());
        self.decide(turn, command, Caller::default(), None);
        self.meter.allocation_runs.fetch_add(1, Ordering::Relaxed);
        self.meter.allocation_latency.record(began - turn.began);
        self.meter.allocation_run.record(began.elapsed());
        if self.delegation.is_none() {
            self.demand.settle();
        }
        if turn.decided.last().is_some_and(|it| it.outcome == Ok(Reply::Unfinished)) {
            if turn.records.len() > records {
                self.demand.add_all();
            } else {
                // it was long and came to nothing, and so may the next
                self.next_allocation = turn.now.after_ms(UNFINISHED_PAUSE_MS);
            }
        }
    }

    fn decide(&mut self, turn: &mut Turn<T>, command: &Command, caller: Caller, ticket: Option<T>) {
        let context = Context {
            now: turn.now,
            seed: turn.seed.wrapping_add(turn.decided.len() as u64),
            principal: caller.principal.clone().filter(|_| caller.is_proven),
            settings: self.settings.clone(),
        };
        let recorded = turn.records.len();
        let decided = decide(&mut self.state, &context, command).and_then(|decision| {
            let cause = command.cause().to_owned();
            let Caller { principal, origin, .. } = caller;
            let record = Record { cause, principal, origin, events: decision.events };
            self.keep(turn, record).map(|()| (decision.reply, decision.effects))
        });
        let events = turn.records.get(recorded).map_or(&[][..], |record| &record.events);
        self.meter.operations.record(command, events, &self.state);
        let (outcome, effects) = match decided {
            Ok((reply, effects)) => (Ok(reply), effects),
            Err(rejection) => (Err(rejection), Vec::new()),
        };
        turn.decided.push(Decided { ticket, outcome, effects });
    }

    /// Puts what came of a command into the batch. If that is more than the journal takes, it is undone.
    fn keep(&mut self, turn: &mut Turn<T>, record: Record) -> Result<(), Rejection> {
        if record.events.is_empty() {
            return Ok(());
        }
        let written = record.write();
        let bytes = written.bytes();
        if bytes > RECORD_BYTES_MAX {
            tracing::error!(
                command = record.cause,
                bytes,
                "command rejected: its events exceed the journal's record size limit"
            );
            self.state = turn.state();
            let fault = format!(
                "the call would write {bytes} bytes to the journal, and the limit is \
                 {RECORD_BYTES_MAX}; split it into smaller calls"
            );
            return Err(Rejection::Invalid(fault.into()));
        }
        self.demand.add(&self.state, &record.events);
        notices::log(&self.state, &record.events);
        turn.bytes += bytes;
        turn.records.push(record);
        turn.written.push(written);
        Ok(())
    }

    fn close(&mut self, turn: Turn<T>) -> (Option<Proposal>, Option<Release<T>>) {
        self.meter.operations.record_removals(&turn.before, &self.state);
        let release = Release { state: self.state.clone(), decided: turn.decided };
        let proposal = (!turn.written.is_empty()).then(|| {
            self.proposed += 1;
            let payload = Batch::join(turn.now, &turn.written).into();
            Proposal { sequence: self.proposed, payload }
        });
        let has_nothing =
            release.decided.iter().all(|it| it.ticket.is_none() && it.effects.is_empty());
        if has_nothing && proposal.is_none() {
            return (None, None);
        }
        if self.proposed == self.committed {
            return (None, Some(release));
        }
        self.parked.push_back((self.proposed, turn.bytes, release));
        (proposal, None)
    }
}

/// What one turn gathers.
struct Turn<T> {
    now: Time,
    seed: u64,
    /// For the meter alone.
    began: Instant,
    /// The state that it began with.
    before: State,
    records: Vec<Record>,
    /// The records as they go into the journal, and how much that is.
    written: Vec<Written>,
    bytes: usize,
    decided: Vec<Decided<T>>,
}

impl<T> Turn<T> {
    fn new(now: Time, seed: u64, before: State) -> Self {
        let (records, written, decided) = (Vec::new(), Vec::new(), Vec::new());
        Self { now, seed, began: Instant::now(), before, records, written, bytes: 0, decided }
    }

    fn is_full(&self) -> bool {
        self.bytes >= BATCH_BYTES
    }

    /// The state that follows from its records.
    fn state(&mut self) -> State {
        let batch = Batch { at: self.now, records: std::mem::take(&mut self.records) };
        let mut state = self.before.clone();
        batch.apply(&mut state);
        self.records = batch.records;
        state
    }
}

#[cfg(test)]
mod tests;
