//! The leader task: feeds commands to the core, proposes its batches and releases committed
//! effects.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use journal::{Journal, Leadership, Outcome, runtime};
use statemachine::cluster::{FeatureLevel, Lead, RaiseFeatureLevel};
use statemachine::{Batch, Command, EventNumber, LeaderSettings, Time};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

use super::allocation::Delegation;
use super::allocator_module::AllocatorModule;
use super::clock::Clock;
use super::core::{Caller, Core, Input, Release, WINDOW_BATCHES, Work};
use super::deferred::DeferredReconciliations;
use super::discovery::Discovery;
use super::inbox::{ReplyTo, Request};
use super::pacing::Pacer;
use super::unhealthy::AgentFaults;
use crate::config::Whitelist;
use crate::quorum::features::FeatureGate;
use crate::quorum::leadership::LeadershipWatch;
use crate::quorum::replica::Reader;
use crate::telemetry::counters::Meter;

/// Maximum number of requests per loop iteration.
const BATCH_REQUESTS_MAX: usize = 1024;
/// The request bytes after which an iteration takes no more requests.
const BATCH_BYTES_MAX: usize = 8 << 20;
/// The interval at which deadlines are checked.
const TICK: Duration = Duration::from_millis(50);
/// After this many ticks without a request, up to [`SKIPPED_TICKS_MAX`] in a row are skipped if nothing is due at them.
const IDLE_TICKS: u32 = 40;
const SKIPPED_TICKS_MAX: u32 = 9;
/// The delay before a leader that failed to propose tries to lead again.
const RETRY: Duration = Duration::from_millis(100);
/// How long a new leader delays its first decision to find out whether it can raise the feature level.
const FIRST_PROBE_TIMEOUT: Duration = Duration::from_millis(500);

/// A message from the leader to the task that delivers effects.
#[derive(Debug)]
pub(crate) enum Outgoing {
    /// Committed replies and effects.
    Release(u64, Box<Release<ReplyTo>>),
    /// Leadership is lost: all streams end.
    Lost,
}

/// The dependencies of the leader task.
#[derive(Debug)]
pub(crate) struct Shell {
    pub(crate) journal: Journal,
    pub(crate) committed: Reader,
    pub(crate) settings: Arc<LeaderSettings>,
    /// Whether tasks may run on Mesos agents that the journal does not know yet.
    pub(crate) accepts_mesos_agents: bool,
    pub(crate) whitelist: Option<Whitelist>,
    pub(crate) faults: AgentFaults,
    pub(crate) discovery: Discovery,
    pub(crate) features: FeatureGate,
    pub(crate) leadership: LeadershipWatch,
    pub(crate) requests: mpsc::UnboundedReceiver<Request>,
    pub(crate) outgoing: mpsc::Sender<Outgoing>,
    pub(crate) meter: Arc<Meter>,
    pub(crate) allocator: Option<Arc<AllocatorModule>>,
    pub(crate) hooks: Option<crate::wire::hooks::Decorator>,
    pub(crate) scheduler: scheduler_core::Options,
    /// The last term in which this master led.
    pub(crate) led: Option<u64>,
    /// The journal's directory, if it can be a [copy](crate::quorum::origin).
    pub(crate) directory: Option<std::path::PathBuf>,
    /// The address for clients, if it differs from the quorum address.
    pub(crate) public: Option<Arc<str>>,
}

/// Leads whenever this master is the Raft leader, until the journal or the inbox is closed.
pub(crate) async fn lead(mut shell: Shell) {
    let mut leadership = shell.leadership.subscribe();
    loop {
        let current = leadership.borrow_and_update().clone();
        let again = match current {
            Leadership::Leader { term } => {
                let ended = shell.serve(term, &mut leadership).await;
                shell.committed.clear_proposed_states();
                shell.leadership.stop_serving();
                let notified = shell.outgoing.send(Outgoing::Lost).await;
                tracing::info!(term, "leadership has ended");
                if *leadership.borrow() == current {
                    let _ = runtime::timeout(RETRY, leadership.changed()).await;
                }
                ended.is_ok() && notified.is_ok()
            }
            _ => shell.wait(&mut leadership).await,
        };
        if !again {
            return;
        }
    }
}

/// The master is shutting down.
struct Closed;

type Watch = tokio::sync::watch::Receiver<Leadership>;

impl Shell {
    /// Drops requests until leadership changes.
    async fn wait(&mut self, leadership: &mut Watch) -> bool {
        loop {
            tokio::select! {
                biased;
                changed = leadership.changed() => return changed.is_ok(),
                // Dropping a request reports the lack of a leader to its sender.
                request = self.requests.recv() => if request.is_none() { return false },
            }
        }
    }

    /// Decides commands until leadership of `term` is lost.
    async fn serve(&mut self, term: u64, leadership: &mut Watch) -> Result<(), Closed> {
        if self.led.replace(term) == Some(term) && !self.catch_up(term).await {
            return Ok(());
        }
        let state = self.committed.state();
        let clock = self.start_clock(state.cluster.now, leadership).await;
        let Some(clock) = clock else { return Ok(()) };
        tracing::info!(term, events = %state.cluster.events, "this master leads");
        let lead = self.first_command(term);
        let (features, journal) = (self.features.clone(), self.journal.clone());
        // The election itself raises the level to the minimum.
        let level = state.cluster.feature_level.max(FeatureLevel::MINIMUM);
        let term_start = state.cluster.events;
        let probed = runtime::timeout(FIRST_PROBE_TIMEOUT, features.probe(&journal, level));
        let raised = probed.await.ok().and_then(Result::ok);
        let mut upgrade = Box::pin(features.next_level(&journal, raised.unwrap_or(level)));
        let (done, mut outcomes) = mpsc::channel(WINDOW_BATCHES + 1);
        let mut leader = LeaderTerm {
            term,
            clock,
            core: self.configure(Core::new(state, self.settings.clone())),
            meter: self.meter.clone(),
            committed: self.committed.clone(),
            journal: self.journal.clone(),
            outgoing: self.outgoing.clone(),
            done,
            allocator: self.allocator.clone(),
            allocation: JoinSet::new(),
            idle_ticks: 0,
        };
        let raising = raised.map(raise);
        leader.turn(std::iter::once(lead).chain(raising)).await?;
        let mut tick = Box::pin(runtime::sleep(Duration::ZERO));
        let mut deferred = DeferredReconciliations::new(&self.settings, self.accepts_mesos_agents);
        let mut batch = VecDeque::with_capacity(BATCH_REQUESTS_MAX);
        let mut pacer = Pacer::new(runtime::now());
        loop {
            tokio::select! {
                biased;
                changed = leadership.changed() => {
                    if changed.is_err() { return Err(Closed) }
                    if *leadership.borrow() != (Leadership::Leader { term }) { return Ok(()) }
                }
                Some((sequence, outcome)) = outcomes.recv() => match outcome {
                    Outcome::Committed { .. } => leader.committed(sequence).await?,
                    Outcome::NotAppended | Outcome::Unknown => return Ok(()),
                },
                Some(command) = leader.allocation.join_next(), if !leader.core.is_full() => {
                    leader.complete_allocation(command.map_err(|_| Closed)?).await?;
                }
                level = &mut upgrade, if !leader.core.is_full() => {
                    leader.turn([raise(level)]).await?;
                    upgrade.set(features.next_level(&journal, level));
                }
                () = &mut tick, if !leader.core.is_full() => {
                    if !leader.clock.adjust() { return Ok(()) }
                    leader.core.follow_whitelist(self.whitelist.as_ref());
                    leader.decide_due(&mut deferred).await?;
                    tick.set(runtime::sleep(leader.until_next_tick()));
                }
                more = self.take(&mut batch, &mut pacer, leader.core.in_flight()), if !leader.core.is_full() => {
                    more?;
                    if std::mem::take(&mut leader.idle_ticks) > IDLE_TICKS { tick.set(runtime::sleep(Duration::ZERO)) }
                    leader.defer(&mut deferred, &mut batch);
                    // Requests that do not fit into this iteration stay for the next.
                    let requests = std::iter::from_fn(|| batch.pop_front());
                    let of_this_term = requests.filter(|request| request.term == term);
                    leader.turn(of_this_term.map(|request| request.into_work(term_start))).await?;
                }
            }
        }
    }

    /// Waits for the cluster's time, unless leadership changes first.
    async fn start_clock(&self, last_entry: Time, leadership: &mut Watch) -> Option<Clock> {
        tokio::select! {
            biased;
            _ = leadership.changed() => None,
            clock = Clock::start(self.journal.clock(), last_entry) => Some(clock),
        }
    }

    fn configure(&self, mut core: Core<ReplyTo>) -> Core<ReplyTo> {
        core.follow_whitelist(self.whitelist.as_ref());
        let committed = self.committed.machines().scheduler.clone();
        core.scheduler = scheduler_core::Scheduler::new(committed, self.scheduler.clone());
        let is_copy = self.directory.as_deref().is_some_and(crate::quorum::origin::is_copy);
        if is_copy || core.state().cluster.term < self.journal.recovery_term() {
            core.scheduler.note_restore();
        }
        core.wire.hooks = self.hooks.clone().map(crate::wire::hooks::LaunchHooks::new);
        core.faults = self.faults.clone();
        core.discovery = self.discovery.clone();
        core.delegation = self.allocator.as_ref().map(|_| Delegation::default());
        core.measured(self.meter.clone())
    }

    /// Collects the requests for one batch, for as long as `pacer` allows. Cancelling it loses none.
    async fn take(
        &mut self,
        batch: &mut VecDeque<Request>,
        pacer: &mut Pacer,
        in_flight: u64,
    ) -> Result<(), Closed> {
        if batch.is_empty() {
            batch.push_back(self.requests.recv().await.ok_or(Closed)?);
        }
        let mut bytes = batch.iter().map(|request| request.bytes).sum::<usize>();
        let mut awaited = batch.iter().filter(|request| request.is_awaited()).count();
        let mut can_wait = batch.iter().all(Request::can_wait);
        while batch.len() < BATCH_REQUESTS_MAX && bytes < BATCH_BYTES_MAX {
            let request = if let Ok(request) = self.requests.try_recv() {
                request
            } else {
                let now = runtime::now();
                let hold = if can_wait { pacer.hold(now) } else { Duration::ZERO };
                let delay = pacer.delay(now, in_flight, awaited > 0).max(hold);
                if delay.is_zero() {
                    break;
                }
                let Ok(request) = runtime::timeout(delay, self.requests.recv()).await else {
                    break;
                };
                request.ok_or(Closed)?
            };
            awaited += usize::from(request.is_awaited());
            can_wait &= request.can_wait();
            bytes += request.bytes;
            batch.push_back(request);
        }
        pacer.record(runtime::now(), batch.len(), awaited);
        Ok(())
    }

    /// Commits an empty batch, so that proposals left in flight earlier in the same term are either applied here or
    /// never will be. A new term gives that guarantee by itself.
    async fn catch_up(&self, term: u64) -> bool {
        let (sender, receiver) = oneshot::channel();
        let barrier = Batch { at: Time(0), records: Vec::new() }.encode();
        self.journal.propose(term, Bytes::from(barrier), move |outcome| {
            let _ = sender.send(outcome);
        });
        matches!(receiver.await, Ok(Outcome::Committed { .. }))
    }

    fn first_command(&self, term: u64) -> Work<ReplyTo> {
        let identity = self.journal.identity();
        let (leader, cluster) = (identity.node, identity.cluster_id.into());
        let lead = Lead { term, leader, cluster, public: self.public.clone() };
        Work::Command(Input {
            command: lead.into(),
            caller: Caller::default(),
            ticket: ReplyTo::Leader(term),
        })
    }
}

fn raise(level: FeatureLevel) -> Work<ReplyTo> {
    internal(RaiseFeatureLevel { level }.into())
}

/// Wraps a command whose reply no client waits for.
fn internal(command: Command) -> Work<ReplyTo> {
    Work::Command(Input { command, caller: Caller::default(), ticket: ReplyTo::Discard })
}

impl Request {
    fn is_awaited(&self) -> bool {
        !self.can_wait()
            && !matches!(
                self.work,
                Work::Command(Input { ticket: ReplyTo::Discard, .. }) | Work::Notice(..)
            )
    }

    /// Returns whether not even a later message depends on this request.
    fn can_wait(&self) -> bool {
        matches!(self.work, Work::Command(Input { ticket: ReplyTo::Acknowledgement { .. }, .. }))
    }

    fn command_mut(&mut self) -> Option<&mut Command> {
        match &mut self.work {
            Work::Command(input) => Some(&mut input.command),
            Work::Transaction(..) | Work::Planned(..) | Work::Notice(..) => None,
        }
    }

    fn into_work(mut self, term_start: EventNumber) -> Work<ReplyTo> {
        match &mut self.work {
            Work::Command(Input { command: Command::AdmitAgent(admit), .. }) => {
                admit.term_start = term_start;
            }
            Work::Planned(plan, ..) => plan.term_start = term_start,
            Work::Command(_) | Work::Transaction(..) | Work::Notice(..) => {}
        }
        self.work
    }
}

/// The state of one term as leader.
struct LeaderTerm {
    term: u64,
    clock: Clock,
    core: Core<ReplyTo>,
    meter: Arc<Meter>,
    committed: Reader,
    journal: Journal,
    outgoing: mpsc::Sender<Outgoing>,
    done: mpsc::Sender<(u64, Outcome)>,
    allocator: Option<Arc<AllocatorModule>>,
    /// The cycle that the allocator module is working on.
    allocation: JoinSet<Command>,
    /// The ticks since the last request.
    idle_ticks: u32,
}

impl LeaderTerm {
    async fn turn(
        &mut self,
        inputs: impl IntoIterator<Item = Work<ReplyTo>>,
    ) -> Result<(), Closed> {
        let (proposal, release) = self.core.iterate(self.clock.now(), runtime::random(), inputs);
        if let Some(proposal) = proposal {
            let (done, sequence) = (self.done.clone(), proposal.sequence);
            let (meter, began) = (self.meter.clone(), Instant::now());
            let states = (self.core.state().clone(), self.core.scheduler.state().clone());
            self.committed.cache_proposed_state(proposal.payload.clone(), states);
            self.journal.propose(self.term, proposal.payload, move |outcome| {
                meter.store.record(began.elapsed());
                // The channel holds a whole window, and a deposed leader needs no outcome.
                let _ = done.try_send((sequence, outcome));
            });
            if runtime::planted("SendBeforeCommit") {
                self.committed(sequence).await?;
            }
        }
        self.start_allocation();
        match release {
            Some(release) => self.release(release).await,
            None => Ok(()),
        }
    }

    /// Returns the time until deadlines are checked again. A scheduled run does not wait for a whole tick.
    fn until_next_tick(&mut self) -> Duration {
        let now = self.clock.now();
        self.idle_ticks = self.idle_ticks.saturating_add(1);
        let is_idle = self.idle_ticks > IDLE_TICKS
            && self.core.in_flight() == 0
            && self.allocation.is_empty();
        let is_skipped = |ticks: &u32| {
            is_idle && !self.core.is_due(Time(now.0 + (TICK * *ticks).as_millis() as u64))
        };
        let pause = TICK * (1 + (1..=SKIPPED_TICKS_MAX).take_while(is_skipped).count() as u32);
        let timer = self.core.scheduler.next_timer().filter(|at| *at > now);
        timer.map_or(pause, |at| Duration::from_millis(at.since_ms(now)).min(pause))
    }

    /// Postpones the reconciliations in a batch that cannot be answered yet.
    fn defer(&mut self, deferred: &mut DeferredReconciliations, batch: &mut VecDeque<Request>) {
        deferred.note_switch(self.core.switched_at());
        for command in batch.iter_mut().filter_map(Request::command_mut) {
            deferred.defer(self.core.state(), self.clock.now(), command);
        }
    }

    /// Runs an iteration if a deadline or a deferred reconciliation is due.
    async fn decide_due(&mut self, deferred: &mut DeferredReconciliations) -> Result<(), Closed> {
        self.core.report_lag(self.clock.lag.as_millis() as u64);
        let due = deferred.take_due(self.core.state(), self.clock.now());
        if due.is_empty() && !self.core.is_due(self.clock.now()) {
            return Ok(());
        }
        self.turn(due.into_iter().map(internal)).await
    }

    fn start_allocation(&mut self) {
        if let Some(cycle) = self.core.delegation.as_mut().and_then(|it| it.request.take())
            && let Some(allocator) = self.allocator.clone()
        {
            self.allocation.spawn(allocator.allocate(
                self.core.state().clone(),
                cycle,
                self.clock.now(),
            ));
        }
    }

    async fn complete_allocation(&mut self, command: Command) -> Result<(), Closed> {
        if let Some(delegation) = &mut self.core.delegation {
            delegation.response = Some(command);
        }
        self.turn([]).await
    }

    async fn committed(&mut self, sequence: u64) -> Result<(), Closed> {
        for release in self.core.committed(sequence) {
            self.release(release).await?;
        }
        self.committed.free_replaced_states();
        Ok(())
    }

    async fn release(&self, release: Release<ReplyTo>) -> Result<(), Closed> {
        self.meter.unsent.rise();
        self.outgoing
            .send(Outgoing::Release(self.term, Box::new(release)))
            .await
            .map_err(|_| Closed)
    }
}
