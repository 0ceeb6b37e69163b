//! Executes the state machine's effects.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use agent_containers::checks;
use agent_containers::container::{Container, LaunchError};
use agent_containers::containerizer::{Containerizer, hooks};
use agent_containers::storage::volume_directories::VolumeDirectories;
use agent_core::decide::live::Stream;
use agent_core::decide::{Effect, Input, StopReason};
use agent_core::outlet::{Outbound, Outlet};
use agent_model::check::Check;
use agent_model::error_text::error_chain;
use agent_model::keys::ExecutorKey;
use agent_model::launch::{ContainerLaunch, LaunchFailure, Process};
use agent_model::volume::VolumeGenerations;
use agent_sys::remove::remove;
use futures::FutureExt;
use futures::channel::oneshot;
use futures::future::{BoxFuture, join_all};
use protocol::agents::from_agent;
use protocol::v1::executor;
use task_preparation::observation::Observation;
use task_slots::{Assignment, Next};
use tokio::sync::{Semaphore, mpsc};
use tokio::time::{Instant, sleep_until};

use super::confirmations::Confirmations;
use super::health::Health;
use super::replicas::{ReplicaReporter, report_unclaimed};
use super::slots::Slots;
use super::spared_data;

/// Maximum number of concurrent container removals. More threads would only contend, but some wait for network plugins.
const REMOVALS: usize = 32;

/// Maximum number of queued framework messages and notices. Further ones are dropped, since their delivery is best-effort.
const MESSAGES_MAX: usize = 64;

/// While more launches than this are in progress, completions are reported together, every [`BATCH_INTERVAL`]. Each
/// alone would cost a transition, a commit and a message, and CPU time that the other launches need.
const BURST_LAUNCHES: usize = 64;
const BATCH_INTERVAL: Duration = Duration::from_millis(25);

/// Executes effects.
#[derive(Debug)]
pub(crate) struct Effects {
    containerizer: Arc<dyn Containerizer>,
    inputs: mpsc::Sender<Input>,
    work_dir: PathBuf,
    removals: Arc<Semaphore>,
    /// The origin of the batch intervals. Its reference count is the number of launches in progress.
    batch_origin: Arc<Instant>,
    volumes: Arc<VolumeDirectories>,
    confirmations: Confirmations,
    health: Arc<Health>,
    slots: Slots,
    unclaimed_reports: Option<tokio::task::JoinHandle<()>>,
    volume_reports: Option<tokio::task::JoinHandle<()>>,
    /// The stream to the leader.
    outbound: Option<Arc<dyn Outlet<Outbound>>>,
    /// Set once the agent must stop.
    pub(crate) stopped: Option<StopReason>,
}

impl Effects {
    pub(crate) fn new(
        containerizer: Arc<dyn Containerizer>,
        inputs: mpsc::Sender<Input>,
        work_dir: &Path,
        volumes: Arc<VolumeDirectories>,
        health: Arc<Health>,
    ) -> Self {
        let removals = Arc::new(Semaphore::new(REMOVALS));
        let (work_dir, batch_origin) = (work_dir.to_owned(), Arc::new(Instant::now()));
        Self {
            containerizer,
            inputs,
            work_dir,
            removals,
            batch_origin,
            volumes,
            confirmations: Confirmations::default(),
            health,
            slots: Slots::default(),
            unclaimed_reports: None,
            volume_reports: None,
            outbound: None,
            stopped: None,
        }
    }

    /// Starts one effect without waiting for it.
    #[expect(clippy::too_many_lines, reason = "one arm for each effect")]
    pub(crate) fn execute(&mut self, effect: Effect) {
        match effect {
            Effect::Send(message) => self.send(Outbound::Base(*message)),
            Effect::Notify(notice) => self.send(Outbound::Notice(*notice)),
            Effect::Attach(outbound) => self.attach(outbound),
            Effect::Detach => self.outbound = None,
            // The requester may have disconnected.
            Effect::Greet(reply, hello) => drop(reply.send(hello)),
            Effect::ConfirmWelcome(reply, is_ours) => drop(reply.send(is_ours)),
            Effect::RespondToExecutor(reply, response) => drop(reply.send(response)),
            Effect::CountMembers(reply, count) => drop(reply.send(count)),
            Effect::ConfirmCheck(reply, continues) => drop(reply.send(continues)),
            Effect::Check(executor, container, checks) => {
                self.check(&executor, &(*container).into(), checks);
            }
            Effect::Launch(executor, container) => {
                let container_id = container.id.clone();
                self.start(
                    executor,
                    container_id,
                    hooks::launch(&self.containerizer, (*container).into()),
                );
            }
            Effect::FinishStart(executor, container) => {
                let container_id = container.id.clone();
                self.start(
                    executor,
                    container_id,
                    hooks::resume(&self.containerizer, (*container).into()),
                );
            }
            Effect::KillAfterHooks(container, grace) => {
                tokio::spawn(hooks::kill(
                    Arc::clone(&self.containerizer),
                    (*container).into(),
                    grace,
                ));
            }
            Effect::Prepare(preparation, containers) => {
                let validate = |launch: ContainerLaunch| self.containerizer.validate(launch.into());
                self.submit(join_all(containers.into_iter().map(validate)).map(|results| {
                    let error = results.into_iter().find_map(Result::err);
                    Input::Prepared { preparation, error: error.map(|error| error_chain(&error)) }
                }));
            }
            Effect::RetainReplicas { framework, ids } => self.retain_replicas(framework, &ids),
            Effect::InspectReplica { executor, container_id, pid } => {
                tokio::spawn(self.reporter(executor, container_id).report_contents(pid));
            }
            Effect::RequestRoute { executor, container, target, request } => {
                let container_id = container.id.clone();
                // Without a context, the container has terminated.
                if let Some(context) = self.containerizer.context(&(*container).into()) {
                    let requested = checks::request_route(context.network, *target, *request);
                    self.submit(
                        requested.map(|found| Input::Observed(executor, container_id, found)),
                    );
                }
            }
            Effect::CheckStop { executor, container, command, limit } => {
                let container_id = container.id.clone();
                if let Some(context) = self.containerizer.context(&(*container).into()) {
                    let checked = checks::check_stop(context, command, limit);
                    self.submit(
                        checked.map(|found| Input::Observed(executor, container_id, found)),
                    );
                }
            }
            Effect::InspectData { executor, container_id } => {
                let inspected =
                    spared_data::is_unchanged(self.containerizer.directory(&container_id));
                self.submit(inspected.map(|is_unchanged| {
                    Input::Observed(executor, container_id, Observation::Data { is_unchanged })
                }));
            }
            Effect::AdoptReplica(executor, container_id, replica) => {
                let directory = self.containerizer.directory(&container_id);
                tokio::spawn(self.reporter(executor, container_id).adopt(directory, *replica));
            }
            Effect::AwaitStart(executor, container_id) => {
                let started = self.containerizer.wait_for_start(&container_id, true);
                self.start(executor, container_id, started);
            }
            Effect::LaunchNested(client) => {
                let container_id = client.id.clone();
                let started = self.containerizer.launch_client(*client);
                self.start_client_container(container_id, started);
            }
            Effect::LaunchExecutorChild(container, owner) => {
                let container_id = container.id.clone();
                let started = self.containerizer.launch_executor_child((*container).into(), owner);
                self.start_client_container(container_id, started);
            }
            Effect::LaunchStandalone(container) => {
                let container_id = container.id.clone();
                let started = self.containerizer.launch((*container).into());
                self.start_client_container(container_id, started);
            }
            Effect::AwaitClientStart { container_id, has_limits } => {
                let started = self.containerizer.wait_for_start(&container_id, has_limits);
                self.start_client_container(container_id, started);
            }
            Effect::AwaitClient { container_id, has_limits } => {
                self.wait_for_client(container_id, has_limits);
            }
            Effect::RespondToClient(reply, response) => drop(reply.send(response)),
            Effect::Discard { container_id, with_sandbox, executor_sandbox } => {
                self.discard(container_id, with_sandbox, executor_sandbox);
            }
            Effect::RemoveSandbox(sandbox) => remove_sandbox(sandbox),
            Effect::Signal { container_id, number } => {
                self.containerizer.signal(&container_id, number);
            }
            Effect::Await(executor, container_id) => self.wait(executor, container_id),
            Effect::RemoveJob { agent_id, framework_id, removal } => {
                super::removed_jobs::remove(&self.work_dir, (&agent_id, &framework_id), removal);
            }
            Effect::WatchSlot(executor, container_id) => self.watch_slot(executor, container_id),
            Effect::AssignSlot { container_id, assignment } => {
                self.assign(&container_id, assignment);
            }
            Effect::Kill { container_id, grace } => self.containerizer.kill(&container_id, grace),
            Effect::Update { container_id: id, share } => self.containerizer.update(&id, &share),
            Effect::Share { container_id, share } => {
                self.containerizer.share(&container_id, &share);
            }
            Effect::Adopt(container) => self.containerizer.adopt(&(*container).into()),
            Effect::ChangeVolumes { executor, container_id, staying, new } => {
                let changed = self.containerizer.change_volumes(&container_id, staying, new);
                self.submit(async {
                    Input::VolumesChanged { executor, container_id, outcomes: changed.await }
                });
            }
            Effect::SendToExecutor { executor, stream, event } => {
                self.send_to_executor(executor, &stream, *event);
            }
            Effect::Supersede(stream) => stream.outlet.supersede(),
            Effect::Reprocess(message) => drop(self.inputs.try_send(Input::Directive(message))),
            Effect::Volumes(volumes) => self.set_volumes(volumes),
            Effect::AdvanceVolume(advance) => {
                tokio::spawn(Arc::clone(&self.volumes).advance(*advance));
            }
            Effect::Stop(end) => self.stopped = Some(end),
        }
    }

    /// Submits the result of a future as an input. If the event loop has stopped, recovery finds the result instead.
    fn submit(&self, input: impl Future<Output = Input> + Send + 'static) {
        let inputs = self.inputs.clone();
        tokio::spawn(async move { drop(inputs.send(input.await).await) });
    }

    /// Starts to use a new stream to the leader, which first needs the records of the volumes.
    fn attach(&mut self, outbound: Arc<dyn Outlet<Outbound>>) {
        self.outbound = Some(outbound);
        let reports = super::volume_records::report(self.volumes.records(), self.inputs.clone());
        if let Some(earlier) = self.volume_reports.replace(tokio::spawn(reports)) {
            earlier.abort();
        }
    }

    /// Sends a message to the leader. A full stream is closed, and the next one resends all pending messages.
    fn send(&mut self, message: Outbound) {
        let Some(outbound) = &self.outbound else { return };
        if let Outbound::Base(from_agent::Message::Confirm(confirm)) = &message
            && self.confirmations.defer(confirm.index, &self.volumes, outbound)
        {
            return;
        }
        let is_reliable = !matches!(
            message,
            Outbound::Notice(_) | Outbound::Base(from_agent::Message::ExecutorMessage(_))
        );
        let waiting = outbound.queued();
        if !is_reliable && waiting > MESSAGES_MAX {
            return;
        }
        let sent = outbound.try_send(message);
        if !sent && is_reliable {
            self.outbound = None;
        }
    }

    /// Sends an event to an executor. One that does not read loses its stream and may resubscribe.
    fn send_to_executor(&self, executor: ExecutorKey, stream: &Stream, event: executor::Event) {
        let waiting = stream.outlet.queued();
        if event.message.is_some() && waiting > MESSAGES_MAX {
            return;
        }
        if !stream.outlet.try_send(event) {
            self.submit(std::future::ready(Input::Unsubscribed {
                executor,
                stream: stream.number,
            }));
        }
    }

    fn retain_replicas(&mut self, framework: String, ids: &BTreeSet<String>) {
        self.containerizer.replicas().retain(ids);
        let (replicas, volumes) = (self.containerizer.replicas(), Arc::clone(&self.volumes));
        let reports = report_unclaimed(replicas, volumes, framework, self.inputs.clone());
        if let Some(earlier) = self.unclaimed_reports.replace(tokio::spawn(reports)) {
            earlier.abort();
        }
    }

    fn set_volumes(&mut self, volumes: VolumeGenerations) {
        self.confirmations.volumes_changed();
        self.volumes.want(volumes);
    }

    fn start(
        &self,
        executor: ExecutorKey,
        container_id: String,
        started: BoxFuture<'static, Result<Process, LaunchError>>,
    ) {
        let containerizer = Arc::clone(&self.containerizer);
        let (batch_origin, health) = (Arc::clone(&self.batch_origin), Arc::clone(&self.health));
        self.submit(async move {
            let input = match started.await {
                Ok(process) => {
                    let networks = containerizer.networks(&container_id);
                    let image_digest = containerizer.image_digest(&container_id);
                    let skipped_edits = containerizer.skipped_edits(&container_id);
                    Input::Started {
                        executor,
                        container_id,
                        process,
                        networks,
                        image_digest,
                        skipped_edits,
                    }
                }
                Err(error) => {
                    let error = attribute(error.into(), &health).await;
                    Input::NotLaunched { executor, container_id, error }
                }
            };
            if Arc::strong_count(&batch_origin) > BURST_LAUNCHES {
                let intervals = batch_origin.elapsed().div_duration_f64(BATCH_INTERVAL).ceil();
                sleep_until(*batch_origin + BATCH_INTERVAL.mul_f64(intervals)).await;
            }
            input
        });
    }

    fn start_client_container(
        &self,
        container_id: String,
        started: BoxFuture<'static, Result<Process, LaunchError>>,
    ) {
        self.submit(started.map(|started| Input::ClientStarted {
            container_id,
            started: started.map_err(LaunchFailure::from),
        }));
    }

    fn wait_for_client(&self, container_id: String, has_limits: bool) {
        let ended = if has_limits {
            self.containerizer.wait(&container_id)
        } else {
            self.containerizer.wait_for_client(&container_id)
        };
        self.submit(ended.map(|exit| Input::ClientExited { container_id, exit }));
    }

    fn discard(&self, container_id: String, with_sandbox: bool, executor_sandbox: Option<PathBuf>) {
        let removed = self.remove(container_id.clone(), with_sandbox, executor_sandbox);
        self.submit(removed.map(|()| Input::Discarded { container_id }));
    }

    /// Removes a terminated container.
    fn remove(
        &self,
        container_id: String,
        with_sandbox: bool,
        executor_sandbox: Option<PathBuf>,
    ) -> impl Future<Output = ()> + use<> {
        // Release now, since the master learns of the termination in this transition.
        self.containerizer.release(&container_id);
        let (containerizer, removals) = (self.containerizer.clone(), self.removals.clone());
        let work_dir = self.work_dir.clone();
        async move {
            let _permit = removals.acquire().await;
            let removed = tokio::task::spawn_blocking(move || {
                if with_sandbox {
                    containerizer.remove_sandbox(
                        &work_dir,
                        &container_id,
                        executor_sandbox.as_deref(),
                    );
                }
                containerizer.remove(&container_id);
            });
            // After a panic, the next agent start completes the removal.
            let _ = removed.await;
        }
    }

    fn check(&self, executor: &ExecutorKey, container: &Container, checks: Vec<Check>) {
        let Some(context) = self.containerizer.context(container) else { return };
        for check in checks {
            let report = {
                let (inputs, executor) = (self.inputs.clone(), executor.clone());
                let container_id = container.id.clone();
                move |kind, found, details| {
                    let (inputs, executor) = (inputs.clone(), executor.clone());
                    let container_id = container_id.clone();
                    async move {
                        let (reply, continues) = oneshot::channel();
                        let result = (kind, found, details);
                        let input = Input::Checked { executor, container_id, result, reply };
                        inputs.send(input).await.is_ok() && continues.await.unwrap_or(false)
                    }
                }
            };
            tokio::spawn(checks::run(check, context.clone(), report));
        }
    }

    fn wait(&self, executor: ExecutorKey, container_id: String) {
        let (ended, slots) = (self.containerizer.wait(&container_id), self.slots.clone());
        let ended = self.reporter(executor.clone(), container_id.clone()).follow(ended);
        let (directory, inputs) =
            (self.containerizer.directory(&container_id), self.inputs.clone());
        self.submit(async move {
            let exit = ended.await;
            slots.remove(&container_id);
            if spared_data::was_spared(&executor, directory).await {
                drop(inputs.send(Input::DataSpared(container_id.clone())).await);
            }
            Input::Exited { executor, container_id, exit }
        });
    }

    fn reporter(&self, executor: ExecutorKey, container_id: String) -> ReplicaReporter {
        let (replicas, inputs) = (self.containerizer.replicas(), self.inputs.clone());
        ReplicaReporter { replicas, inputs, executor, container_id }
    }

    fn watch_slot(&self, executor: ExecutorKey, container_id: String) {
        let directory = self.containerizer.directory(&container_id);
        self.slots.watch((executor, container_id), directory, &self.inputs);
    }

    fn assign(&self, container_id: &str, assignment: Assignment) {
        if assignment.next == Next::Closed {
            self.slots.remove(container_id);
        } else {
            self.containerizer.assign(container_id, assignment);
        }
    }
}

/// Attributes a failed launch to the agent rather than to the task, if the agent's disks are unusable.
async fn attribute(failure: LaunchFailure, health: &Health) -> LaunchFailure {
    let LaunchFailure::Failed(error) = &failure else { return failure };
    match health.check().await {
        Some(fault) => LaunchFailure::Unhealthy(format!("{} ({error})", fault.message)),
        None => failure,
    }
}

fn remove_sandbox(sandbox: PathBuf) {
    tokio::task::spawn_blocking(move || {
        if let Err(error) = remove(&sandbox) {
            tracing::warn!(sandbox = %sandbox.display(), %error, "cannot remove sandbox");
        }
    });
}
