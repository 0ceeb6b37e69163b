//! The open streams of schedulers, agents and operators, by session.

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use agent_channel::codec;
use bytes::Bytes;
use protocol::agents::{Ping, ToAgent, to_agent};
use protocol::media::ContentType;
use protocol::v1::scheduler::Event;
use protocol::{pb, recordio};
use statemachine::{AgentId, FrameworkId, Session, agent, framework};
use tokio::sync::oneshot;

use crate::auth::Permissions;
use crate::leader::Inbox;
use crate::sessions::outbox::{Drain, Outbox, outbox};

/// All open streams. Clones share them.
#[derive(Clone, Debug)]
pub(crate) struct Streams {
    open: Arc<Mutex<Open>>,
    opened: Arc<AtomicU32>,
    inbox: Inbox,
}

#[derive(Debug, Default)]
struct Open {
    schedulers: HashMap<Session, Scheduler>,
    agents: HashMap<Session, Agent>,
    /// The session of each registered agent.
    registered: HashMap<AgentId, Session>,
    operators: BTreeMap<Session, Operator>,
}

/// How the events of a scheduler's stream are encoded.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Encoding {
    /// As records of a v1 response body.
    RecordIo(ContentType),
    /// As unframed protobuf, for a front end that translates them.
    Protobuf,
}

impl Encoding {
    pub(crate) fn encode(self, event: &Event) -> Bytes {
        match self {
            Self::RecordIo(content_type) => recordio::encode(&content_type.encode(event)),
            Self::Protobuf => pb::to_vec(event).into(),
        }
    }
}

/// A scheduler's stream.
#[derive(Debug)]
struct Scheduler {
    stream_id: String,
    encoding: Encoding,
    outbox: Outbox<Bytes>,
    /// Set once the subscription is committed.
    framework: Option<FrameworkId>,
}

/// The program that an agent runs, which determines the messages of its stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AgentKind {
    /// It receives the session of the [channel](agent_channel).
    Mesolith,
    /// An Apache Mesos agent. Its front end receives bare [`ToAgent`] directives, and translates them.
    Mesos,
}

/// An agent's stream.
#[derive(Debug)]
#[expect(clippy::struct_field_names, reason = "the id is named as in the other streams")]
struct Agent {
    kind: AgentKind,
    /// The messages, encoded for that kind.
    outbox: Outbox<Vec<u8>>,
    /// Set once the registration is committed.
    agent: Option<AgentId>,
    /// The number of probes since the agent's latest message.
    unanswered: u8,
    /// Dropping it ends the agent's feed.
    feed: Option<oneshot::Sender<()>>,
}

/// An operator's stream.
#[derive(Debug)]
struct Operator {
    content_type: ContentType,
    /// Filters the events that the operator receives.
    permissions: Permissions,
    outbox: Outbox<Bytes>,
    /// Set once the initial state has been taken.
    is_listening: bool,
}

/// The receiving end of a stream. Dropping it closes the stream.
#[derive(Debug)]
pub(crate) struct Opened<T> {
    pub(crate) session: Session,
    pub(crate) drain: Drain<T>,
    streams: Streams,
}

impl<T> Drop for Opened<T> {
    fn drop(&mut self) {
        self.streams.end(self.session);
    }
}

impl Streams {
    pub(crate) fn new(inbox: Inbox) -> Self {
        Self { open: Arc::default(), opened: Arc::default(), inbox }
    }

    /// Opens a scheduler's stream to the leader of `term`. Later calls must carry `stream_id`.
    pub(crate) fn open_scheduler(
        &self,
        term: u64,
        stream_id: &str,
        encoding: Encoding,
    ) -> Opened<Bytes> {
        let (outbox, opened) = self.opened(term);
        let scheduler =
            Scheduler { stream_id: stream_id.to_owned(), encoding, outbox, framework: None };
        self.lock().schedulers.insert(opened.session, scheduler);
        opened
    }

    /// Opens an agent's stream to the leader of `term`.
    pub(crate) fn open_agent(&self, term: u64, kind: AgentKind) -> Opened<Vec<u8>> {
        let (outbox, opened) = self.opened(term);
        self.lock()
            .agents
            .insert(opened.session, Agent { kind, outbox, agent: None, unanswered: 0, feed: None });
        opened
    }

    /// Opens an operator's stream, and closes the oldest if there are more than `max`.
    pub(crate) fn open_operator(
        &self,
        term: u64,
        content_type: ContentType,
        permissions: Permissions,
        max: usize,
    ) -> Opened<Bytes> {
        let (outbox, opened) = self.opened(term);
        let mut open = self.lock();
        let operator = Operator { content_type, permissions, outbox, is_listening: false };
        open.operators.insert(opened.session, operator);
        while open.operators.len() > max {
            open.operators.pop_first();
        }
        drop(open);
        opened
    }

    /// Binds a stream to its framework. Returns false if the stream is already closed.
    pub(crate) fn subscribed(&self, session: Session, framework: FrameworkId) -> bool {
        let mut open = self.lock();
        let Some(scheduler) = open.schedulers.get_mut(&session) else { return false };
        scheduler.framework = Some(framework);
        true
    }

    /// Binds a stream to its agent. Returns false if the stream is already closed.
    ///
    /// Closes the agent's previous stream. If this Hello was delayed, the agent may still be using that
    /// stream, and would not notice that its messages are ignored.
    pub(crate) fn registered(&self, session: Session, agent: AgentId) -> bool {
        let mut open = self.lock();
        if let Some(displaced) = open.registered.remove(&agent) {
            open.agents.remove(&displaced);
        }
        let Some(stream) = open.agents.get_mut(&session) else { return false };
        stream.agent = Some(agent);
        open.registered.insert(agent, session);
        true
    }

    /// Notes that a message arrived on a stream, and returns its agent if it is open and registered.
    pub(crate) fn note_message(&self, session: Session) -> Option<AgentId> {
        let mut open = self.lock();
        let stream = open.agents.get_mut(&session)?;
        stream.unanswered = 0;
        stream.agent
    }

    /// Pings an agent, unless `limit` pings are unanswered. Returns its session and the number of earlier unanswered ones.
    pub(crate) fn probe(&self, agent: AgentId, limit: u8) -> Option<(Session, u8)> {
        let mut open = self.lock();
        let session = *open.registered.get(&agent)?;
        let stream = open.agents.get_mut(&session)?;
        let unanswered = stream.unanswered;
        if unanswered < limit {
            stream.unanswered += 1;
            drop(open);
            self.direct(session, &ToAgent { message: Some(to_agent::Message::Ping(Ping {})) });
        }
        Some((session, unanswered))
    }

    /// Returns the agent of an open, registered stream.
    pub(crate) fn agent(&self, session: Session) -> Option<AgentId> {
        self.lock().agents.get(&session)?.agent
    }

    /// Returns the agent of an open, registered stream, and a signal of the stream's end. It ends the previous feed.
    pub(crate) fn attach_feed(&self, session: Session) -> Option<(AgentId, oneshot::Receiver<()>)> {
        let (mut open, (sender, end)) = (self.lock(), oneshot::channel());
        let stream = open.agents.get_mut(&session)?;
        stream.feed = Some(sender);
        Some((stream.agent?, end))
    }

    /// Checks whether an agent's stream is open.
    pub(crate) fn is_open(&self, session: Session) -> bool {
        self.lock().agents.contains_key(&session)
    }

    /// Returns the framework of an open, subscribed stream.
    pub(crate) fn framework(&self, session: Session) -> Option<FrameworkId> {
        self.lock().schedulers.get(&session)?.framework
    }

    /// Returns the id that a scheduler's calls must carry, if its stream is open.
    pub(crate) fn stream_id(&self, session: Session) -> Option<String> {
        self.lock().schedulers.get(&session).map(|scheduler| scheduler.stream_id.clone())
    }

    /// Queues an event for a scheduler, and returns its framework if it has subscribed.
    pub(crate) fn send_event(&self, session: Session, event: &Event) -> Option<FrameworkId> {
        let open = self.lock();
        let scheduler = open.schedulers.get(&session)?;
        let framework = scheduler.framework;
        let record = scheduler.encoding.encode(event);
        let is_full = scheduler.outbox.push(record.len(), record).is_err();
        drop(open);
        if is_full {
            tracing::warn!(%session, "closing scheduler stream: its send queue is full");
            self.end(session);
        }
        framework
    }

    /// Sends a message to an agent.
    pub(crate) fn direct(&self, session: Session, message: &ToAgent) {
        self.direct_encoded(session, pb::to_vec(message));
    }

    /// Sends an encoded [`ToAgent`].
    pub(crate) fn direct_encoded(&self, session: Session, message: Vec<u8>) {
        self.send_to_agent(session, |kind| match kind {
            AgentKind::Mesolith => Some(codec::wrap_directive(&message)),
            AgentKind::Mesos => Some(message),
        });
    }

    /// Sends an order of the built-in scheduler. Mesos has no orders, so its agents receive nothing.
    pub(crate) fn order(&self, session: Session, order: task_orders::Order) {
        self.send_to_agent(session, |kind| {
            (kind == AgentKind::Mesolith).then(|| codec::encode_order(order))
        });
    }

    fn send_to_agent(&self, session: Session, encode: impl FnOnce(AgentKind) -> Option<Vec<u8>>) {
        let open = self.lock();
        let Some(agent) = open.agents.get(&session) else { return };
        let Some(message) = encode(agent.kind) else { return };
        let is_full = agent.outbox.push(message.len(), message).is_err();
        drop(open);
        if is_full {
            tracing::warn!(%session, "closing agent stream: its send queue is full");
            self.end(session);
        }
    }

    /// Checks whether a [`broadcast`](Self::broadcast) has any recipient.
    pub(crate) fn has_operators(&self) -> bool {
        !self.lock().operators.is_empty()
    }

    /// Counts the agent streams.
    pub(crate) fn agents(&self) -> usize {
        self.lock().agents.len()
    }

    /// Counts the operator streams.
    pub(crate) fn operators(&self) -> usize {
        self.lock().operators.len()
    }

    /// Includes an operator in every later [`broadcast`](Self::broadcast).
    pub(crate) fn listen(&self, session: Session) {
        if let Some(operator) = self.lock().operators.get_mut(&session) {
            operator.is_listening = true;
        }
    }

    /// Queues a record for every operator, and closes streams whose queue is full. For an operator with
    /// restricted permissions the record is rendered separately, and may be omitted.
    pub(crate) fn broadcast(&self, write: impl Fn(ContentType, &Permissions) -> Option<Bytes>) {
        let mut written: [Option<Bytes>; 2] = [None, None];
        self.lock().operators.retain(|_, operator| {
            if !operator.is_listening {
                return true;
            }
            let write = || write(operator.content_type, &operator.permissions);
            let record = if operator.permissions.can_view_all() {
                let slot =
                    &mut written[usize::from(operator.content_type == ContentType::Protobuf)];
                *slot = slot.take().or_else(write);
                slot.clone()
            } else {
                write()
            };
            record.is_none_or(|record| operator.outbox.push(record.len(), record).is_ok())
        });
    }

    /// Closes a stream after its queued messages, and reports the disconnection of a subscribed
    /// scheduler or a registered agent to the leader.
    pub(crate) fn end(&self, session: Session) {
        self.end_because(session, agent::Cause::Closed);
    }

    /// Closes a stream like [`end`](Self::end), with the cause of an agent's disconnection.
    pub(crate) fn end_because(&self, session: Session, cause: agent::Cause) {
        let mut open = self.lock();
        let framework = open.schedulers.remove(&session).and_then(|it| it.framework);
        let agent = open.agents.remove(&session).and_then(|it| it.agent);
        agent.and_then(|agent| open.registered.remove(&agent));
        open.operators.remove(&session);
        drop(open);
        if let Some(framework) = framework {
            self.inbox.ended(term(session), framework::Disconnect { framework, session });
        }
        if let Some(agent) = agent {
            self.inbox.ended(term(session), agent::Disconnect { agent, session, cause });
        }
    }

    /// Closes all streams after the loss of leadership.
    pub(crate) fn end_all(&self) {
        *self.lock() = Open::default();
    }

    fn opened<T>(&self, term: u64) -> (Outbox<T>, Opened<T>) {
        let number = self.opened.fetch_add(1, Ordering::Relaxed);
        let session = Session(term << 32 | u64::from(number));
        let (outbox, drain) = outbox();
        (outbox, Opened { session, drain, streams: self.clone() })
    }

    fn lock(&self) -> MutexGuard<'_, Open> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the term in which a session began. Sessions of different terms never collide.
fn term(session: Session) -> u64 {
    session.0 >> 32
}
