//! Executes the state machine's effects.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use agent_containers::checks;
use agent_containers::container::{Container, LaunchError};
use agent_containers::containerizer::Containerizer;
use agent_containers::storage::volume_directories::VolumeDirectories;
use agent_core::decide::live::Stream;
use agent_core::decide::{Effect, Input, StopReason};
use agent_core::outlet::Outlet;
use agent_model::check::Check;
use agent_model::keys::ExecutorKey;
use agent_model::launch::{LaunchFailure, Process};
use agent_model::volume::VolumeGenerations;
use agent_sys::remove::remove;
use futures::FutureExt;
use futures::channel::oneshot;
use futures::future::BoxFuture;
use protocol::agents::{FromAgent, from_agent};
use protocol::v1::executor;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::{Instant, sleep_until};

use super::confirmations::Confirmations;

/// Containers that are removed at the same time. More threads would only be in each other's way, but some may have to wait for
/// the plugins of networks.
const REMOVALS: usize = 32;

/// Messages between frameworks and executors that may wait for whom they are for; beyond, they are lost, as they may be
/// (semantics 208).
const MESSAGES_MAX: usize = 64;

/// While more launches than these are under way, those that have ended are told together, each [`BEAT`]. Each alone would take a
/// turn, a write to the disk and a message to the master, and the processors that the others wait for.
const RUSH: usize = 64;
const BEAT: Duration = Duration::from_millis(25);

/// Carries out effects.
#[derive(Debug)]
pub(crate) struct Effects {
    containerizer: Arc<dyn Containerizer>,
    inputs: mpsc::Sender<Input>,
    work_dir: PathBuf,
    removals: Arc<Semaphore>,
    /// From when beats count. Each launch that is under way holds it, too.
    first_beat: Arc<Instant>,
    volumes: Arc<VolumeDirectories>,
    confirmations: Confirmations,
    /// The stream to the leader.
    outbound: Option<Arc<dyn Outlet<FromAgent>>>,
    /// Why the agent is to end, once it is.
    pub(crate) stopped: Option<StopReason>,
}

impl Effects {
    pub(crate) fn new(
        containerizer: Arc<dyn Containerizer>,
        inputs: mpsc::Sender<Input>,
        work_dir: &Path,
        volumes: Arc<VolumeDirectories>,
    ) -> Self {
        let removals = Arc::new(Semaphore::new(REMOVALS));
        let (work_dir, first_beat) = (work_dir.to_owned(), Arc::new(Instant::now()));
        Self {
            containerizer,
            inputs,
            work_dir,
            removals,
            first_beat,
            volumes,
            confirmations: Confirmations::default(),
            outbound: None,
            stopped: None,
        }
    }

    /// Does one thing, without waiting for it.
    pub(crate) fn carry_out(&mut self, effect: Effect) {
        match effect {
            Effect::Send(message) => self.send(*message),
            Effect::Attach(outbound) => self.outbound = Some(outbound),
            Effect::Detach => self.outbound = None,
            // Whoever asked may be gone: nobody misses the answer.
            Effect::Greet(reply, hello) => drop(reply.send(hello)),
            Effect::ConfirmWelcome(reply, is_ours) => drop(reply.send(is_ours)),
            Effect::Answer(reply, answer) => drop(reply.send(answer)),
            Effect::ConfirmCheck(reply, goes_on) => drop(reply.send(goes_on)),
            Effect::Check(executor, container, checks) => {
                self.check(&executor, &(*container).into(), checks);
            }
            Effect::Launch(executor, container) => {
                let container_id = container.id.clone();
                self.start(executor, container_id, self.containerizer.launch((*container).into()));
            }
            Effect::AwaitStart(executor, container_id) => {
                let started = self.containerizer.wait_for_start(&container_id, true);
                self.start(executor, container_id, started);
            }
            Effect::LaunchGuest(guest) => {
                let container_id = guest.id.clone();
                self.start_guest(container_id, self.containerizer.launch_guest(*guest));
            }
            Effect::LaunchExecutorChild(container, owner) => {
                let container_id = container.id.clone();
                let started = self.containerizer.launch_executor_child((*container).into(), owner);
                self.start_guest(container_id, started);
            }
            Effect::LaunchStandalone(container) => {
                let container_id = container.id.clone();
                self.start_guest(container_id, self.containerizer.launch((*container).into()));
            }
            Effect::AwaitGuestStart { container_id, has_limits } => {
                let started = self.containerizer.wait_for_start(&container_id, has_limits);
                self.start_guest(container_id, started);
            }
            Effect::AwaitGuest { container_id, has_limits } => {
                self.wait_for_guest(container_id, has_limits);
            }
            Effect::AnswerGuest(reply, answer) => drop(reply.send(answer)),
            Effect::Discard { container_id, with_sandbox, executor_sandbox } => {
                self.discard(container_id, with_sandbox, executor_sandbox);
            }
            Effect::RemoveSandbox(sandbox) => remove_sandbox(sandbox),
            Effect::Signal { container_id, number } => {
                self.containerizer.signal(&container_id, number);
            }
            Effect::Await(executor, container_id) => self.wait(executor, container_id),
            Effect::Kill { container_id, grace } => self.containerizer.kill(&container_id, grace),
            Effect::Update { container_id, share } => {
                self.containerizer.update(&container_id, &share);
            }
            Effect::Share { container_id, share } => {
                self.containerizer.share(&container_id, &share);
            }
            Effect::Adopt(container) => self.containerizer.adopt(&(*container).into()),
            Effect::ChangeVolumes { executor, container_id, staying, new } => {
                let changed = self.containerizer.change_volumes(&container_id, staying, new);
                self.hear(async {
                    Input::VolumesChanged { executor, container_id, outcomes: changed.await }
                });
            }
            Effect::Tell { executor, stream, event } => self.tell(executor, &stream, *event),
            Effect::Supersede(stream) => stream.outlet.supersede(),
            Effect::Again(message) => drop(self.inputs.try_send(Input::Directive(message))),
            Effect::Volumes(wanted) => self.set_volumes(wanted),
            Effect::Stop(end) => self.stopped = Some(end),
        }
    }

    /// Hands in what comes of something. The loop is gone only when the agent ends; the next one finds out for itself.
    fn hear(&self, input: impl Future<Output = Input> + Send + 'static) {
        let inputs = self.inputs.clone();
        tokio::spawn(async move { drop(inputs.send(input.await).await) });
    }

    /// A stream that does not keep up is closed: the next one begins with all that is owed.
    fn send(&mut self, message: from_agent::Message) {
        let Some(outbound) = &self.outbound else { return };
        if let from_agent::Message::Confirm(confirm) = &message
            && self.confirmations.defer(confirm.index, &self.volumes, outbound)
        {
            return;
        }
        let is_owed = !matches!(message, from_agent::Message::ExecutorMessage(_));
        let waiting = outbound.queued();
        if !is_owed && waiting > MESSAGES_MAX {
            return;
        }
        let sent = outbound.try_send(FromAgent { message: Some(message) });
        if !sent && is_owed {
            self.outbound = None;
        }
    }

    /// An executor that does not read loses its stream, and may subscribe again.
    fn tell(&self, executor: ExecutorKey, stream: &Stream, event: executor::Event) {
        let waiting = stream.outlet.queued();
        if event.message.is_some() && waiting > MESSAGES_MAX {
            return;
        }
        if !stream.outlet.try_send(event) {
            self.hear(std::future::ready(Input::Unsubscribed { executor, stream: stream.number }));
        }
    }

    fn set_volumes(&mut self, wanted: VolumeGenerations) {
        self.confirmations.volumes_changed();
        self.volumes.want(wanted);
    }

    fn start(
        &self,
        executor: ExecutorKey,
        container_id: String,
        started: BoxFuture<'static, Result<Process, LaunchError>>,
    ) {
        let containerizer = Arc::clone(&self.containerizer);
        let first_beat = Arc::clone(&self.first_beat);
        self.hear(async move {
            let input = match started.await {
                Ok(process) => {
                    let networks = containerizer.networks(&container_id);
                    Input::Started { executor, container_id, process, networks }
                }
                Err(error) => Input::NotLaunched { executor, container_id, error: error.into() },
            };
            if Arc::strong_count(&first_beat) > RUSH {
                let beats = first_beat.elapsed().div_duration_f64(BEAT).ceil();
                sleep_until(*first_beat + BEAT.mul_f64(beats)).await;
            }
            input
        });
    }

    fn start_guest(
        &self,
        container_id: String,
        started: BoxFuture<'static, Result<Process, LaunchError>>,
    ) {
        self.hear(started.map(|started| Input::GuestStarted {
            container_id,
            started: started.map_err(LaunchFailure::from),
        }));
    }

    fn wait_for_guest(&self, container_id: String, has_limits: bool) {
        let ended = if has_limits {
            self.containerizer.wait(&container_id)
        } else {
            self.containerizer.wait_for_guest(&container_id)
        };
        self.hear(ended.map(|exit| Input::GuestExited { container_id, exit }));
    }

    fn discard(&self, container_id: String, with_sandbox: bool, executor_sandbox: Option<PathBuf>) {
        let removed = self.remove(container_id.clone(), with_sandbox, executor_sandbox);
        self.hear(removed.map(|()| Input::Discarded { container_id }));
    }

    /// Removes what a container has left.
    fn remove(
        &self,
        container_id: String,
        with_sandbox: bool,
        executor_sandbox: Option<PathBuf>,
    ) -> impl Future<Output = ()> + use<> {
        // Now, since the masters hear of its end in this very turn.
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
            // One that broke is made up for when the agent starts again.
            let _ = removed.await;
        }
    }

    fn check(&self, executor: &ExecutorKey, container: &Container, checks: Vec<Check>) {
        let Some(context) = self.containerizer.context(container) else { return };
        for check in checks {
            let tell = {
                let (inputs, executor) = (self.inputs.clone(), executor.clone());
                let container_id = container.id.clone();
                move |kind, found| {
                    let (inputs, executor) = (inputs.clone(), executor.clone());
                    let container_id = container_id.clone();
                    async move {
                        let (reply, goes_on) = oneshot::channel();
                        let result = (kind, found);
                        let input = Input::Checked { executor, container_id, result, reply };
                        inputs.send(input).await.is_ok() && goes_on.await.unwrap_or(false)
                    }
                }
            };
            tokio::spawn(checks::run(check, context.clone(), tell));
        }
    }

    fn wait(&self, executor: ExecutorKey, container_id: String) {
        let ended = self.containerizer.wait(&container_id);
        self.hear(ended.map(|exit| Input::Exited { executor, container_id, exit }));
    }
}

fn remove_sandbox(sandbox: PathBuf) {
    tokio::task::spawn_blocking(move || {
        if let Err(error) = remove(&sandbox) {
            tracing::warn!(sandbox = %sandbox.display(), %error, "cannot remove sandbox");
        }
    });
}
