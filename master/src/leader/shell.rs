//! The leader task: feeds commands to the core, proposes its batches and releases committed
//! effects.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use journal::{Journal, Leadership, Outcome, runtime};
use statemachine::cluster::{FeatureLevel, Lead, RaiseFeatureLevel};
use statemachine::{Batch, Command, EventNumber, Settings, Time};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

use super::allocation::Delegation;
use super::allocator_module::AllocatorModule;
use super::core::{Caller, Core, Input, Release, WINDOW_BATCHES};
use super::deferred::DeferredReconciliations;
use super::inbox::{ReplyTo, Request};
use super::pacing::Pacer;
use crate::config::Whitelist;
use crate::config::clock::Clock;
use crate::quorum::features::FeatureGate;
use crate::quorum::leadership::LeadershipWatch;
use crate::quorum::replica::Reader;
use crate::telemetry::counters::Meter;

/// Requests that one turn takes at most.
const TURN_REQUESTS_MAX: usize = 1024;
/// Bytes of requests after which a turn takes no more.
const TURN_BYTES_MAX: usize = 8 << 20;
/// How often the clock is looked at.
const TICK: Duration = Duration::from_millis(50);
/// How long a leader that could not propose waits before it tries to lead again.
const RETRY: Duration = Duration::from_millis(100);
/// How long a new leader delays its first decision to find out whether it can raise the feature level.
const FIRST_PROBE_TIMEOUT: Duration = Duration::from_millis(500);

/// What the leader tells the task that sends.
#[derive(Debug)]
pub(crate) enum Outgoing {
    /// May leave now.
    Release(u64, Box<Release<ReplyTo>>),
    /// Leadership is gone: every stream ends.
    Lost,
}

/// All that the leader's task needs.
#[derive(Debug)]
pub(crate) struct Shell {
    pub(crate) journal: Journal,
    pub(crate) committed: Reader,
    pub(crate) settings: Arc<Settings>,
    pub(crate) whitelist: Option<Whitelist>,
    pub(crate) features: FeatureGate,
    pub(crate) stand: LeadershipWatch,
    pub(crate) requests: mpsc::UnboundedReceiver<Request>,
    pub(crate) outgoing: mpsc::Sender<Outgoing>,
    pub(crate) meter: Arc<Meter>,
    pub(crate) allocator: Option<Arc<AllocatorModule>>,
    /// The last term in which this master led.
    pub(crate) led: Option<u64>,
    /// Where clients are sent, if it is not where the other masters reach this one.
    pub(crate) public: Option<Arc<str>>,
}

/// Leads whenever the journal says so, until the journal or the inbox is closed.
pub(crate) async fn lead(mut shell: Shell) {
    let mut leadership = shell.stand.leadership();
    loop {
        let current = leadership.borrow_and_update().clone();
        let again = match current {
            Leadership::Leader { term } => {
                let ended = shell.serve(term, &mut leadership).await;
                shell.committed.forget();
                shell.stand.rest();
                let told = shell.outgoing.send(Outgoing::Lost).await;
                tracing::info!(term, "leadership has ended");
                if *leadership.borrow() == current {
                    let _ = runtime::timeout(RETRY, leadership.changed()).await;
                }
                ended.is_ok() && told.is_ok()
            }
            _ => shell.wait(&mut leadership).await,
        };
        if !again {
            return;
        }
    }
}

/// Nobody needs a leader any more.
struct Closed;

type Watch = tokio::sync::watch::Receiver<Leadership>;

impl Shell {
    /// Turns requests away until leadership changes.
    async fn wait(&mut self, leadership: &mut Watch) -> bool {
        loop {
            tokio::select! {
                biased;
                changed = leadership.changed() => return changed.is_ok(),
                // dropping a request tells its caller that nobody decides
                request = self.requests.recv() => if request.is_none() { return false },
            }
        }
    }

    /// Decides until leadership of `term` is gone.
    async fn serve(&mut self, term: u64, leadership: &mut Watch) -> Result<(), Closed> {
        if self.led.replace(term) == Some(term) && !self.catch_up(term).await {
            return Ok(());
        }
        let state = self.committed.state();
        let clock = Clock::start(state.cluster.now);
        tracing::info!(term, events = %state.cluster.events, "this master leads");
        let lead = self.first_command(term);
        let (features, journal) = (self.features.clone(), self.journal.clone());
        let (level, term_start) = (state.cluster.feature_level, state.cluster.events);
        // Raising the level first keeps ids unique after a restore of a backup from the initial level.
        let probed = runtime::timeout(FIRST_PROBE_TIMEOUT, features.probe(&journal, level));
        let raised = probed.await.ok().and_then(Result::ok);
        let mut upgrade = Box::pin(features.next_level(&journal, raised.unwrap_or(level)));
        let (done, mut outcomes) = mpsc::channel(WINDOW_BATCHES + 1);
        let mut reign = LeaderTerm {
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
        };
        let raising = raised.map(|level| raise(level, term_start));
        reign.turn(std::iter::once(lead).chain(raising)).await?;
        let mut tick = Box::pin(runtime::sleep(Duration::ZERO));
        let mut deferred = DeferredReconciliations::new(&self.settings);
        let mut taken = VecDeque::with_capacity(TURN_REQUESTS_MAX);
        let mut pacer = Pacer::new(runtime::now());
        loop {
            tokio::select! {
                biased;
                changed = leadership.changed() => {
                    if changed.is_err() { return Err(Closed) }
                    if *leadership.borrow() != (Leadership::Leader { term }) { return Ok(()) }
                }
                Some((sequence, outcome)) = outcomes.recv() => match outcome {
                    Outcome::Committed { .. } => reign.committed(sequence).await?,
                    Outcome::NotAppended | Outcome::Unknown => return Ok(()),
                },
                Some(command) = reign.allocation.join_next(), if !reign.core.is_full() => {
                    reign.complete_allocation(command.map_err(|_| Closed)?).await?;
                }
                level = &mut upgrade, if !reign.core.is_full() => {
                    reign.turn([raise(level, term_start)]).await?;
                    upgrade.set(features.next_level(&journal, level));
                }
                () = &mut tick, if !reign.core.is_full() => {
                    tick.set(runtime::sleep(TICK));
                    reign.core.follow_whitelist(self.whitelist.as_ref());
                    let due = deferred.take_due(reign.core.state(), reign.clock.now());
                    if !due.is_empty() || reign.core.is_due(reign.clock.now()) {
                        reign.turn(due.into_iter().map(internal)).await?;
                    }
                }
                more = self.take(&mut taken, &mut pacer, reign.core.in_flight()), if !reign.core.is_full() => {
                    more?;
                    for request in &mut taken {
                        deferred.defer(reign.core.state(), reign.clock.now(), &mut request.command);
                    }
                    // what does not fit into this turn is for the next
                    let requests = std::iter::from_fn(|| taken.pop_front());
                    let of_this_term = requests.filter(|request| request.term == term);
                    reign.turn(of_this_term.map(|request| request.into_input(term_start))).await?;
                }
            }
        }
    }

    fn configure<T>(&self, mut core: Core<T>) -> Core<T> {
        core.follow_whitelist(self.whitelist.as_ref());
        core.delegation = self.allocator.as_ref().map(|_| Delegation::default());
        core.measured(self.meter.clone())
    }

    /// Collects the requests for one batch, for as long as `pacer` allows. Cancelling it loses none.
    async fn take(
        &mut self,
        taken: &mut VecDeque<Request>,
        pacer: &mut Pacer,
        in_flight: u64,
    ) -> Result<(), Closed> {
        if taken.is_empty() {
            taken.push_back(self.requests.recv().await.ok_or(Closed)?);
        }
        let mut bytes = taken.iter().map(|request| request.bytes).sum::<usize>();
        let mut awaited = taken.iter().filter(|request| request.is_awaited()).count();
        while taken.len() < TURN_REQUESTS_MAX && bytes < TURN_BYTES_MAX {
            let request = if let Ok(request) = self.requests.try_recv() {
                request
            } else {
                let delay = pacer.delay(runtime::now(), in_flight, awaited > 0);
                if delay.is_zero() {
                    break;
                }
                let Ok(request) = runtime::timeout(delay, self.requests.recv()).await else {
                    break;
                };
                request.ok_or(Closed)?
            };
            awaited += usize::from(request.is_awaited());
            bytes += request.bytes;
            taken.push_back(request);
        }
        pacer.record(runtime::now(), taken.len(), awaited);
        Ok(())
    }

    /// Commits an empty batch, so that whatever this master left in flight when it led in the same term is either
    /// applied here or will never be. In another term the journal has seen to that.
    async fn catch_up(&self, term: u64) -> bool {
        let (sender, receiver) = oneshot::channel();
        let barrier = Batch { at: Time(0), records: Vec::new() }.encode();
        self.journal.propose(term, Bytes::from(barrier), move |outcome| {
            let _ = sender.send(outcome);
        });
        matches!(receiver.await, Ok(Outcome::Committed { .. }))
    }

    fn first_command(&self, term: u64) -> Input<ReplyTo> {
        let identity = self.journal.identity();
        let (leader, cluster) = (identity.node, identity.cluster_id.into());
        let lead = Lead { term, leader, cluster, public: self.public.clone() };
        Input { command: lead.into(), caller: Caller::default(), ticket: ReplyTo::Leader(term) }
    }
}

fn raise(level: FeatureLevel, term_start: EventNumber) -> Input<ReplyTo> {
    internal(RaiseFeatureLevel { level, term_start }.into())
}

/// Wraps a command whose reply no client waits for.
fn internal(command: Command) -> Input<ReplyTo> {
    Input { command, caller: Caller::default(), ticket: ReplyTo::Nobody }
}

impl Request {
    fn is_awaited(&self) -> bool {
        !matches!(self.ticket, ReplyTo::Nobody)
    }

    fn into_input(mut self, term_start: EventNumber) -> Input<ReplyTo> {
        if let Command::AdmitAgent(admit) = &mut self.command {
            admit.term_start = term_start;
        }
        Input { command: self.command, caller: self.caller, ticket: self.ticket }
    }
}

/// One term of leading.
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
}

impl LeaderTerm {
    async fn turn(
        &mut self,
        inputs: impl IntoIterator<Item = Input<ReplyTo>>,
    ) -> Result<(), Closed> {
        let (proposal, release) = self.core.turn(self.clock.now(), runtime::random(), inputs);
        if let Some(proposal) = proposal {
            let (done, sequence) = (self.done.clone(), proposal.sequence);
            let (meter, began) = (self.meter.clone(), Instant::now());
            self.committed
                .cache_proposed_state(proposal.payload.clone(), self.core.state().clone());
            self.journal.propose(self.term, proposal.payload, move |outcome| {
                meter.store.record(began.elapsed());
                // there is room for the whole window; a leader that is gone does not listen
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
