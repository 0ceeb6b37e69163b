//! Stands in for the master's HTTP and gRPC front ends during one term: tracks streams and routes replies.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use agent_channel::{FromLeader, ToLeader, codec};
use master::leader::Release;
use master::testing::wire;
use protocol::agents::{self, from_agent, to_agent};
use statemachine::{
    AgentId, Command, Directive, Effect, EventNumber, FrameworkId, FrameworkMessage, Rejection,
    Reply, Session, State, TaskState, agent, framework, operation, task,
};

use super::process::Services;
use crate::bug::Bug;
use crate::sim_event::{Call, Request, ToClient};

/// Marks the session of a clone, which no stream has.
const CLONE: u64 = 1 << 31;

/// A message from the leader to a client.
#[derive(Clone, Debug)]
pub enum Output {
    /// A message on a stream.
    ToStream(Session, ToClient),
    /// The end of a stream, with its last message.
    Close(Session, Option<ToClient>),
    /// The response to a scheduler's call, and whether it is 202.
    Response(Call, bool),
}

#[derive(Debug)]
pub(super) struct Frontend {
    services: Services,
    term: u64,
    bug: Option<Bug>,
    tickets: u64,
    pending: BTreeMap<u64, Request>,
    /// The tickets of the acknowledgements that were sent to their agent before their commit.
    forwarded: BTreeSet<u64>,
    frameworks: BTreeMap<Session, FrameworkId>,
    agents: BTreeMap<Session, AgentId>,
    ended: BTreeSet<Session>,
}

impl Frontend {
    pub(super) fn new(services: Services, term: u64, bug: Option<Bug>) -> Self {
        let (tickets, pending, forwarded, frameworks, agents, ended) = Default::default();
        Self { services, term, bug, tickets, pending, forwarded, frameworks, agents, ended }
    }

    /// Submits a request whose reply is awaited.
    pub(super) fn submit(&mut self, request: Request) {
        self.tickets += 1;
        self.services.leader.submit(self.term, request.command.clone(), Some(self.tickets));
        self.pending.insert(self.tickets, request);
    }

    fn notify(&self, command: Command) {
        self.services.leader.submit(self.term, command, None);
    }

    /// Submits a scheduler's call. Returns its rejection, or an acknowledgement that does not wait for its commit.
    pub(super) fn call(&mut self, request: Request) -> Option<Output> {
        let call = request.call?;
        if self.frameworks.get(&request.session) != Some(&call.framework)
            && self.bug != Some(Bug::StaleCallTaken)
        {
            return Some(Output::Response(call, false));
        }
        // A busy master forwards none early, so a quarter of them wait here.
        let early = match &request.command {
            Command::Acknowledge(call) if !self.tickets.is_multiple_of(4) => {
                wire::early_acknowledgement(&self.services.reader.state(), call)
            }
            _ => None,
        };
        self.submit(request);
        let (session, message) = early?;
        self.forwarded.insert(self.tickets);
        Some(Output::ToStream(session, message.into()))
    }

    /// Submits an agent's message, or returns its validation error.
    pub(super) fn receive(&mut self, session: Session, message: ToLeader) -> Result<(), String> {
        if let ToLeader::Base(message) = message {
            return self.receive_base(session, message);
        }
        let Ok(ToLeader::Notice(notice)) =
            codec::decode_to_leader(codec::encode_to_leader(message).into())
        else {
            return Err("malformed notice".into());
        };
        if let Some(agent) = self.agents.get(&session) {
            self.services.leader.notify(self.term, *agent, session, notice);
        }
        Ok(())
    }

    fn receive_base(
        &mut self,
        session: Session,
        message: from_agent::Message,
    ) -> Result<(), String> {
        let command = match (message, self.agents.get(&session).copied()) {
            (from_agent::Message::Hello(hello), _) => {
                let number = hello.ip.rsplit('.').next().and_then(|it| it.parse().ok());
                let is_node = number.is_some_and(super::constants::is_node);
                let command =
                    wire::registration(&self.services.reader.state(), &hello, session, is_node)?;
                let is_cloned = is_node && !hello.agent_id.is_empty() && hello.inventory.is_none();
                self.submit(Request { session, command, call: None });
                return if is_cloned { self.register_clone(hello, session) } else { Ok(()) };
            }
            (from_agent::Message::Unregister(_), Some(agent)) => {
                agent::Unregister { agent, session }.into()
            }
            (message, Some(agent)) => {
                self.notify(command(agent, session, message).ok_or("malformed message")?);
                return Ok(());
            }
            (_, None) => return Ok(()),
        };
        self.submit(Request { session, command, call: None });
        Ok(())
    }

    /// Registers a copy of a node's disk that has booted at an address that is not the node's.
    fn register_clone(&mut self, original: agents::Hello, session: Session) -> Result<(), String> {
        let ip = "127.255.0.1".to_owned();
        let hello = agents::Hello { ip, session_id: "clone".into(), tasks: Vec::new(), ..original };
        let state = self.services.reader.state();
        // The front end of a managed cluster rejects it in any case. The state machine does while the original is reachable.
        let known = state.parse_agent(&hello.agent_id).and_then(|id| state.agents.get(&id));
        if known.is_some_and(|it| it.unreachable_since.is_none()) {
            let command = wire::registration(&state, &hello, Session(session.0 | CLONE), false)?;
            self.notify(command);
        }
        Ok(())
    }

    pub(super) fn ended(&mut self, session: Session) {
        self.ended.insert(session);
        if let Some(framework) = self.frameworks.remove(&session) {
            self.notify(framework::Disconnect { framework, session }.into());
        }
        if let Some(agent) = self.agents.remove(&session) {
            self.notify(agent::Disconnect { agent, session, cause: agent::Cause::Closed }.into());
        }
    }

    pub(super) fn outputs(&mut self, release: Release<u64>) -> Vec<Output> {
        let mut outputs = Vec::new();
        for decided in release.decided {
            outputs
                .extend(decided.order.and_then(|(session, order)| order_output(session, *order)));
            let ticket = decided.ticket;
            if let Some(request) = ticket.and_then(|ticket| self.pending.remove(&ticket)) {
                outputs.extend(self.reply(&release.state, &request, decided.outcome));
                if self.ended.contains(&request.session) {
                    self.ended(request.session);
                }
            }
            if ticket.is_some_and(|ticket| self.forwarded.remove(&ticket)) {
                continue;
            }
            outputs.extend(
                decided.effects.into_iter().filter_map(|effect| output(&release.state, effect)),
            );
        }
        for output in &outputs {
            if let Output::Close(session, _) = output {
                self.ended(*session);
            }
        }
        outputs
    }

    fn reply(
        &mut self,
        state: &State,
        request: &Request,
        outcome: Result<Reply, Rejection>,
    ) -> Option<Output> {
        if let Some(call) = request.call {
            return Some(Output::Response(call, outcome.is_ok()));
        }
        let session = request.session;
        let last = match (&request.command, outcome) {
            (_, Ok(Reply::Subscribed(id, wire_id))) => {
                self.frameworks.insert(session, id);
                return Some(Output::ToStream(session, ToClient::Subscribed(id, wire_id)));
            }
            (_, Ok(Reply::Registered(id))) => {
                self.agents.insert(session, id);
                let welcome = agents::Welcome {
                    cluster_id: state.cluster.id.to_string(),
                    agent_id: state.agent_text(id),
                    term: state.cluster.fencing_token().max(self.term),
                    ..agents::Welcome::default()
                };
                return Some(Output::ToStream(session, to_agent::Message::Welcome(welcome).into()));
            }
            (Command::Subscribe(_), Err(reason)) => ToClient::Refused(reason.to_string().into()),
            (_, Err(Rejection::InventoryRequired(_))) => {
                to_agent::Message::InventoryRequest(agents::InventoryRequest {}).into()
            }
            (Command::RegisterAgent(_) | Command::AdmitAgent(_), Err(reason)) => {
                wire::rejection(&reason).into()
            }
            (Command::UnregisterAgent(_), Ok(_)) => {
                to_agent::Message::Unregistered(agents::Unregistered {}).into()
            }
            _ => return None,
        };
        Some(Output::Close(session, Some(last)))
    }
}

fn order_output(session: Session, order: task_orders::Order) -> Option<Output> {
    let received = codec::decode_from_leader(codec::encode_order(order).into());
    let Ok(FromLeader::Order(order)) = received else { return None };
    Some(Output::ToStream(session, ToClient::Order(Box::new(order))))
}

fn command(agent: AgentId, session: Session, message: from_agent::Message) -> Option<Command> {
    Some(match message {
        from_agent::Message::Update(update) => {
            let status = update.status?;
            task::Update {
                agent,
                session,
                framework: update.framework_id.into(),
                task: status.task_id.value.as_str().into(),
                executor: status.executor_id.as_ref().map(|it| it.value.as_str().into()),
                latest: TaskState::from_number(update.latest_state)?,
                status: Arc::new(wire::status(status)?),
            }
            .into()
        }
        from_agent::Message::ExecutorExited(exit) => {
            let (framework, executor) = (exit.framework_id.into(), exit.executor_id.into());
            task::ExecutorExited { agent, session, framework, executor, status: exit.status }.into()
        }
        from_agent::Message::ExecutorMessage(it) => {
            let (framework, executor) = (it.framework_id.into(), it.executor_id.into());
            task::MessageFramework { agent, session, framework, executor, data: it.data }.into()
        }
        from_agent::Message::FrameworkStopped(it) => {
            framework::Stopped { agent, session, framework: it.framework_id.into() }.into()
        }
        from_agent::Message::Oversubscribed(it) => {
            agent::Oversubscribe { agent, session, estimate: wire::resources(&it.resources)? }
                .into()
        }
        from_agent::Message::Confirm(it) => {
            operation::Confirm { agent, session, directive: EventNumber(it.index) }.into()
        }
        _ => return None,
    })
}

fn output(state: &State, effect: Effect) -> Option<Output> {
    let (session, is_last, message) = match effect {
        Effect::Framework { session, message, .. } => (
            session,
            matches!(message, FrameworkMessage::Failure(_) | FrameworkMessage::Closed),
            ToClient::Event(message),
        ),
        Effect::Agent { session, directive, .. } => (
            session,
            matches!(directive, Directive::Leave { .. }),
            wire::directive(state, directive).into(),
        ),
        Effect::Operators(_) => return None,
    };
    Some(if is_last {
        Output::Close(session, Some(message))
    } else {
        Output::ToStream(session, message)
    })
}
