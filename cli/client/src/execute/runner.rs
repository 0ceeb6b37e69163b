//! Drives a job from subscription to termination, across leader changes.

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, bail};
use mesolith_framework::calls;
use mesolith_framework::driver::Connection;
use mesolith_framework::resources::{combine, has_revocable};
use mesolith_framework::session::Notice;
use mesolith_framework::transport::expiry;
use protocol::v1::scheduler::call::reconcile;
use protocol::v1::scheduler::{Call, Event, event};
use protocol::v1::task_status::Reason;
use protocol::v1::{Filters, FrameworkInfo, Offer, OfferId, TaskId, TaskState, TaskStatus};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::exit_status;
use super::job::{EXECUTOR_ID, Job};
use super::waiting::WaitReporter;
use super::work::Work;
use crate::client::{Address, AgentTarget, Leader, OutputError, Sandbox, set_credential};
use crate::exit;
use crate::interrupt::Interrupts;
use crate::say::say;

/// How long to search for a leader after losing one.
const LEADER_TIMEOUT: Duration = Duration::from_secs(60);
/// How long to wait for the response to TEARDOWN. Without one, the failover timeout removes the framework.
const TEARDOWN_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval between polls of the task's output.
const OUTPUT_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long an interrupted client waits for the task's remaining output. Its agent may be gone.
const LAST_OUTPUT_TIMEOUT: Duration = Duration::from_secs(3);
/// Interval between KILL calls, which an unreachable agent can miss.
const KILL_RETRY: Duration = Duration::from_secs(10);
/// How long a revocable offer waits for its agent's other resources. It exceeds the filter of a declined offer.
const KEEP_TIMEOUT: Duration = Duration::from_secs(10);

/// The progress of the launch.
enum Phase {
    /// No offer was large enough yet.
    Waiting,
    /// The leader changed before the first update, so the launch's offers may have become invalid.
    Unconfirmed(Address),
    /// It was launched on the agent with this address.
    Launched(Address),
}

struct Runner<'a> {
    work: &'a Work,
    leader: Leader,
    connection: Connection,
    job: Job,
    info: FrameworkInfo,
    phase: Phase,
    has_update: bool,
    /// The output of each task, by id.
    sandboxes: BTreeMap<String, Sandbox>,
    /// Terminal updates, in order of arrival.
    outcomes: Vec<TaskStatus>,
    reporter: WaitReporter,
    /// Revocable offers that are insufficient alone. The master offers the other resources separately.
    kept: Vec<Offer>,
    kept_deadline: Option<Instant>,
    /// Set until the first subscription.
    subscribe_deadline: Option<Instant>,
    offer_deadline: Option<Instant>,
    kill_deadline: Option<Instant>,
}

/// Runs a command as a task, copies its output, and returns its exit code.
pub async fn run(leader: Leader, work: &Work, command: &[String]) -> anyhow::Result<ExitCode> {
    let flags = &work.framework;
    if let (Some(principal), Some(secret)) = (&flags.principal, &flags.secret) {
        set_credential(principal, secret)?;
    }
    let job = work.job(command)?;
    let mut interrupts = Interrupts::new()?;
    let config = tokio::select! {
        config = Box::pin(leader.framework_config(LEADER_TIMEOUT)) => config?,
        signal = interrupts.next() => return Ok((exit::SIGNALLED + signal).into()),
    };
    let mut info = flags.info(work.name.as_deref(), &job);
    if config.endpoint.headers.contains_key(http::header::AUTHORIZATION) {
        // The principal may be a member of a namespace, whose frameworks need distinct names.
        info.name = format!("{} {:08x}", info.name, rand::random::<u32>());
    }
    let mut runner = Box::new(Runner {
        work,
        leader,
        connection: Connection::open(&config, info.clone()),
        info,
        reporter: WaitReporter::new(job.quantities()),
        job,
        phase: Phase::Waiting,
        has_update: false,
        subscribe_deadline: from_now(Some(LEADER_TIMEOUT)),
        sandboxes: BTreeMap::new(),
        outcomes: Vec::new(),
        offer_deadline: from_now(flags.offer_timeout),
        kept: Vec::new(),
        kept_deadline: None,
        kill_deadline: None,
    });
    Box::pin(runner.run(interrupts)).await
}

impl Runner<'_> {
    async fn run(&mut self, mut interrupts: Interrupts) -> anyhow::Result<ExitCode> {
        let signal = tokio::select! {
            code = self.complete() => return Ok(code?.into()),
            signal = interrupts.next() => signal,
        };
        let leave = async {
            self.tear_down().await;
            let _ = timeout(LAST_OUTPUT_TIMEOUT, self.copy_rest()).await;
        };
        // A second signal exits immediately.
        tokio::select! { () = leave => {}, _ = interrupts.next() => {} }
        Ok((exit::SIGNALLED + signal).into())
    }

    /// Runs the job to its end, and returns the exit code.
    async fn complete(&mut self) -> anyhow::Result<u8> {
        self.follow().await?;
        let copied = self.copy_rest().await;
        self.tear_down().await;
        let (is_complete, code) = (copied?, self.exit_code());
        Ok(if code == 0 && !is_complete { exit::NOT_RUN } else { code })
    }

    /// Returns when all tasks have terminated, or the offer timeout has expired.
    async fn follow(&mut self) -> anyhow::Result<()> {
        while self.active_tasks().next().is_some() {
            // The master can explain its offers only after SUBSCRIBED.
            let is_waiting =
                self.subscribe_deadline.is_none() && matches!(self.phase, Phase::Waiting);
            tokio::select! {
                notice = self.connection.notices.recv() => match notice {
                    Some(Notice::Event(event)) => self.handle(*event)?,
                    Some(Notice::Resubscribed) => self.reconcile(),
                    Some(Notice::Disconnected) | None => bail!("no leading master within {LEADER_TIMEOUT:?}"),
                },
                () = expiry(self.subscribe_deadline) => bail!("no subscription within {LEADER_TIMEOUT:?}"),
                () = sleep_until(self.reporter.due), if is_waiting => self.diagnose().await,
                () = expiry(self.offer_deadline), if is_waiting => {
                    self.diagnose().await;
                    break;
                }
                () = expiry(self.kept_deadline) => {
                    let kept = std::mem::take(&mut self.kept);
                    self.kept_deadline = None;
                    self.decline(kept);
                }
                () = expiry(self.kill_deadline) => {
                    self.active_tasks().for_each(|id| self.connection.driver.kill(id));
                    self.kill_deadline = from_now(Some(KILL_RETRY));
                }
                () = sleep(OUTPUT_POLL_INTERVAL), if !self.sandboxes.is_empty() => {
                    if let Some(error) = self.copy().await? {
                        tracing::debug!(error = &error as &dyn std::error::Error, "cannot read output; retrying");
                    }
                }
            }
        }
        Ok(())
    }

    fn handle(&mut self, event: Event) -> anyhow::Result<()> {
        if let Some(subscribed) = event.subscribed {
            (self.info.id, self.subscribe_deadline) = (Some(subscribed.framework_id), None);
        } else if let Some(offers) = event.offers {
            self.handle_offers(offers.offers);
        } else if let Some(rescind) = event.rescind {
            self.kept.retain(|offer| offer.id != rescind.offer_id);
        } else if let Some(event::Update { status }) = event.update {
            self.update(status);
        } else if let Some(event::Error { message }) = event.error {
            bail!("the master closed the subscription: {message}");
        }
        Ok(())
    }

    /// Requests the updates that a lost subscription may have missed.
    fn reconcile(&mut self) {
        let (Phase::Launched(agent) | Phase::Unconfirmed(agent)) = &self.phase else { return };
        if !self.has_update {
            self.phase = Phase::Unconfirmed(agent.clone());
        }
        let task = |id: &TaskId| reconcile::Task { task_id: id.clone(), agent_id: None };
        self.send(calls::reconcile(self.active_tasks().map(task).collect()));
    }

    /// Launches on the first agent whose offers suffice together, and declines the others.
    fn handle_offers(&mut self, mut offers: Vec<Offer>) {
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
            self.phase = Phase::Launched(agent_address(&combined));
            self.send(calls::accept(ids(parts), vec![operation], Filters::default()));
            self.connection.driver.suppress();
        }
        if let (Phase::Waiting, Some((hostname, resource))) = (&self.phase, shortage) {
            self.reporter.declined(&hostname, &resource);
            if has_revocable(self.job.resources()) {
                (self.kept, unwanted) =
                    unwanted.into_iter().partition(|offer| has_revocable(&offer.resources));
                self.kept_deadline = self.kept_deadline.or(from_now(Some(KEEP_TIMEOUT)));
            }
        }
        self.decline(unwanted);
    }

    fn decline(&self, offers: Vec<Offer>) {
        if !offers.is_empty() {
            self.send(calls::decline(ids(offers), Filters::default()));
        }
    }

    fn update(&mut self, status: TaskStatus) {
        if self.job.tasks.iter().all(|task| task.task_id != status.task_id) {
            return;
        }
        if let Some(acknowledgement) = calls::acknowledge(status.clone()) {
            self.send(acknowledgement);
        }
        let agent = match &self.phase {
            // It concerns a launch that is about to be repeated.
            Phase::Waiting => return,
            Phase::Unconfirmed(_) if status.reason() == Reason::InvalidOffers => {
                self.phase = Phase::Waiting;
                return self.connection.driver.revive();
            }
            Phase::Unconfirmed(agent) | Phase::Launched(agent) => agent.clone(),
        };
        self.watch(agent.clone(), &status);
        (self.phase, self.has_update) = (Phase::Launched(agent), true);
        if status.state() == TaskState::TaskRunning && self.kill_deadline.is_none() {
            self.kill_deadline = from_now(self.work.framework.kill_after);
        }
        if status.state().is_terminal() && self.active_tasks().any(|id| *id == status.task_id) {
            self.outcomes.push(status);
        }
    }

    fn active_tasks(&self) -> impl Iterator<Item = &TaskId> {
        let ids = self.job.tasks.iter().map(|task| &task.task_id);
        ids.filter(|id| self.outcomes.iter().all(|outcome| outcome.task_id != **id))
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
    async fn tear_down(&mut self) {
        self.connection.driver.teardown();
        let _ = timeout(TEARDOWN_TIMEOUT, self.connection.close()).await;
    }

    fn send(&self, call: Call) {
        self.connection.driver.send(call);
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

/// Returns the address of the offer's agent.
fn agent_address(offer: &Offer) -> Address {
    let address = offer.url.as_ref().map(|url| &url.address);
    let host = address.and_then(|address| address.ip.as_ref().or(address.hostname.as_ref()));
    let port = address.and_then(|address| u16::try_from(address.port).ok());
    Address::new(host.unwrap_or(&offer.hostname), port.unwrap_or(5051))
        .with_hostname(&offer.hostname)
}
