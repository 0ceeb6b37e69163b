//! The leader's I/O-free core, which decides commands ahead of their commit.
//!
//! ```text
//!  inputs ─turn─▶ decided at once on the working state ─▶ one batch ─▶ (journal) ─▶ committed()
//!                        │ replies and effects                                        │
//!                        └────────────── parked, first in first out ──────────────────┴─▶ Release
//! ```

mod builtin;
mod exclusions;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use bytes::Bytes;
use scheduler_core::model::Fault;
use scheduler_core::{EntryWriter, Scheduler};
use statemachine::cluster::Tick;
use statemachine::operation::Retell;
use statemachine::{
    AgentId, Batch, Command, Effect, LeaderSettings, Principal, Record, Rejection, Reply, Session,
    State, Time, Written,
};

pub(crate) use self::builtin::{Transaction, TransactionBody, Work};
use super::allocation::{Delegation, Demand};
use super::discovery::Discovery;
use super::notices;
use super::unhealthy::AgentFaults;
use crate::config::Whitelist;
use crate::telemetry::counters::Meter;
use crate::wire::builtin::BuiltinWire;

/// Maximum number of uncommitted batches. While the window is full, the next batch grows instead.
pub const WINDOW_BATCHES: usize = 8;
/// The size at which a batch takes no more commands.
const BATCH_BYTES: usize = 2 << 20;
/// Maximum size of one command's events, so that they always fit into the batch.
const RECORD_BYTES_MAX: usize = 20 << 20;
const _: () = assert!(BATCH_BYTES + RECORD_BYTES_MAX < journal::MAX_PROPOSAL_BYTES - (1 << 20));
/// Maximum size of the uncommitted batches, apart from the last. More would delay the members' heartbeats.
const WINDOW_BYTES: usize = 4 << 20;
/// The delay after a cycle that was cut short and made no offer.
const UNFINISHED_PAUSE_MS: u64 = 250;
/// The interval at which unacknowledged terminal statuses are resent.
const RESEND_INTERVAL_MS: u64 = 10_000;

/// The sender of a command. It is always recorded, but decisions depend on it only if it is authenticated.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Caller {
    /// The sender's principal.
    pub principal: Option<Principal>,
    /// Whether the principal is authenticated.
    pub is_proven: bool,
    /// The address that an operator's request came from.
    pub origin: Option<Arc<str>>,
    /// The reason that an operator gave. It is recorded with each change that the request makes.
    pub reason: Option<Arc<str>>,
}

/// A command with its sender and reply address.
#[derive(Debug)]
pub struct Input<T> {
    /// The command to decide.
    pub command: Command,
    /// The sender.
    pub caller: Caller,
    /// Returned with the reply.
    pub ticket: T,
}

/// The result of one command.
#[derive(Debug)]
pub struct Decided<T> {
    /// The input's ticket. `None` for the leader's own commands.
    pub ticket: Option<T>,
    /// The reply or the rejection.
    pub outcome: Result<Reply, Rejection>,
    /// The messages to send.
    pub effects: Vec<Effect>,
    /// An order of the built-in scheduler, for an agent's session.
    pub order: Option<(Session, Box<task_orders::Order>)>,
}

impl<T> Decided<T> {
    /// Creates a result without messages.
    fn reply(ticket: Option<T>, outcome: Result<Reply, Rejection>) -> Self {
        Self { ticket, outcome, effects: Vec::new(), order: None }
    }
}

/// Decisions whose replies and effects may be sent, in order.
#[derive(Debug)]
pub struct Release<T> {
    /// The state after these decisions, from which the messages are rendered.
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

/// A leader's state between two batches. It is dropped when leadership is lost.
#[derive(Debug)]
pub struct Core<T> {
    state: State,
    pub(super) scheduler: Scheduler,
    /// Renders the scheduler's launches. Its hook modules, if any, are the only I/O of an iteration.
    pub(super) wire: BuiltinWire,
    /// The scheduler's exclusions, during a cycle that it runs while it is taken out.
    step_exclusions: Option<statemachine::allocator::Exclusions>,
    settings: Arc<LeaderSettings>,
    proposed: u64,
    committed: u64,
    /// Pending releases, each with the batch that it waits for and its size.
    parked: VecDeque<(u64, usize, Release<T>)>,
    demand: Demand,
    /// Set if an allocator module runs the cycles.
    pub(super) delegation: Option<Delegation>,
    pub(super) faults: AgentFaults,
    /// The faults of the connected agents when `faults` was read last.
    reported: BTreeMap<AgentId, Arc<Fault>>,
    pub(super) discovery: Discovery,
    is_undiscoverable: bool,
    next_allocation: Time,
    /// When terminal statuses were last resent. `None` before this leader's first batch.
    last_resend: Option<Time>,
    meter: Arc<Meter>,
}

impl<T> Core<T> {
    /// Creates a leader that continues from the committed state.
    pub fn new(committed: State, settings: Arc<LeaderSettings>) -> Self {
        Self {
            state: committed,
            scheduler: Scheduler::default(),
            wire: BuiltinWire::default(),
            step_exclusions: None,
            demand: Demand::new(settings.allocation_interval_ms),
            settings,
            proposed: 0,
            committed: 0,
            parked: VecDeque::new(),
            delegation: None,
            faults: AgentFaults::default(),
            reported: BTreeMap::new(),
            discovery: Discovery::default(),
            is_undiscoverable: false,
            next_allocation: Time(0),
            last_resend: None,
            meter: Arc::default(),
        }
    }

    /// Records allocation times in `meter`. No decision depends on them.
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

    /// Applies the end or the start of a standby or a ZooKeeper outage to later decisions.
    fn follow_discovery(&mut self, now: Time) {
        let is_undiscoverable = self.discovery.is_undiscoverable(self.scheduler.state());
        // An agent that registers in the first iteration after the outage has returned after it.
        if std::mem::replace(&mut self.is_undiscoverable, is_undiscoverable) || is_undiscoverable {
            let at = Time(now.0.saturating_sub(u64::from(!is_undiscoverable)));
            Arc::make_mut(&mut self.settings).undiscoverable_at = Some(at);
        }
    }

    /// Returns the working state, which is ahead of the journal.
    pub fn state(&self) -> &State {
        &self.state
    }

    /// Counts the batches that wait for their commit.
    pub(crate) fn in_flight(&self) -> u64 {
        self.proposed - self.committed
    }

    /// Checks whether the window of uncommitted batches is full.
    pub fn is_full(&self) -> bool {
        let bytes = self.parked.iter().map(|(_, bytes, _)| bytes).sum::<usize>();
        self.proposed - self.committed >= WINDOW_BATCHES as u64 || bytes >= WINDOW_BYTES
    }

    /// Passes on how far the journal's time has fallen behind the monotonic clock in this term.
    pub(super) fn report_lag(&mut self, lag_ms: u64) {
        self.scheduler.report_lag(&self.state, lag_ms);
    }

    /// Checks whether an iteration without inputs has work to do.
    pub fn is_due(&self, now: Time) -> bool {
        self.next_allocation <= now
            || self.demand.is_pending()
            || self.delegation.as_ref().is_some_and(|it| it.response.is_some())
            || self.faults.has_changed()
            || self.is_tick_due(now)
            || self.is_resend_due(now)
            || self.scheduler.is_due(&self.state, now)
    }

    /// Runs one loop iteration: decides `inputs` in order, then expired deadlines, then one allocation if it is due.
    /// The iteration ends early when the batch is full; the remaining inputs and work stay pending. The caller must
    /// propose the batch now. Releases come from [`committed`](Self::committed), or from here if the decisions depend
    /// on no uncommitted batch.
    pub fn turn(
        &mut self,
        clock: Time,
        seed: u64,
        inputs: impl IntoIterator<Item = Input<T>>,
    ) -> (Option<Proposal>, Option<Release<T>>) {
        self.iterate(clock, seed, inputs.into_iter().map(Work::Command))
    }

    /// Runs [`Self::turn`] with inputs that may be transactions.
    pub(crate) fn iterate(
        &mut self,
        clock: Time,
        seed: u64,
        inputs: impl IntoIterator<Item = Work<T>>,
    ) -> (Option<Proposal>, Option<Release<T>>) {
        let now = clock.max(self.state.cluster.now);
        self.follow_discovery(now);
        if let Some(hooks) = &self.wire.hooks {
            hooks.poll();
        }
        let mut turn = Iteration::new(now, seed, self.state.clone());
        let mut inputs = inputs.into_iter();
        while !turn.is_full()
            && let Some(input) = inputs.next()
        {
            self.perform(&mut turn, input);
        }
        if !turn.is_full() && self.is_tick_due(now) {
            Arc::make_mut(&mut self.settings).restored_at =
                self.scheduler.timeline(&self.state).began;
            self.decide(&mut turn, &Tick.into(), Caller::default(), None);
        }
        let since = *self.last_resend.get_or_insert(now);
        if !turn.is_full() && self.is_resend_due(now) {
            self.last_resend = Some(now);
            self.decide(&mut turn, &Retell { since }.into(), Caller::default(), None);
        }
        self.follow_health(&mut turn);
        // The scheduler first states its demand, and then answers the cycle's offers.
        self.step_scheduler(&mut turn);
        if !turn.is_full() {
            self.allocate(&mut turn);
        }
        self.step_scheduler(&mut turn);
        self.close(turn)
    }

    /// Records that this batch and all earlier ones are committed, and returns their releases.
    pub fn committed(&mut self, sequence: u64) -> Vec<Release<T>> {
        self.committed = self.committed.max(sequence);
        let ready = self.parked.partition_point(|(after, ..)| *after <= self.committed);
        self.parked.drain(..ready).map(|(.., release)| release).collect()
    }

    fn perform(&mut self, turn: &mut Iteration<T>, input: Work<T>) {
        match input.caller().and_then(|caller| caller.reason.clone()) {
            Some(reason) => self.explain(turn, &reason, input),
            None => self.dispatch(turn, input),
        }
    }

    fn dispatch(&mut self, turn: &mut Iteration<T>, input: Work<T>) {
        match input {
            Work::Command(it) => {
                self.decide(turn, &it.command, it.caller, Some(it.ticket));
            }
            Work::Transaction(caller, body) => self.transact(turn, caller, body),
            Work::Notice(agent, session, notice) => {
                self.scheduler.receive(&self.state, agent, session, notice);
            }
            Work::Planned(plan, caller, ticket) => match plan.command(&self.state) {
                Ok(command) => self.decide(turn, &command, caller, Some(ticket)),
                Err(rejection) => turn.decided.push(Decided::reply(Some(ticket), Err(rejection))),
            },
        }
    }

    fn is_tick_due(&self, now: Time) -> bool {
        self.state.deadlines.get_min().is_some_and(|(at, _)| *at <= now)
    }

    fn is_resend_due(&self, now: Time) -> bool {
        self.last_resend.is_some_and(|at| now.since_ms(at) >= RESEND_INTERVAL_MS)
    }

    fn allocate(&mut self, turn: &mut Iteration<T>) {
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
        let candidates =
            self.delegation.as_ref().map(|_| self.exclusions().candidates(&self.state, &allocate));
        match self.delegation.as_mut().zip(candidates) {
            Some((delegation, candidates)) => delegation.begin(allocate, candidates),
            None => self.run_cycle(turn, &allocate.into()),
        }
    }

    fn run_cycle(&mut self, turn: &mut Iteration<T>, command: &Command) {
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
                // The cycle was long and made no offer, and an immediate retry would likely do the same.
                self.next_allocation = turn.now.after_ms(UNFINISHED_PAUSE_MS);
            }
        }
    }

    fn decide(
        &mut self,
        turn: &mut Iteration<T>,
        command: &Command,
        caller: Caller,
        ticket: Option<T>,
    ) {
        let seed = turn.seed.wrapping_add(turn.decided.len() as u64);
        let principal = caller.principal.clone().filter(|_| caller.is_proven);
        let recorded = turn.records.len();
        let annotated = self.scheduler.annotate(&self.state, command);
        let command = annotated.as_ref().unwrap_or(command);
        let allowed = self.scheduler.protect(&self.state, command);
        let decision = allowed.and_then(|()| match self.decide_cycle(turn.now, seed, command) {
            Some(decision) => Ok(decision),
            None => self.settings.decide(&mut self.state, turn.now, seed, principal, command),
        });
        let decided = decision.and_then(|mut decision| {
            builtin::absorb(&self.state, command, &mut decision.effects);
            let states = (&self.state, &self.scheduler);
            builtin::request_repeats(states, (command, &decision.reply), &mut decision.effects);
            let cause = command.cause().to_owned();
            let Caller { principal, origin, .. } = caller;
            let record = Record { cause, principal, origin, events: decision.events };
            self.append(turn, record).map(|()| (decision.reply, decision.effects))
        });
        let events = turn.records.get(recorded).map_or(&[][..], |record| &record.events);
        self.meter.operations.record(command, events, &self.state);
        let (outcome, effects) = match decided {
            Ok((reply, effects)) => (Ok(reply), effects),
            Err(rejection) => (Err(rejection), Vec::new()),
        };
        turn.decided.push(Decided { ticket, outcome, effects, order: None });
    }

    /// Adds a command's events to the batch, or undoes them if they exceed the record size limit.
    fn append(&mut self, turn: &mut Iteration<T>, record: Record) -> Result<(), Rejection> {
        if record.events.is_empty() {
            return Ok(());
        }
        let encoded = record.write();
        let bytes = encoded.bytes();
        if bytes > RECORD_BYTES_MAX {
            tracing::error!(
                command = record.cause,
                bytes,
                "command rejected: its events exceed the journal's record size limit"
            );
            self.state = turn.state();
            let reason = format!(
                "the call would write {bytes} bytes to the journal, and the limit is \
                 {RECORD_BYTES_MAX}; split it into smaller calls"
            );
            return Err(Rejection::Invalid(reason.into()));
        }
        self.demand.add(&self.state, &record.events);
        self.scheduler.observe(&self.state, &record.events);
        notices::log(&self.state, &record.events);
        turn.bytes += bytes;
        turn.records.push(record);
        turn.encoded.push(encoded);
        Ok(())
    }

    fn close(&mut self, mut turn: Iteration<T>) -> (Option<Proposal>, Option<Release<T>>) {
        for (position, reason) in std::mem::take(&mut turn.reasons) {
            turn.explain_record(position, &reason);
        }
        self.meter.operations.record_removals(&turn.before, &self.state);
        let bytes = turn.bytes + turn.scheduled.bytes();
        let release = Release { state: self.state.clone(), decided: turn.decided };
        let proposal = (bytes > 0).then(|| {
            self.proposed += 1;
            let payload = turn.scheduled.finish(Batch::join(turn.now, &turn.encoded)).into();
            Proposal { sequence: self.proposed, payload }
        });
        let has_nothing = release
            .decided
            .iter()
            .all(|it| it.ticket.is_none() && it.effects.is_empty() && it.order.is_none());
        if has_nothing && proposal.is_none() {
            return (None, None);
        }
        if self.proposed == self.committed {
            return (None, Some(release));
        }
        self.parked.push_back((self.proposed, bytes, release));
        (proposal, None)
    }
}

/// The work of one loop iteration.
struct Iteration<T> {
    now: Time,
    seed: u64,
    /// Used only for metrics.
    began: Instant,
    /// The state at the start of the iteration.
    before: State,
    records: Vec<Record>,
    /// The encoded records, and their total size.
    encoded: Vec<Written>,
    bytes: usize,
    decided: Vec<Decided<T>>,
    /// The events of the built-in scheduler, and the number of random numbers that it has drawn.
    scheduled: EntryWriter,
    draws: u64,
    /// The principal of the scheduler command that is being decided.
    author: Option<Principal>,
    /// The reason that this principal gave.
    reason: Option<Arc<str>>,
    /// The reasons for the calls of operations, by their positions in `records`. They follow all other scheduler events.
    reasons: Vec<(usize, Arc<str>)>,
}

impl<T> Iteration<T> {
    fn new(now: Time, seed: u64, before: State) -> Self {
        let (records, encoded, decided) = (Vec::new(), Vec::new(), Vec::new());
        let (began, scheduled) = (Instant::now(), EntryWriter::default());
        Self {
            now,
            seed,
            began,
            before,
            records,
            encoded,
            bytes: 0,
            decided,
            scheduled,
            draws: 0,
            author: None,
            reason: None,
            reasons: Vec::new(),
        }
    }

    fn is_full(&self) -> bool {
        self.bytes + self.scheduled.bytes() >= BATCH_BYTES
    }

    /// Returns the state after the records so far.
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
