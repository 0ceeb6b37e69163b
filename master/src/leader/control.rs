//! The runner of all [controllers]. It commits a round's commands, and only then publishes its output and starts its orders.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use controllers::{Adapter, Controller, Driver, Input, OrderId, Plan};
use futures::future::{BoxFuture, join_all};
use futures::stream::{BoxStream, Fuse};
use futures::{FutureExt, StreamExt};
use journal::runtime::{self, AbortOnDrop};
use journal::{Journal, Leadership};
use scheduler_api::Transaction as _;
use scheduler_core::View;
use scheduler_core::services::{Command, Rejection};
use statemachine::LeaderSettings;
use tokio::sync::{broadcast, mpsc, watch};

use super::clock::calendar_time;
use super::core::Caller;
use super::inbox::Inbox;
use crate::quorum::leadership::{LeaderStatus, LeadershipWatch};
use crate::quorum::replica::{Applied, Reader};
use crate::wire::builtin::WIRE;

/// The minimum pause between rounds.
const PAUSE_MIN: Duration = Duration::from_millis(2);
/// The pause after a round is this many times its computation, up to [`RETRY_DELAY`].
const PAUSE_FACTOR: u32 = 10;
/// The delay of the round after a rejected command.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The pause after a leadership, or after a round that panicked.
const RESTART_PAUSE: Duration = Duration::from_millis(100);
/// The minimum time for which commits are coalesced while a controller is not in use.
const UNUSED_PAUSE: Duration = Duration::from_millis(100);

/// Runs controllers whenever this master leads.
#[derive(Clone)]
pub(crate) struct Runner {
    pub(crate) journal: Journal,
    pub(crate) committed: Reader,
    pub(crate) inbox: Inbox,
    pub(crate) leadership: LeadershipWatch,
    pub(crate) settings: Arc<dyn Fn() -> Arc<LeaderSettings> + Send + Sync>,
}

impl fmt::Debug for Runner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Runner").finish_non_exhaustive()
    }
}

impl Runner {
    /// Starts a controller. Dropping the handle stops it.
    pub(crate) fn spawn<C: Controller>(&self, adapter: impl Adapter<C>) -> AbortOnDrop {
        AbortOnDrop(runtime::spawn(self.run(Arc::new(adapter))))
    }

    /// Returns the task of a controller, which never completes.
    pub(crate) fn run<C: Controller>(
        &self,
        adapter: Arc<dyn Adapter<C>>,
    ) -> BoxFuture<'static, ()> {
        let runner = self.clone();
        Box::pin(async move {
            loop {
                let term = runner.leadership.leading().await;
                runner.lead(term, &adapter).await;
                adapter.stop();
                runtime::sleep(RESTART_PAUSE).await;
            }
        })
    }

    /// Runs rounds until the leadership ends, which cancels all orders.
    async fn lead<C: Controller>(&self, term: u64, adapter: &Arc<dyn Adapter<C>>) -> Option<()> {
        let mut changes = Changes {
            applied: self.committed.listen(),
            reports: adapter.changes().fuse(),
            leadership: self.leadership.subscribe(),
        };
        while !adapter.is_used(&self.committed.machines().scheduler) {
            changes.wait(UNUSED_PAUSE.max(Duration::from_millis(C::PAUSE_MS)), None).await;
            changes.clear();
            self.check(term)?;
        }
        let (sender, mut outcomes) = mpsc::unbounded_channel();
        let mut running = BTreeMap::<OrderId, AbortOnDrop>::new();
        let (mut driver, since) = (Driver::<C>::default(), runtime::now());
        loop {
            self.check(term)?;
            changes.clear();
            while let Ok((id, outcome)) = outcomes.try_recv() {
                driver.complete(id, outcome);
            }
            let (plan, cost);
            let began = runtime::now();
            (driver, plan, cost) = self.step(driver, adapter.clone(), since).await?;
            running.retain(|id, _| plan.wanted.contains(id));

            let (groups, mut delay) =
                (plan.commands.len(), plan.wake_in_ms.map(Duration::from_millis));
            let rejected = self.commit(term, plan.commands).await?;
            for (command, rejection) in &rejected {
                tracing::debug!(controller = C::NAME, command = command.name(), %rejection, "command rejected");
                delay = Some(delay.map_or(RETRY_DELAY, |delay| delay.min(RETRY_DELAY)));
                if let Some(next) = driver.controller.rejected(command, rejection) {
                    self.commit(term, vec![vec![next]]).await?;
                }
            }

            if C::IS_LINEARIZABLE {
                self.journal.read_barrier().await.ok()?;
            }
            self.check(term)?;
            adapter.publish(term, plan.output);
            for (id, order) in plan.started {
                let (work, sender) = (adapter.perform(term, order), sender.clone());
                let task = work.map(move |outcome| drop(sender.send((id, outcome))));
                running.insert(id, AbortOnDrop(runtime::spawn(task.boxed())));
            }

            runtime::sleep(cost.clamp(PAUSE_MIN, RETRY_DELAY)).await;
            // The controller continues at once from its own commits.
            let pause =
                Duration::from_millis(if groups > rejected.len() { 0 } else { C::PAUSE_MS });
            let pause = pause.max((cost * PAUSE_FACTOR).min(RETRY_DELAY));
            let delay = delay.map(|delay| delay.saturating_sub(runtime::elapsed(began)));
            tokio::select! {
                biased;
                Some((id, outcome)) = outcomes.recv() => driver.complete(id, outcome),
                () = changes.wait(pause, delay) => {}
            }
        }
    }

    /// Returns `None` unless this master holds the leader lease in `term`.
    fn check(&self, term: u64) -> Option<()> {
        (self.leadership.now() == LeaderStatus::Leading(term)).then_some(())
    }

    /// Computes a round on a blocking thread, and returns how long that took. Returns `None` after a panic.
    async fn step<C: Controller>(
        &self,
        mut driver: Driver<C>,
        adapter: Arc<dyn Adapter<C>>,
        since: Instant,
    ) -> Option<(Driver<C>, Plan<C>, Duration)> {
        let runner = self.clone();
        let compute = move || {
            let (began, machines) = (runtime::now(), runner.committed.machines());
            let (state, cluster) = (&machines.scheduler, &machines.cluster.state);
            let calendar = calendar_time(&runner.journal, cluster.cluster.now);
            let (now, settings) = (calendar.max(cluster.cluster.now), (runner.settings)());
            let view = View { cluster, settings: &settings, now, wire: &WIRE };
            let uptime_ms = runtime::elapsed(since).as_millis() as u64;
            let reports = adapter.reports(state, view);
            let plan = driver.step(Input { state, view, calendar, uptime_ms }, &reports);
            (driver, plan, runtime::elapsed(began))
        };
        if runtime::is_simulated() {
            return Some(compute());
        }
        tokio::task::spawn_blocking(compute).await.ok()
    }

    /// Commits groups of commands in order, and returns the rejected commands. Returns `None` if the leadership has ended.
    async fn commit(
        &self,
        term: u64,
        groups: Vec<Vec<Command>>,
    ) -> Option<Vec<(Command, Rejection)>> {
        let decisions = groups.into_iter().map(|group| {
            self.inbox.transact(term, 0, Caller::default(), |transaction| {
                group.into_iter().find_map(|command| {
                    let rejection = transaction.decide(&command).err()?;
                    Some((command, rejection))
                })
            })
        });
        let results = join_all(decisions).await.into_iter().filter_map(Result::transpose);
        results.collect::<Result<_, _>>().ok()
    }
}

/// Everything that wakes a controller, except the outcomes of its orders.
struct Changes {
    applied: broadcast::Receiver<Applied>,
    reports: Fuse<BoxStream<'static, ()>>,
    leadership: watch::Receiver<Leadership>,
}

impl Changes {
    /// Discards the notifications so far, because the state and the reports are about to be read.
    fn clear(&mut self) {
        self.applied = self.applied.resubscribe();
        let _ = self.reports.next().now_or_never();
    }

    /// Waits for at most `delay`. A commit or a report ends the wait, but not before `pause`.
    async fn wait(&mut self, pause: Duration, delay: Option<Duration>) {
        let Self { applied, reports, leadership } = self;
        let changed = async {
            runtime::sleep(pause).await;
            tokio::select! {
                biased;
                _ = applied.recv() => {}
                Some(()) = reports.next() => {}
            }
        };
        let due = async {
            match delay {
                Some(delay) => runtime::sleep(delay).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            Ok(()) = leadership.changed() => {}
            () = changed => {}
            () = due => {}
        }
    }
}

/// Returns a stream for [`Adapter::changes`] that yields whenever a watched value changes.
pub(crate) fn changes_of<T: Send + Sync + 'static>(
    receiver: watch::Receiver<T>,
) -> BoxStream<'static, ()> {
    let next = |mut receiver: watch::Receiver<T>| async {
        receiver.changed().await.ok()?;
        Some(((), receiver))
    };
    futures::stream::unfold(receiver, next).boxed()
}
