//! All simulation events and messages, and their trace format.

use std::fmt;
use std::sync::Arc;

use protocol::agents::{from_agent, to_agent};
use statemachine::{Command, FrameworkId, FrameworkMessage, Session, TaskId};

use crate::client::ContainerEvent;
use crate::cluster::Node;

/// A process or machine that can be cut off.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Place {
    /// A master.
    Master(Node),
    /// An agent.
    Agent(u8),
    /// A scheduler.
    Scheduler(u8),
}

/// How often a process has been started: news for an earlier life is lost.
pub type Life = u32;

/// A task as agents know it: the framework's wire id and the task's own.
pub type TaskName = (Arc<str>, TaskId);

/// Stands for the connections of operators' calls, which nothing else depends on.
pub const OPERATOR: Session = Session(0);

/// One thing that happens.
#[derive(Clone, Debug)]
pub enum Happening {
    /// The next action of the plan.
    Act(usize),
    /// All faults end: from now on everything must come to its end.
    Calm,
    /// A process starts (again).
    Start(Place),
    /// A cut in the network is mended.
    Mend(u64),
    /// A flapping line fails again, unless it is late enough.
    Flap(Place, u64),
    /// A process looks at its timers.
    Beat(Place, Life),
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
        message: Box<from_agent::Message>,
    },
    /// A request arrives at a master.
    Ask {
        /// Where.
        master: Node,
        /// What.
        request: Box<Request>,
    },

    /// A read arrives at a master.
    Read {
        /// Where.
        master: Node,
        /// How many entries clients knew the effects of when it began.
        known: usize,
    },
    /// Something arrives at the client's end of a stream.
    Tell(Session, ToClient),
    /// One end of a stream notices that it is over.
    Ended(Session, End),
    /// A scheduler hears what became of a call.
    Answer {
        /// Who called.
        scheduler: u8,
        /// In which life.
        life: Life,
        /// Which call.
        call: u64,
        /// 202, or else.
        taken: bool,
    },
    /// An event in a container of an agent.
    Container(u8, String, ContainerEvent),
    /// A scheduler wants offers again.
    Revive(u8),
    /// The operator looks at the cluster.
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

/// What a client asks of a master.
#[derive(Clone, Debug)]
pub struct Request {
    /// The stream it comes over or, for a scheduler's call, names.
    pub session: Session,
    /// What.
    pub command: Command,
    /// Set for calls of schedulers, which come over connections of their own.
    pub call: Option<Call>,
}

/// A scheduler's call.
#[derive(Clone, Copy, Debug)]
pub struct Call {
    /// Who calls.
    pub scheduler: u8,
    /// In which life.
    pub life: Life,
    /// As which framework.
    pub framework: FrameworkId,
    /// Which call.
    pub number: u64,
    /// How many entries clients knew the effects of when it was made.
    pub known: usize,
    /// It arrived after another stream had taken the place of the one it names.
    pub is_late: bool,
}

/// What a client hears over its stream.
#[derive(Clone, Debug)]
pub enum ToClient {
    /// This master does not lead; perhaps that one does. The stream is closed.
    NotLeader(Option<Node>),
    /// The framework is subscribed.
    Subscribed(FrameworkId, Arc<str>),

    /// The request that opened the stream was refused. The stream is closed.
    Refused(Arc<str>),
    /// A message to a scheduler.
    Event(FrameworkMessage),
    /// A message to an agent.
    Agent(Box<to_agent::Message>),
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
