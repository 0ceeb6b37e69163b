//! Drives a job from subscription to termination, across leader changes.

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, bail};
use protocol::v1::scheduler::{Call, Event, event};
use protocol::v1::task_status::Reason;
use protocol::v1::{FrameworkInfo, Offer, OfferId, TaskId, TaskState, TaskStatus};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::job::{EXECUTOR_ID, Job};
use super::offers::{combine, has_revocable};
use super::waiting::WaitReporter;
use super::work::Work;
use super::{exit_status, framework};
use crate::client::{
    Address, AgentTarget, EventStream, Leader, OutputError, Sandbox, StreamError, Subscription,
    set_credential,
};
use crate::exit;
use crate::interrupt::Interrupts;
use crate::say::say;

/// How long to search for a leader after losing one.
const LEADER_TIMEOUT: Duration = Duration::from_secs(60);
/// Interval between polls of the task's output.
const OUTPUT_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long an interrupted client waits for the task's remaining output. Its agent may be gone.
const LAST_OUTPUT_TIMEOUT: Duration = Duration::from_secs(3);
/// Interval between KILL calls, which a failover can lose.
const KILL_RETRY: Duration = Duration::from_secs(10);
/// How long a revocable offer waits for its agent's other resources. It exceeds the filter of a declined offer.
const KEEP_TIMEOUT: Duration = Duration::from_secs(10);

/// The progress of the launch.
enum Phase {
    /// No offer was large enough yet.
    Waiting,
    /// The launch was sent, but the master may not have received it.
    Requested(Address),
    /// It was launched on the agent with this address.
    Launched(Address),
}

struct Runner<'a> {
    work: &'a Work,
    leader: Leader,
    job: Job,
    info: FrameworkInfo,
    phase: Phase,
    /// The output of each task, by id.
    sandboxes: BTreeMap<String, Sandbox>,
    /// Terminal updates, in order of arrival.
    outcomes: Vec<TaskStatus>,
    reporter: WaitReporter,
    /// Revocable offers that are insufficient alone. The master offers the other resources separately.
    kept: Vec<Offer>,
    kept_deadline: Option<Instant>,
    offer_deadline: Option<Instant>,
    kill_deadline: Option<Instant>,
}

/// Why a subscription ended.
enum End {
    /// All tasks have terminated, or the offer timeout has expired.
    Done,
    /// The stream broke, so the client resubscribes.
    Stream(StreamError),
}

/// Runs a command as a task, copies its output, and returns its exit code.
pub async fn run(leader: Leader, work: &Work, command: &[String]) -> anyhow::Result<ExitCode> {
    let flags = &work.framework;
    if let (Some(principal), Some(secret)) = (&flags.principal, &flags.secret) {
        set_credential(principal, secret)?;
    }
    let job = work.job(command)?;
    let mut runner = Box::new(Runner {
        work,
        leader,
        info: flags.info(work.name.as_deref(), &job),
        reporter: WaitReporter::new(job.quantities()),
        job,
        phase: Phase::Waiting,
        sandboxes: BTreeMap::new(),
        outcomes: Vec::new(),
        offer_deadline: from_now(flags.offer_timeout),
        kept: Vec::new(),
        kept_deadline: None,
        kill_deadline: None,
    });
    Box::pin(runner.run()).await
}

impl Runner<'_> {
    async fn run(&mut self) -> anyhow::Result<ExitCode> {
        let mut interrupts = Interrupts::new()?;
        loop {
            let (subscription, mut events) = tokio::select! {
                subscribed = self.leader.subscribe(&self.info) => subscribed?,
                signal = interrupts.next() => return Ok((exit::SIGNALLED + signal).into()),
            };
            let signal = tokio::select! {
                code = self.run_subscription(&subscription, &mut events) => {
                    if let Some(code) = code? {
                        return Ok(code.into());
                    }
                    self.leader = self.leader.clone().with_retry_timeout(LEADER_TIMEOUT);
                    continue;
                }
                signal = interrupts.next() => signal,
            };
            let leave = async {
                self.tear_down(&subscription).await;
                let _ = timeout(LAST_OUTPUT_TIMEOUT, self.copy_rest()).await;
            };
            // A second signal exits immediately.
            tokio::select! { () = leave => {}, _ = interrupts.next() => {} }
            return Ok((exit::SIGNALLED + signal).into());
        }
    }

    /// Runs one subscription. Returns the exit code, or `None` to resubscribe.
    async fn run_subscription(
        &mut self,
        subscription: &Subscription,
        events: &mut EventStream,
    ) -> anyhow::Result<Option<u8>> {
        match self.follow(subscription, events).await? {
            End::Done => {
                let copied = self.copy_rest().await;
                self.tear_down(subscription).await;
                let (is_complete, code) = (copied?, self.exit_code());
                Ok(Some(if code == 0 && !is_complete { exit::NOT_RUN } else { code }))
            }
            End::Stream(error) => {
                tracing::warn!(%error, "lost the connection to the leader; resubscribing");
                Ok(None)
            }
        }
    }

    async fn follow(
        &mut self,
        subscription: &Subscription,
        events: &mut EventStream,
    ) -> anyhow::Result<End> {
        // The master can explain its offers only after SUBSCRIBED.
        let mut is_subscribed = false;
        loop {
            let is_waiting = is_subscribed && matches!(self.phase, Phase::Waiting);
            let event = tokio::select! {
                event = events.next() => event,
                () = sleep_until(self.reporter.due), if is_waiting => {
                    self.diagnose().await;
                    continue;
                }
                () = expiry(self.offer_deadline), if is_waiting => {
                    self.diagnose().await;
                    return Ok(End::Done);
                }
                () = expiry(self.kept_deadline) => {
                    let kept = std::mem::take(&mut self.kept);
                    self.kept_deadline = None;
                    self.decline(subscription, kept).await;
                    continue;
                }
                () = expiry(self.kill_deadline) => {
                    self.call_per_task(subscription, framework::kill).await;
                    self.kill_deadline = from_now(Some(KILL_RETRY));
                    continue;
                }
                () = sleep(OUTPUT_POLL_INTERVAL), if !self.sandboxes.is_empty() => {
                    if let Some(error) = self.copy().await? {
                        tracing::debug!(error = &error as &dyn std::error::Error, "cannot read output; retrying");
                    }
                    continue;
                }
            };
            match event {
                Err(error) => return Ok(End::Stream(error)),
                Ok(event) => {
                    is_subscribed = true;
                    if let Some(end) = self.handle(subscription, event).await? {
                        return Ok(end);
                    }
                }
            }
        }
    }

    async fn handle(
        &mut self,
        subscription: &Subscription,
        event: Event,
    ) -> anyhow::Result<Option<End>> {
        if let Some(subscribed) = event.subscribed {
            self.info.id = Some(subscribed.framework_id);
            self.kept.clear();
            if !matches!(self.phase, Phase::Waiting) {
                self.call_per_task(subscription, framework::reconcile).await;
            }
        } else if let Some(offers) = event.offers {
            self.handle_offers(subscription, offers.offers).await;
        } else if let Some(rescind) = event.rescind {
            self.kept.retain(|offer| offer.id != rescind.offer_id);
        } else if let Some(event::Update { status }) = event.update {
            return Ok(self.update(subscription, status).await);
        } else if let Some(event::Error { message }) = event.error {
            bail!("the master closed the subscription: {message}");
        }
        Ok(None)
    }

    /// Launches on the first agent whose offers suffice together, and declines the others.
    async fn handle_offers(&mut self, subscription: &Subscription, mut offers: Vec<Offer>) {
        offers.append(&mut self.kept);
        let (mut unwanted, mut shortage) = (Vec::new(), None);
        for (combined, parts) in combine(offers) {
            let fit = self.job.place(&combined, &self.info);
            let fit =
                fit.map_err(|resource| shortage = Some((combined.hostname.clone(), resource)));
            let (Phase::Waiting, Ok(operation)) = (&self.phase, fit) else {
                unwanted.extend(parts);
                continue;
            };
            let agent = agent_address(&combined);
            self.phase = Phase::Requested(agent.clone());
            if self.call(subscription, framework::launch(ids(parts), operation)).await {
                self.phase = Phase::Launched(agent);
                self.call(subscription, framework::suppress()).await;
            }
        }
        if let (Phase::Waiting, Some((hostname, resource))) = (&self.phase, shortage) {
            self.reporter.declined(&hostname, &resource);
            if has_revocable(self.job.resources()) {
                (self.kept, unwanted) =
                    unwanted.into_iter().partition(|offer| has_revocable(&offer.resources));
                self.kept_deadline = self.kept_deadline.or(from_now(Some(KEEP_TIMEOUT)));
            }
        }
        self.decline(subscription, unwanted).await;
    }

    async fn decline(&self, subscription: &Subscription, offers: Vec<Offer>) {
        if !offers.is_empty() {
            self.call(subscription, framework::decline(ids(offers))).await;
        }
    }

    async fn update(&mut self, subscription: &Subscription, status: TaskStatus) -> Option<End> {
        if self.job.tasks.iter().all(|task| task.task_id != status.task_id) {
            return None;
        }
        if let Some(acknowledgement) = framework::acknowledge(&status) {
            self.call(subscription, acknowledgement).await;
        }
        if self.was_never_launched(&status) {
            self.phase = Phase::Waiting;
            return None;
        }
        if let Phase::Requested(agent) | Phase::Launched(agent) = &self.phase {
            let agent = agent.clone();
            self.watch(agent.clone(), &status);
            self.phase = Phase::Launched(agent);
        }
        if status.state() == TaskState::TaskRunning && self.kill_deadline.is_none() {
            self.kill_deadline = from_now(self.work.framework.kill_after);
        }
        if status.state().is_terminal() && self.active_tasks().any(|id| *id == status.task_id) {
            self.outcomes.push(status);
        }
        self.active_tasks().next().is_none().then_some(End::Done)
    }

    fn active_tasks(&self) -> impl Iterator<Item = &TaskId> {
        let ids = self.job.tasks.iter().map(|task| &task.task_id);
        ids.filter(|id| self.outcomes.iter().all(|outcome| outcome.task_id != **id))
    }

    /// Returns whether a new leader does not know a launch that was never confirmed.
    fn was_never_launched(&self, status: &TaskStatus) -> bool {
        let is_unconfirmed = matches!(self.phase, Phase::Requested(_) | Phase::Waiting);
        is_unconfirmed && status.reason() == Reason::Reconciliation && status.state().is_terminal()
    }

    /// Starts polling the task's output.
    fn watch(&mut self, agent: Address, status: &TaskStatus) {
        let Some(framework_id) = &self.info.id else { return };
        let task_id = &status.task_id.value;
        let container = status.container_status.as_ref().and_then(|it| it.container_id.as_ref());
        let executor_id = match (&self.job.executor, container) {
            (None, _) => status.executor_id.as_ref().map_or(task_id, |id| &id.value).as_str(),
            (Some(_), Some(container)) if container.parent.is_some() => EXECUTOR_ID,
            (Some(_), _) => return,
        };
        let target = AgentTarget::launched(&self.leader, (&framework_id.value, task_id), agent);
        let sandbox = || Sandbox::of_task(target, (&framework_id.value, executor_id), container);
        self.sandboxes.entry(task_id.clone()).or_insert_with(sandbox);
    }

    /// Copies new output and returns any read error, as a restarting agent causes. A write error is fatal.
    async fn copy(&mut self) -> anyhow::Result<Option<OutputError>> {
        let mut failure = None;
        for sandbox in self.sandboxes.values_mut() {
            match sandbox.copy().await {
                Err(OutputError::Write(error)) => {
                    return Err(error).context("cannot write the task's output");
                }
                copied => failure = failure.or(copied.err()),
            }
        }
        Ok(failure)
    }

    /// Copies the remaining output, and warns if that fails. Returns false if output that the principal may read is missing.
    async fn copy_rest(&mut self) -> anyhow::Result<bool> {
        let mut failure = self.copy().await?;
        for sandbox in self.sandboxes.values_mut() {
            if failure.is_none() {
                failure = sandbox.check_drops().await.err();
            }
        }
        let Some(error) = failure else {
            return Ok(!self.sandboxes.values().any(Sandbox::has_gap));
        };
        let is_denied = error.is_denial();
        say(&format!("the task's output may be incomplete: {:#}", anyhow::Error::from(error)));
        Ok(is_denied)
    }

    /// Tears the framework down, which kills its task if it is still running.
    async fn tear_down(&self, subscription: &Subscription) {
        self.call(subscription, framework::teardown()).await;
    }

    /// Sends a call and returns whether it was accepted. A failure means that the connection is lost; the work is
    /// repeated after resubscribing.
    async fn call(&self, subscription: &Subscription, call: Call) -> bool {
        let Some(framework_id) = &self.info.id else { return false };
        match subscription.call(framework_id, call).await {
            Ok(()) => true,
            Err(error) => {
                tracing::warn!(error = &error as &dyn std::error::Error, "scheduler call failed");
                false
            }
        }
    }

    async fn call_per_task(&self, subscription: &Subscription, call: fn(&TaskId) -> Call) {
        for task_id in self.active_tasks() {
            self.call(subscription, call(task_id)).await;
        }
    }

    async fn diagnose(&mut self) {
        let framework_id = self.info.id.as_ref().map_or("", |id| &id.value);
        self.reporter.diagnose(&self.leader, framework_id).await;
    }

    /// Returns the exit code. In a group, a failure takes precedence over the kills that it causes.
    fn exit_code(&self) -> u8 {
        let rank = |it: &&TaskStatus| {
            (it.state() == TaskState::TaskFinished, it.state() == TaskState::TaskKilled)
        };
        let Some(status) = self.outcomes.iter().min_by_key(rank) else {
            say("no suitable offer arrived within --offer-timeout");
            return exit::NOT_RUN;
        };
        let (id, state, message) = (&status.task_id.value, status.state(), status.message());
        let code = exit_status::code(state, message);
        if code == exit::NOT_RUN {
            say(&format!("task {id} ended with {}: {message}", state.as_str_name()));
        }
        code
    }
}

fn ids(offers: Vec<Offer>) -> Vec<OfferId> {
    offers.into_iter().map(|offer| offer.id).collect()
}

fn from_now(delay: Option<Duration>) -> Option<Instant> {
    Instant::now().checked_add(delay?)
}

async fn expiry(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => sleep_until(deadline).await,
        None => std::future::pending().await,
    }
}

/// Returns the address of the offer's agent.
fn agent_address(offer: &Offer) -> Address {
    let address = offer.url.as_ref().map(|url| &url.address);
    let host = address.and_then(|address| address.ip.as_ref().or(address.hostname.as_ref()));
    let port = address.and_then(|address| u16::try_from(address.port).ok());
    Address::new(host.unwrap_or(&offer.hostname), port.unwrap_or(5051))
        .with_hostname(&offer.hostname)
}
