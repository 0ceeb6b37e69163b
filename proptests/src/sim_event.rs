//! All simulation events and messages, and their trace format.

use std::fmt;
use std::sync::Arc;

use agent_channel::ToLeader;
use protocol::agents::to_agent;
use statemachine::{Command, FrameworkId, FrameworkMessage, Session, TaskId};

use crate::client::ContainerEvent;
use crate::cluster::Node;

/// A process or host that can be partitioned.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Endpoint {
    /// A master.
    Master(Node),
    /// An agent.
    Agent(u8),
    /// A scheduler.
    Scheduler(u8),
}

/// The number of times a process was started. Messages to an earlier generation are dropped.
pub type Generation = u32;

/// A task as agents identify it: the framework's wire ID and the task ID.
pub type TaskName = (Arc<str>, TaskId);

/// The session of operator calls, which use independent connections.
pub const OPERATOR: Session = Session(0);

/// An event of the simulation.
#[derive(Clone, Debug)]
pub enum SimEvent {
    /// The next action of the plan.
    Act(usize),
    /// All faults end, and from then on all work must finish.
    HealAll,
    /// A process starts or restarts.
    Start(Endpoint),
    /// A partition heals.
    HealPartition(u64),
    /// A flapping link fails again, until the given time.
    Flap(Endpoint, u64),
    /// A process checks its timers.
    Tick(Endpoint, Generation),
    /// The step of a master's clock ends.
    CorrectClock(Node),
    /// The backup replaces all masters.
    Restore,
    /// A master restarts without a limit on the feature level.
    Upgrade(Node),
    /// An agent's message arrives at a master.
    FromAgent {
        /// The receiver.
        master: Node,
        /// The agent's stream.
        session: Session,
        /// The message.
        message: Box<ToLeader>,
    },
    /// A request arrives at a master.
    Ask {
        /// The receiver.
        master: Node,
        /// The request.
        request: Box<Request>,
    },

    /// A read arrives at a master.
    Read {
        /// The receiver.
        master: Node,
        /// The newest entry whose effects clients had seen when the read began.
        known: usize,
    },
    /// A message arrives at the client's end of a stream.
    ToStream(Session, ToClient),
    /// One end of a stream detects that it has closed.
    Ended(Session, End),
    /// A scheduler receives the response to a call.
    Response {
        /// The caller.
        scheduler: u8,
        /// The caller's generation.
        generation: Generation,
        /// The call's number.
        call: u64,
        /// Whether the response is 202.
        accepted: bool,
    },
    /// An event in a container of an agent.
    Container(u8, String, ContainerEvent),
    /// A scheduler revives offers.
    Revive(u8),
    /// A user sends or repeats a request, unless the faults have ended.
    User(Box<UserRequest>),
    /// The operator checks the cluster.
    Operate,
}

/// An end of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// The agent's or scheduler's.
    Client,
    /// The master's.
    Master,
}

/// A client's request to a master.
#[derive(Clone, Debug)]
pub struct Request {
    /// The stream that carries it or, for a scheduler's call, that it names.
    pub session: Session,
    /// The command.
    pub command: Command,
    /// Set for scheduler calls, which use separate connections.
    pub call: Option<Call>,
}

/// A write request of Marathon's or Chronos's API.
#[derive(Clone, Debug)]
pub struct UserRequest {
    /// The request.
    pub request: scheduler_api::Request,
    /// Its `Idempotency-Key`, which a retry repeats.
    pub key: u64,
    /// The id of the service or the name of the job that it changes.
    pub workload: String,
    /// The API that it is for.
    pub api: scheduler_api::Api,
    /// Whether it asks to destroy the service's volumes.
    pub destroys: bool,
    /// The number of restores before it was first sent. A user does not retry across a restore.
    pub restores: u32,
}

/// A scheduler's call.
#[derive(Clone, Copy, Debug)]
pub struct Call {
    /// The caller.
    pub scheduler: u8,
    /// The caller's generation.
    pub generation: Generation,
    /// The caller's framework.
    pub framework: FrameworkId,
    /// The call's number.
    pub number: u64,
    /// The newest entry whose effects clients had seen when the call was sent.
    pub known: usize,
    /// Whether it arrived after the stream that it names was superseded.
    pub is_late: bool,
}

/// A message on a client's stream.
#[derive(Clone, Debug)]
pub enum ToClient {
    /// This master is not the leader, and may name it. The stream is closed.
    NotLeader(Option<Node>),
    /// The framework is subscribed.
    Subscribed(FrameworkId, Arc<str>),

    /// The request that opened the stream was rejected. The stream is closed.
    Refused(Arc<str>),
    /// A message to a scheduler.
    Event(FrameworkMessage),
    /// A message to an agent.
    Agent(Box<to_agent::Message>),
    /// An order of the built-in scheduler to an agent.
    Order(Box<task_orders::Order>),
}

impl From<to_agent::Message> for ToClient {
    fn from(message: to_agent::Message) -> Self {
        Self::Agent(Box::new(message))
    }
}

impl fmt::Display for ToClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotLeader(hint) => write!(f, "NotLeader, {hint:?}"),
            Self::Subscribed(id, wire_id) => write!(f, "Subscribed {id} {wire_id}"),

            Self::Refused(text) => write!(f, "Refused: {text}"),
            Self::Event(event) => show_event(event, f),
            Self::Agent(directive) => show_directive(directive, f),
            Self::Order(order) => write!(f, "{order:?}"),
        }
    }
}

fn show_event(event: &FrameworkMessage, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    match event {
        FrameworkMessage::Offers(offers) => {
            let ids: Vec<_> = offers.iter().map(|offer| (offer.id.0, offer.agent.0)).collect();
            write!(f, "Offers {ids:?}")
        }
        FrameworkMessage::InverseOffers(offers) => write!(f, "InverseOffers {}", offers.len()),
        FrameworkMessage::InverseRescinded(offer) => write!(f, "InverseRescinded {offer}"),
        FrameworkMessage::Rescinded(offer) => write!(f, "Rescinded {offer}"),
        FrameworkMessage::Updated(update) => {
            let (state, reason) = (update.status.state, update.status.reason.map(|it| it.0));
            write!(f, "Updated {} {state:?} {reason:?}", update.task)
        }
        FrameworkMessage::OperationUpdated(update) => {
            let (state, message) = (update.state, &update.message);
            write!(f, "OperationUpdated {} {state:?} {message:?}", update.operation)
        }
        FrameworkMessage::Failed { agent, executor } => write!(f, "Failed {agent} {executor:?}"),
        FrameworkMessage::Message { .. } => write!(f, "Message"),
        FrameworkMessage::Failure(text) => write!(f, "Failure: {text}"),
        FrameworkMessage::Closed => write!(f, "Closed"),
    }
}

fn show_directive(message: &to_agent::Message, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    use to_agent::Message;
    match message {
        Message::Launch(it) => write!(f, "Launch {}", it.index),
        Message::LaunchGroup(it) => write!(f, "LaunchGroup {}", it.index),
        Message::Acknowledge(it) => write!(f, "Acknowledge {}", it.task_id),
        Message::Resources(it) => write!(f, "Resources {}", it.index),
        Message::FrameworkInfoChanged(_) => write!(f, "FrameworkInfoChanged"),
        other => write!(f, "{other:?}"),
    }
}

impl fmt::Display for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.command.name())?;
        match &self.command {
            Command::Acknowledge(acknowledge) => write!(f, " {}", acknowledge.task),
            Command::Kill(kill) => write!(f, " {}", kill.task),

            _ => Ok(()),
        }?;
        write!(f, " on {}", self.session)
    }
}
