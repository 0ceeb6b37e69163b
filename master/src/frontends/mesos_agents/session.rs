//! The session of a Mesos agent: one inbound connection, one link, and the task that serves both.
//!
//! The session ends when either connection closes, so no message is lost within it, and the next registration repairs
//! what was in flight. An agent handles messages in order, so a pong shows that it has handled everything before the
//! ping. Pings come from a secret process id, so a pong also shows that the connection belongs to the claimed address.

use std::collections::{HashMap, VecDeque};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use libprocess::agent::Request;
use libprocess::messages::agent::{PingSlave, ReregisterSlave};
use libprocess::{Dialer, Envelope, Link, LinkPermit, Origin, Pid};
use nix::sys::socket::{setsockopt, sockopt};
use protocol::agents::{Confirm, ToAgent, from_agent, to_agent};
use statemachine::agent::Cause;
use statemachine::{Principal, Session};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use uuid::Uuid;

use super::directives::Translator;
use super::{admission, probe, report};
use crate::frontends::agents::{caller, handle_message};
use crate::frontends::transport::set_ack_timeout;
use crate::leader::{Plan, ReplyTo, SubmitError};
use crate::quorum::leadership::LeaderStatus;
use crate::service::master::Master;
use crate::service::takeover;
use crate::sessions::budget::Lease;
use crate::sessions::liveness::aligned_interval;
use crate::sessions::streams::{AgentKind, Opened};
use crate::wire::convert;

/// The start of the process id that a session's pings come from.
pub(crate) const OBSERVER_PREFIX: &str = "agent-observer";
/// After the link breaks, the time to receive what the agent sent before it exited.
const LAST_MESSAGES_TIMEOUT: Duration = Duration::from_secs(1);

/// The current session of each registered pid.
#[derive(Clone, Debug, Default)]
pub(super) struct Registered(Arc<Mutex<HashMap<Pid, Session>>>);

impl Registered {
    pub(super) fn contains(&self, pid: &Pid) -> bool {
        self.lock().contains_key(pid)
    }

    /// Removes a session, and returns whether it was the pid's current one.
    fn remove(&self, pid: &Pid, session: Session) -> bool {
        let mut sessions = self.lock();
        sessions.get(pid) == Some(&session) && sessions.remove(pid).is_some()
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<Pid, Session>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A decoded message and its charge to the memory budget.
#[derive(Debug)]
pub(super) struct Received {
    pub(super) request: Request,
    pub(super) lease: Lease,
}

/// The connection's end of a session. Dropping it ends the session.
#[derive(Debug)]
pub(super) struct Handle {
    pid: Pid,
    observer: Pid,
    messages: mpsc::Sender<Received>,
}

impl Handle {
    pub(super) fn is_open(&self) -> bool {
        !self.messages.is_closed()
    }

    /// Passes the message of an envelope to the session.
    pub(super) async fn send(&self, envelope: &Envelope, message: Received) -> Result<(), String> {
        if envelope.from != self.pid {
            return Err(format!("this connection belongs to {}", self.pid));
        }
        if !matches!(message.request, Request::Pong) || envelope.to == self.observer.id() {
            // If the session has just ended, the agent registers again.
            let _ = self.messages.send(message).await;
        }
        Ok(())
    }
}

/// The agent at `pid` and the leader of `term`, with what a session needs to connect them.
#[derive(Debug)]
pub(super) struct Endpoint {
    pub(super) master: Arc<Master>,
    pub(super) dialer: Dialer,
    pub(super) registered: Registered,
    pub(super) origin: Origin,
    pub(super) own_pid: Pid,
    pub(super) pid: Pid,
    pub(super) term: u64,
}

/// A registration whose sender has not been verified yet.
struct Candidate {
    principal: Option<Principal>,
    registration: Box<ReregisterSlave>,
    lease: Lease,
}

impl Endpoint {
    /// Starts a session. An agent that the master cannot reach at its pid changes no state.
    pub(super) fn start(
        self,
        principal: Option<Principal>,
        registration: Box<ReregisterSlave>,
        lease: Lease,
    ) -> Result<Handle, String> {
        let permit = self.dialer.reserve(self.origin).map_err(|error| error.to_string())?;
        let id = format!("{OBSERVER_PREFIX}({})", Uuid::new_v4().as_u128());
        let observer = Pid::new(&id, self.own_pid.address()).map_err(|error| error.to_string())?;
        let (messages, receiver) = mpsc::channel(1);
        let handle = Handle { pid: self.pid.clone(), observer: observer.clone(), messages };
        let candidate = Candidate { principal, registration, lease };
        tokio::spawn(self.run(permit, observer, candidate, receiver));
        Ok(handle)
    }

    async fn run(
        self,
        permit: LinkPermit,
        observer: Pid,
        candidate: Candidate,
        mut messages: mpsc::Receiver<Received>,
    ) {
        let claimed_id = candidate.registration.info.id.clone().unwrap_or_default().value;
        let opening = Box::pin(async {
            let eviction = candidate.lease.eviction().clone();
            let link = tokio::select! {
                link = self.probe(permit, &observer, &mut messages) => link.map_err(|error| {
                    format!("cannot verify the agent's address: {error}; check its --ip and --advertise_ip")
                })?,
                evicted = eviction.wait() => return Err(evicted.to_string()),
            };
            Ok((link, self.submit(candidate).await?))
        });
        let (link, (opened, translator)) = match opening.await {
            Ok(opened) => opened,
            Err(reason) => {
                return self.master.rejected_agents.log(&self.pid.address(), &claimed_id, &reason);
            }
        };
        let (session, phase, pings) = (opened.session, Phase::Submitted, VecDeque::new());
        let mut relay =
            Relay { endpoint: &self, observer, link, opened, translator, phase, pings, missed: 0 };
        let cause = relay.run(&mut messages).await;
        Box::pin(probe::report_lost_tasks(&self.master, &self.pid, (session, self.term))).await;
        self.master.streams.end_because(session, cause);
        let was_registered = self.registered.remove(&self.pid, session);
        // Until then, the connection starts no new session, whose report could predate the last directives.
        relay.link.close().await;
        drop(messages);
        if was_registered {
            Box::pin(self.request_registration()).await;
        }
    }

    /// Opens the link, and waits until the agent responds to a ping on the connection that it registered on.
    async fn probe(
        &self,
        permit: LinkPermit,
        observer: &Pid,
        messages: &mut mpsc::Receiver<Received>,
    ) -> io::Result<Link> {
        let configure = |it: &TcpStream| configure_link(it, self.master.config.ping_timeout());
        let mut link = permit.connect_with(&self.own_pid, &self.pid, configure).await?;
        link.queue_from(observer, PingSlave { connected: true });
        link.flush().await?;
        let pong = async {
            while let Some(Received { request, .. }) = messages.recv().await {
                if matches!(request, Request::Pong) {
                    return Ok(());
                }
            }
            Err(io::Error::other("the agent closed its connection"))
        };
        timeout(self.master.config.ping_timeout(), pong).await??;
        Ok(link)
    }

    /// Validates and submits the registration. Its result is the first message of the returned stream.
    async fn submit(
        &self,
        Candidate { principal, registration, lease: _lease }: Candidate,
    ) -> Result<(Opened<Vec<u8>>, Translator), String> {
        let master = &self.master;
        let mut hello = report::hello(*registration, &self.pid, self.origin.is_tls)?;
        probe::add_missing_features(master, &self.pid, &mut hello).await;
        let names = ["messages_register_slave", "messages_reregister_slave"];
        master.counters.count_either(hello.agent_id.is_empty(), names);
        let (opened, state) =
            (master.streams.open_agent(self.term, AgentKind::Mesos), master.committed.state());
        let register = convert::agent::read(&state, &master.config, &hello, opened.session);
        let register = register.map_err(|error| error.to_string())?;
        master
            .access
            .permissions(principal.as_ref())
            .check_agent(&register.description.resources)?;
        let translator = Translator::new(&hello, &register.checkpointed);
        let command =
            convert::agent::command(&state, &hello, register).map_err(|it| it.to_string())?;
        let plan = Plan::new(move |state, term_start| admission::plan(command, state, term_start));
        let (session, bytes) = (opened.session, prost::Message::encoded_len(&hello));
        let ticket = ReplyTo::Agent { session, address: self.pid.address(), id: hello.agent_id };
        let submitted =
            master.inbox.plan(self.term, (plan, bytes), caller(principal), ticket).await;
        // A stream that was opened after the loss of leadership would never receive a result.
        if submitted.is_err() || master.leadership.now() != LeaderStatus::Leading(self.term) {
            return Err(SubmitError.to_string());
        }
        Ok((opened, translator))
    }

    /// Makes the agent register again: it does not react to a closed connection before its ping timeout.
    async fn request_registration(&self) {
        let config = &self.master.config;
        for _ in 0..config.max_agent_ping_timeouts {
            let is_leading = matches!(self.master.leadership.now(), LeaderStatus::Leading(_));
            // After a switch back, the ping would disconnect the agent from Mesos.
            let is_standby = takeover::framework_obstacle(&self.master).is_some();
            if !is_leading || is_standby || self.registered.contains(&self.pid) {
                return;
            }
            self.dialer.notify(
                self.origin,
                &self.own_pid,
                &self.pid,
                PingSlave { connected: false },
            );
            sleep(config.agent_ping_timeout).await;
        }
    }
}

/// Bounds the time that a directive can wait in the kernel. Mesos agents cannot recognize a late one.
fn configure_link(stream: &TcpStream, ack_timeout: Duration) {
    set_ack_timeout(stream, ack_timeout);
    let discard_on_close = nix::libc::linger { l_onoff: 1, l_linger: 0 };
    if let Err(error) = setsockopt(stream, sockopt::Linger, &discard_on_close) {
        tracing::warn!(%error, "cannot set SO_LINGER on the link to a Mesos agent");
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// The registration is not committed yet.
    Submitted,
    /// The confirmation is sent. Retries of the registration may still be in flight.
    Welcomed,
    /// The agent has handled the confirmation.
    Established,
}

/// Relays messages in both directions for an agent whose registration is submitted.
struct Relay<'a> {
    endpoint: &'a Endpoint,
    observer: Pid,
    link: Link,
    opened: Opened<Vec<u8>>,
    translator: Translator,
    phase: Phase,
    /// For each ping without a pong, oldest first, the directive that its pong confirms.
    pings: VecDeque<Option<u64>>,
    /// The ping intervals since the last pong.
    missed: u32,
}

impl Relay<'_> {
    /// Runs until the session ends, and returns the cause.
    async fn run(&mut self, messages: &mut mpsc::Receiver<Received>) -> Cause {
        let Endpoint { master, pid, .. } = self.endpoint;
        let mut ticks = aligned_interval(master.config.agent_ping_timeout);
        let error = loop {
            if !self.link.is_full()
                && let Some(directive) = self.opened.drain.try_next()
            {
                match self.forward(&directive) {
                    Ok(()) => continue,
                    Err(reason) => return self.end(&reason),
                }
            }
            if let Err(error) = self.link.flush().await {
                break error;
            }
            let result = tokio::select! {
                error = self.link.broken() => break error,
                directive = self.opened.drain.next() => match directive {
                    Some(directive) => self.forward(&directive),
                    None => return Cause::Closed,
                },
                message = messages.recv() => match message {
                    Some(message) => Box::pin(self.handle(message)).await,
                    None => Err("the agent closed its connection".to_owned()),
                },
                _ = ticks.tick(), if self.phase != Phase::Submitted => {
                    self.missed += 1;
                    if self.missed > master.config.max_agent_ping_timeouts {
                        tracing::warn!(%pid, "Mesos agent missed too many pings; closing its session");
                        return Cause::Silent;
                    }
                    self.ping(None);
                    Ok(())
                }
            };
            if let Err(reason) = result {
                return self.end(&reason);
            }
        };
        let last_messages = Box::pin(async {
            while let Some(message) = messages.recv().await {
                if self.handle(message).await.is_err() {
                    break;
                }
            }
        });
        let _ = timeout(LAST_MESSAGES_TIMEOUT, last_messages).await;
        let cause = self.end(&error.to_string());
        if error.kind() == io::ErrorKind::TimedOut { Cause::Silent } else { cause }
    }

    fn end(&self, reason: &str) -> Cause {
        tracing::info!(pid = %self.endpoint.pid, reason, "the session of a Mesos agent ended");
        Cause::Closed
    }

    fn ping(&mut self, confirms: Option<u64>) {
        self.link.queue_from(&self.observer, PingSlave { connected: true });
        self.pings.push_back(confirms);
    }

    /// Queues the messages for one directive.
    fn forward(&mut self, directive: &[u8]) -> Result<(), String> {
        let Endpoint { master, registered, pid, .. } = self.endpoint;
        match convert::decode_own::<ToAgent>(directive).message {
            Some(to_agent::Message::Welcome(welcome)) => {
                tracing::info!(%pid, agent = welcome.agent_id, "registered a Mesos agent");
                registered.lock().insert(pid.clone(), self.opened.session);
                for message in self.translator.welcome(&welcome, &master.committed.state()) {
                    self.link.queue(message);
                }
                self.phase = Phase::Welcomed;
                self.ping(None);
            }
            Some(to_agent::Message::Resources(resources)) => {
                if let Some(message) = self.translator.resources(&resources)? {
                    self.link.queue(message);
                }
                self.ping(Some(resources.index));
            }
            Some(to_agent::Message::Ping(_)) => self.ping(None),
            other => {
                if let Some(message) = other.and_then(|it| self.translator.directive(it)) {
                    self.link.queue(message);
                }
            }
        }
        Ok(())
    }

    /// Handles one message of the agent. An error ends the session.
    async fn handle(
        &mut self,
        Received { request, lease: _lease }: Received,
    ) -> Result<(), String> {
        let message = match request {
            // This report may predate directives in flight. The agent's next retry starts a new session.
            Request::Register(_) if self.phase == Phase::Established => {
                return Err("the agent registers again".to_owned());
            }
            Request::Register(_) | Request::Nothing => return Ok(()),
            Request::OperationStatus(acknowledgement) => {
                self.link.queue(acknowledgement);
                return Ok(());
            }
            Request::Pong => {
                self.endpoint.master.streams.note_message(self.opened.session);
                let Some(confirms) = self.pings.pop_front() else { return Ok(()) };
                (self.phase, self.missed) = (Phase::Established, 0);
                let Some(index) = confirms else { return Ok(()) };
                from_agent::Message::Confirm(Confirm { index })
            }
            Request::Message(message) => *message,
        };
        let Endpoint { master, term, .. } = self.endpoint;
        let message = agent_channel::ToLeader::Base(message);
        let handled = handle_message(master, (self.opened.session, *term), message).await;
        handled.map_err(|_| "the master closed the session".to_owned())
    }
}
