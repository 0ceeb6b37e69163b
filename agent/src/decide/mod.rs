//! What the agent does about what happens: inputs are decided into events and effects.
//!
//! Nothing here touches the disk, a socket or a process, and nothing waits. The loop in
//! [`crate::turns`] hands in inputs, writes the events, and only then carries out the effects.

mod acknowledge;
mod call;
mod check;
mod container;
mod discard;
mod ended;
mod group;
mod group_call;
pub(crate) mod guest;
#[cfg(test)]
mod histories;
mod kill;
mod launch;
mod leave;
pub(crate) mod live;
mod oversubscribe;
mod reconcile;
pub(crate) mod recover;
mod resources;
#[cfg(test)]
mod retries;
mod session;
mod shutdown;
mod status;
mod subscribe;
mod timer;
mod update;
mod volumes;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use protocol::access::Acls;
use protocol::agents::{FromAgent, from_agent, to_agent};
use protocol::v1;
use protocol::v1::executor;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use crate::checkpoint::apply::{Forgotten, apply};
use crate::checkpoint::event::Event;
use crate::checkpoint::state::{ExecutorKey, State};
use crate::checks::{Check, Found, Kind};
use crate::containerizer::guest::GuestLaunch;
use crate::containerizer::share::Share;
use crate::containerizer::{Container, LaunchError, VolumeOutcome};
use crate::oversubscribe::Correction;
use crate::shim::process::Process;
use crate::shim::spec::Exit;
use crate::tokens::Tokens;
use crate::volume_directories::Since;
pub(crate) use call::{Answer, Ask, ExecutorCall};
pub(crate) use guest::{GuestAnswer, GuestCall};
pub(crate) use live::Timer;
use live::{Live, Stream};
pub(crate) use session::CAPABILITIES;

/// What decisions need to know that never changes while the agent runs.
#[derive(Debug, Clone)]
pub(crate) struct Settings {
    pub(crate) work_dir: PathBuf,
    pub(crate) ip: String,
    /// ip:port under which executors reach the agent.
    pub(crate) address: String,
    /// The Unix socket by which they do, too, if there is one.
    pub(crate) socket: Option<PathBuf>,
    /// Whether TLS is spoken there.
    pub(crate) speaks_tls: bool,
    pub(crate) registration_timeout: Duration,
    pub(crate) reregistration_timeout: Duration,
    pub(crate) shutdown_grace: Duration,
    pub(crate) recovery_timeout: Duration,
    /// Variables that all executors and tasks have.
    pub(crate) environment: Vec<(String, String)>,
    pub(crate) session_id: String,
    /// Resources of which containers get no more than they are to: tasks may have limits for these.
    pub(crate) limited: Vec<&'static str>,
    /// Signs what executors prove by who they are, if they are to.
    pub(crate) tokens: Option<Tokens>,
    /// Who may run tasks as whom, if somebody may not.
    pub(crate) acls: Option<Arc<Acls>>,
}

/// Something that happened.
#[derive(Debug)]
pub(crate) enum Input {
    /// A stream to a master is open, and its first message is due.
    Greeting {
        reply: oneshot::Sender<Box<protocol::agents::Hello>>,
    },
    /// A leader has taken the agent in; what is owed to it goes to `outbound`.
    Welcomed {
        welcome: protocol::agents::Welcome,
        outbound: mpsc::Sender<FromAgent>,
        reply: oneshot::Sender<bool>,
    },
    /// The stream to the leader is gone.
    Disconnected,
    /// The leader says something.
    Directive(Box<to_agent::Message>),
    /// A container's first process runs.
    Started {
        executor: ExecutorKey,
        container_id: String,
        process: Process,
        /// Those that it has joined.
        networks: Vec<v1::NetworkInfo>,
    },
    /// A container could not be launched.
    NotLaunched {
        executor: ExecutorKey,
        container_id: String,
        error: LaunchError,
    },
    /// A check of a task has a result; the answer is whether it is to be made again.
    Checked {
        executor: ExecutorKey,
        container_id: String,
        result: (Kind, Found),
        reply: oneshot::Sender<bool>,
    },
    /// A container has ended.
    Exited {
        executor: ExecutorKey,
        container_id: String,
        exit: Exit,
    },
    /// [`Effect::ChangeVolumes`] is done.
    VolumesChanged {
        executor: ExecutorKey,
        container_id: String,
        outcomes: Vec<VolumeOutcome>,
    },
    /// An executor says something.
    Call {
        call: Box<ExecutorCall>,
        reply: oneshot::Sender<Answer>,
    },
    /// A client wants something of a container that it has, or is to have.
    Guest {
        container_id: String,
        call: GuestCall,
        reply: guest::Reply,
    },
    /// A client's container runs, or could not be launched.
    GuestStarted {
        container_id: String,
        started: Result<Process, LaunchError>,
    },
    GuestExited {
        container_id: String,
        exit: Exit,
    },
    /// What was to be removed of a container is gone.
    Discarded {
        container_id: String,
    },
    /// An executor's stream is closed.
    Unsubscribed {
        executor: ExecutorKey,
        stream: u64,
    },
    /// The agent would lend out this, revocably.
    Estimated(Vec<v1::Resource>),
    /// These containers have to go for what was lent out.
    Corrected(Vec<Correction>),
    /// The operator wants the agent to leave its cluster.
    Unregister,
    /// A moment that was waited for has come.
    Due(Timer),
}

/// Why an agent ends by itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum End {
    /// Its operator wanted it to leave.
    Left,
    /// The master wants it to end, for this reason. It may come back under another id.
    Removed(String),
    /// It was marked gone, and may not come back.
    Gone,
}

/// Something to be done, once everything decided so far is on disk.
#[derive(Debug)]
pub(crate) enum Effect {
    /// To the leader; dropped if there is no stream.
    Send(Box<from_agent::Message>),
    /// From now on, this is the stream to the leader.
    Attach(mpsc::Sender<FromAgent>),
    /// There is no stream to the leader.
    Detach,
    Greet(oneshot::Sender<Box<protocol::agents::Hello>>, Box<protocol::agents::Hello>),
    ConfirmWelcome(oneshot::Sender<bool>, bool),
    Launch(ExecutorKey, Box<Container>),
    /// Make these checks of a container's task.
    Check(ExecutorKey, Box<Container>, Vec<Check>),
    ConfirmCheck(oneshot::Sender<bool>, bool),
    /// Make a client's container in another one.
    LaunchGuest(Box<GuestLaunch>),
    LaunchStandalone(Box<Container>),
    /// An earlier run of the agent was starting this one: tell when it runs.
    AwaitGuestStart {
        container_id: String,
        /// Whether it has limits of its own.
        has_limits: bool,
    },
    AwaitGuest {
        container_id: String,
        /// Whether it has limits of its own.
        has_limits: bool,
    },
    AnswerGuest(guest::Reply, GuestAnswer),
    /// Remove all that a container has left, but for its sandbox unless it is `with_sandbox`.
    Discard {
        container_id: String,
        with_sandbox: bool,
    },
    /// Remove the sandbox of a container that never ran.
    RemoveSandbox(PathBuf),
    /// Send a signal to the program of a container.
    Signal {
        container_id: String,
        number: i32,
    },
    /// An earlier run of the agent was starting this one: tell when it runs.
    AwaitStart(ExecutorKey, String),
    /// A container runs already: wait for its end.
    Await(ExecutorKey, String),
    Kill {
        container_id: String,
        grace: Duration,
    },
    /// A container's resources have changed.
    Update {
        container_id: String,
        share: Share,
    },
    /// An earlier run of the agent has launched this one, which has persistent volumes.
    Adopt(Box<Container>),
    /// A custom executor that runs is to lose all persistent volumes but those `staying`, and then to get `new` ones.
    ChangeVolumes {
        executor: ExecutorKey,
        container_id: String,
        staying: Vec<v1::Resource>,
        new: Vec<v1::Resource>,
    },
    /// This container, which has no process of its own, is to have this for those in it.
    Share {
        container_id: String,
        share: Share,
    },
    /// To an executor's stream; one that is full is closed.
    Tell {
        executor: ExecutorKey,
        stream: Stream,
        event: Box<executor::Event>,
    },
    Answer(oneshot::Sender<Answer>, Answer),
    /// Hear this of the leader once more.
    Again(Box<to_agent::Message>),
    /// These volumes there are to be, and no others.
    Volumes(Since),
    /// The agent is to end.
    Stop(End),
}

/// One input's way from question to decision: the state it changes, and what comes out.
#[derive(Debug)]
pub(crate) struct Turn<'a> {
    pub(crate) state: &'a mut State,
    pub(crate) live: &'a mut Live,
    pub(crate) settings: &'a Settings,
    pub(crate) now: Instant,
    /// Seconds since the epoch, for statuses.
    pub(crate) clock: f64,
    pub(crate) events: Vec<Event>,
    pub(crate) effects: Vec<Effect>,
    pub(crate) forgotten: Vec<Forgotten>,
    /// What updates take that a framework has not acknowledged, in bytes, once somebody has asked: there may be many tasks, and
    /// as many updates at once.
    waiting_bytes: BTreeMap<String, usize>,
}

impl<'a> Turn<'a> {
    pub(crate) fn new(
        state: &'a mut State,
        live: &'a mut Live,
        settings: &'a Settings,
        now: Instant,
        clock: f64,
    ) -> Self {
        let (events, effects, forgotten) = (Vec::new(), Vec::new(), Vec::new());
        let waiting_bytes = BTreeMap::new();
        Self { state, live, settings, now, clock, events, effects, forgotten, waiting_bytes }
    }

    /// Decides one input.
    pub(crate) fn take(&mut self, input: Input) {
        match input {
            Input::Greeting { reply } => self.greet(reply),
            Input::Welcomed { welcome, outbound, reply } => self.welcome(welcome, outbound, reply),
            Input::Disconnected => self.disconnect(),
            Input::Directive(message) => self.direct(*message),
            Input::Started { executor, container_id, process, networks } => {
                self.container_started(&executor, &container_id, process, networks);
            }
            Input::NotLaunched { executor, container_id, error } => {
                self.container_not_launched(&executor, &container_id, &error);
            }
            Input::Checked { executor, container_id, result, reply } => {
                self.checked(&executor, &container_id, result, reply);
            }
            Input::Exited { executor, container_id, exit } => {
                self.container_exited(&executor, &container_id, &exit);
            }
            Input::VolumesChanged { executor, container_id, outcomes } => {
                self.volumes_changed(&executor, &container_id, outcomes);
            }
            Input::Call { call, reply } => self.call(*call, reply),
            Input::Guest { container_id, call, reply } => {
                self.guest_call(container_id, call, reply);
            }
            Input::GuestStarted { container_id, started } => {
                self.guest_started(container_id, started);
            }
            Input::GuestExited { container_id, exit } => self.guest_exited(&container_id, &exit),
            Input::Discarded { container_id } => self.discarded(&container_id),
            Input::Unsubscribed { executor, stream } => self.unsubscribed(&executor, stream),
            Input::Estimated(estimate) => self.estimated(estimate),
            Input::Corrected(corrections) => self.corrected(&corrections),
            Input::Unregister => self.unregister(),
            Input::Due(timer) => self.due(timer),
        }
    }

    fn direct(&mut self, message: to_agent::Message) {
        use to_agent::Message as M;
        match message {
            M::Launch(launch) => self.launch(*launch),
            M::LaunchGroup(launch) => self.launch_group(*launch),
            M::Kill(kill) => self.kill(kill),
            M::Acknowledge(acknowledge) => self.acknowledge(acknowledge),
            M::FrameworkMessage(message) => self.framework_message(message),
            M::ShutdownExecutor(shutdown) => self.shutdown_executor(&shutdown),
            M::ShutdownFramework(shutdown) => self.shutdown_framework(&shutdown),
            M::Reconcile(reconcile) => self.reconcile(reconcile),
            M::Resources(resources) => self.resources(resources),
            M::Draining(draining) => self.drain(draining),
            M::FrameworkInfoChanged(changed) => self.framework_changed(*changed),
            M::Ping(_) => self.send(from_agent::Message::Pong(protocol::agents::Pong {})),
            M::Refused(refused) => self.refused(&refused),
            M::Unregistered(_) => self.farewell(live::Farewell::Taken),
            // The session deals with these two before anything comes here.
            M::Welcome(_) | M::NotLeader(_) => {}
        }
    }

    /// Makes an event so: in the state at once, on disk before the effects of this turn.
    fn record(&mut self, event: Event) {
        let forgotten = apply(self.state, &event);
        if forgotten != Forgotten::default() {
            self.forgotten.push(forgotten);
        }
        self.events.push(event);
    }

    fn effect(&mut self, effect: Effect) {
        self.effects.push(effect);
    }

    fn send(&mut self, message: from_agent::Message) {
        self.effect(Effect::Send(Box::new(message)));
    }

    fn confirm(&mut self, index: u64) {
        let index = self.done_with(index);
        self.send(from_agent::Message::Confirm(protocol::agents::Confirm { index }));
    }
}
