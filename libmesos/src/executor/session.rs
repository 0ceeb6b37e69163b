//! An executor's session with its agent: delivery of updates, recovery and shutdown.

use std::ops::ControlFlow::{self, Break, Continue};
use std::sync::mpsc::Sender;
use std::time::Duration;

use http::StatusCode;
use mesolith_framework::transport::client::Rejection;
use mesolith_framework::transport::outbox::{CALLS_MAX, Outbox};
use mesolith_framework::transport::stream::{self, Progress, Subscription};
use mesolith_framework::transport::{Backoff, expiry};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use prost::Message;
use protocol::v1::TaskInfo;
use protocol::v1::executor::call::{Subscribe, Type};
use protocol::v1::executor::{Call, Event, event};
use tokio::time::{Instant, sleep};

use super::{Config, call_of};
use crate::runtime::exit::FLUSH_TIMEOUT;
use crate::runtime::lifecycle::{Command, Commands};

/// A restarted agent waits only two seconds for its executors by default.
const RETRY_INTERVAL_MAX: Duration = Duration::from_millis(200);

struct Session {
    config: Config,
    events: Sender<Event>,
    subscription: Subscription<Event>,
    backoff: Backoff,
    /// Set while the agent is unreachable.
    recovery_deadline: Option<Instant>,
    /// The agent persists an update before it responds, so only queued updates need to be resent.
    outbox: Outbox<Call>,
    /// Tasks without an acknowledged update. Listing them keeps a restarted agent from launching them again.
    unacknowledged_tasks: Vec<TaskInfo>,
    is_shutting_down: bool,
}

/// Runs the session of a `MesosExecutorDriver`.
pub(crate) async fn run(config: Config, mut commands: Commands<Call>, events: Sender<Event>) {
    let mut session = Session {
        subscription: connect(&config, Vec::new(), Duration::ZERO),
        backoff: Backoff::default(),
        recovery_deadline: Instant::now().checked_add(config.recovery_timeout),
        config,
        events,
        outbox: Outbox::default(),
        unacknowledged_tasks: Vec::new(),
        is_shutting_down: false,
    };
    let (mut stopping, mut flush_deadline) = (None, None);
    while stopping.is_none() || !session.outbox.is_empty() {
        let flow = tokio::select! {
            command = commands.recv(), if stopping.is_none() => match command {
                Some(Command::Send(call, _guard)) => session.enqueue(*call),
                Some(Command::Stop(guard)) => {
                    (stopping, flush_deadline) = (Some(guard), Some(Instant::now() + FLUSH_TIMEOUT));
                    Continue(())
                }
                Some(Command::Abort) => Continue(()),
                None => Break(()),
            },
            progress = session.subscription.next() => session.on_progress(progress),
            (call, outcome) = session.outbox.deliver(|call| session.config.identify(call)) => {
                outcome.err().map_or(Continue(()), |rejection| session.on_rejection(&call, &rejection))
            }
            () = expiry(session.recovery_deadline) => session.abandon("the recovery timeout has expired"),
            () = expiry(flush_deadline) => Break(()),
        };
        if flow.is_break() {
            return;
        }
    }
}

impl Session {
    fn enqueue(&mut self, call: Call) -> ControlFlow<()> {
        if self.outbox.len() >= CALLS_MAX {
            return self.fail(format!("{CALLS_MAX} calls are waiting for the agent"));
        }
        self.outbox.push(call);
        Continue(())
    }

    fn on_progress(&mut self, progress: Progress<Event>) -> ControlFlow<()> {
        match progress {
            Progress::Opened(endpoint) => {
                tracing::info!(agent = endpoint.address, "the executor has subscribed");
                self.recovery_deadline = None;
                self.outbox.resume(*endpoint);
            }
            Progress::Event(event) => self.on_event(*event),
            Progress::Rejected(rejection) => return self.abandon(&rejection.to_string()),
            Progress::Lost(error) => {
                if self.recovery_deadline.is_none() {
                    if !self.config.checkpoint {
                        return self.abandon("the agent exited and checkpointing is disabled");
                    }
                    tracing::info!("lost the agent; waiting for it to restart: {error:#}");
                    self.recovery_deadline =
                        Instant::now().checked_add(self.config.recovery_timeout);
                    self.backoff = Backoff::default();
                    self.outbox.pause();
                }
                let delay = self.backoff.next(&error).min(RETRY_INTERVAL_MAX);
                self.subscription = connect(&self.config, self.unacknowledged_tasks.clone(), delay);
            }
        }
        Continue(())
    }

    fn on_event(&mut self, event: Event) {
        if let Some(acknowledged) = &event.acknowledged {
            self.unacknowledged_tasks.retain(|task| task.task_id != acknowledged.task_id);
        } else if event.r#type() == event::Type::Shutdown {
            self.shut_down("the agent requested it");
        } else if !self.is_shutting_down {
            self.unacknowledged_tasks.extend(event.launch.iter().map(|it| it.task.clone()));
            let _ = self.events.send(event);
        }
    }

    fn on_rejection(&self, call: &Call, rejection: &Rejection) -> ControlFlow<()> {
        let message = format!("the agent rejected {}: {rejection}", call.r#type().as_str_name());
        // Dropping an invalid update would leave its task in the previous state forever.
        if call.r#type() == Type::Update && rejection.status != StatusCode::FORBIDDEN {
            return self.fail(message);
        }
        tracing::warn!("{message}");
        Continue(())
    }

    fn fail(&self, message: String) -> ControlFlow<()> {
        tracing::error!("{message}");
        let error = Some(event::Error { message });
        let _ = self.events.send(Event { error, ..event_of(event::Type::Error) });
        Break(())
    }

    /// Shuts down without an agent to report to.
    fn abandon(&mut self, reason: &str) -> ControlFlow<()> {
        self.shut_down(reason);
        Break(())
    }

    /// Invokes the `shutdown` callback and, as in Mesos, kills the executor's process group after the grace period.
    fn shut_down(&mut self, reason: &str) {
        if std::mem::replace(&mut self.is_shutting_down, true) {
            return;
        }
        tracing::info!("shutting down the executor: {reason}");
        let _ = self.events.send(event_of(event::Type::Shutdown));
        let grace_period = self.config.shutdown_grace_period;
        tokio::spawn(async move {
            sleep(grace_period).await;
            if let Err(error) = kill(Pid::from_raw(0), Signal::SIGKILL) {
                tracing::error!("cannot kill the executor's process group: {error}");
            }
        });
    }
}

fn event_of(kind: event::Type) -> Event {
    Event { r#type: Some(kind.into()), ..Event::default() }
}

fn connect(config: &Config, tasks: Vec<TaskInfo>, delay: Duration) -> Subscription<Event> {
    let subscribe = Subscribe { unacknowledged_tasks: tasks, ..Subscribe::default() };
    let mut call = Call { subscribe: Some(subscribe), ..call_of(Type::Subscribe) };
    config.identify(&mut call);
    let (agent, call) = (config.agent.clone(), call.encode_to_vec().into());
    Subscription::spawn(|progress| async move {
        sleep(delay).await;
        stream::read(agent, call, Duration::MAX, progress).await
    })
}
