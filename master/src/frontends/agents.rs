//! Serves an agent's session: its registration, and then its messages in order.

use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;

use agent_channel::{ToLeader, codec};
use futures::Stream;
use platform_state::nodes::Role;
use protocol::agents::{
    ExecutorExited, ExecutorMessage, FrameworkStopped, HealthFault, Hello, NotLeader, Ping,
    Refused, ToAgent, Update, from_agent, to_agent,
};
use protocol::recovery_term::RecoveryTerm;
use protocol::{rpc, v1};
use statemachine::{
    AgentId, Command, EventNumber, Principal, Session, TaskState, agent, framework, operation, task,
};
use tonic::{Request, Response, Status, Streaming};

use crate::auth::Realm;
use crate::frontends::http::Peer;
use crate::frontends::transport::GrpcUpload;
use crate::frontends::{agent_health, agent_stream};
use crate::leader::{Caller, ReplyTo, SubmitError};
use crate::quorum::leadership::LeaderStatus;
use crate::service::master::Master;
use crate::service::nodes;
use crate::sessions::liveness::{HEARTBEAT_AGENTS_MAX, Heartbeats, aligned_interval};
use crate::sessions::streams::{AgentKind, Opened};
use crate::wire::convert;
use crate::wire::validate::size;

type ToAgents = Pin<Box<dyn Stream<Item = Result<Vec<u8>, Status>> + Send>>;

/// Serves one call.
pub(crate) async fn handle(
    master: Arc<Master>,
    request: http::Request<GrpcUpload>,
) -> http::Response<tonic::body::Body> {
    let service = tower::service_fn(move |request| open(master.clone(), request));
    agent_channel::rpc::session_server().streaming(service, request).await
}

#[expect(clippy::too_many_lines, reason = "the checks of a registration, in their required order")]
async fn open(
    master: Arc<Master>,
    request: Request<Streaming<ToLeader>>,
) -> Result<Response<ToAgents>, Status> {
    let headers = request.metadata().as_ref();
    let authenticated = master.access.authenticate(Realm::Agents, headers).await;
    let fault = agent_health::initial_fault(request.metadata());
    let peer = request.extensions().get::<Peer>().copied();
    let has_heartbeats = request.metadata().contains_key(rpc::HEARTBEAT_HEADER)
        && master.streams.agents() < HEARTBEAT_AGENTS_MAX;
    let recovery = RecoveryTerm::of(request.metadata());
    let mut incoming = request.into_inner();
    let first = tokio::time::timeout(master.config.agent_ping_timeout, incoming.message());
    let first = first
        .await
        .map_err(|_| Status::deadline_exceeded("timed out waiting for the agent's registration"))?;
    let first = match first {
        // Without authentication, only a small Hello is read. It identifies the agent in the log.
        Err(_) if authenticated.is_err() => {
            Some(ToLeader::Base(from_agent::Message::Hello(Hello::default())))
        }
        first => first?,
    };
    let Some(ToLeader::Base(from_agent::Message::Hello(hello))) = first else {
        return Err(Status::invalid_argument("the first message must be a hello"));
    };
    let term = match master.leadership.now() {
        LeaderStatus::Leading(term) => term,
        leader_status => return Ok(single_message(not_leader(&master, leader_status))),
    };
    let address = address(peer, &hello);
    let Ok(principal) = authenticated else {
        let reason = if master.access.is_managed() {
            "authentication failed: the agent has no valid certificate, or its node was removed; see `mesolith join`"
        } else {
            "authentication failed; check the agent's --credential"
        };
        return Ok(single_message(reject(&master, &address, &hello, &reason)));
    };
    let cluster_id = master.journal.identity().cluster_id;
    if let Some(recovery) = recovery.filter(|it| it.supersedes(&cluster_id, term)) {
        let reason = superseded(&recovery, term);
        return Ok(single_message(reject(&master, &address, &hello, &reason)));
    }
    if let Some(Peer(source)) = peer
        && let Err(reason) = nodes::registration::check_original(
            &master,
            principal.as_ref(),
            source.to_canonical(),
            &hello,
        )
        .await
    {
        return Ok(single_message(reject(&master, &address, &hello, &reason)));
    }
    match register_agent(&master, term, (hello, fault), address, principal).await {
        Ok(opened) => {
            let session = opened.session;
            tokio::spawn(run_session(
                master.clone(),
                (session, term),
                incoming,
                Heartbeats::new(has_heartbeats),
            ));
            let mut response = Response::<ToAgents>::new(Box::pin(futures::stream::empty()));
            agent_stream::attach(response.extensions_mut(), opened);
            agent_health::add_token(response.metadata_mut(), session);
            if has_heartbeats {
                response.metadata_mut().insert(rpc::HEARTBEAT_HEADER, 1.into());
            }
            if let term @ 1.. = master.journal.recovery_term() {
                RecoveryTerm::new(&cluster_id, term).insert_into(response.metadata_mut());
            }
            Ok(response)
        }
        Err(last) => Ok(single_message(last)),
    }
}

/// Returns a stream of one message.
fn single_message(message: to_agent::Message) -> Response<ToAgents> {
    let message = codec::wrap_directive(&protocol::pb::to_vec(&ToAgent { message: Some(message) }));
    Response::new(Box::pin(futures::stream::iter([Ok(message)])))
}

pub(super) fn not_leader(master: &Master, leader_status: LeaderStatus) -> to_agent::Message {
    let leader = match leader_status {
        LeaderStatus::Following(address) => address,
        _ => String::new(),
    };
    to_agent::Message::NotLeader(NotLeader { leader, masters: master.addresses() })
}

/// Submits the agent's registration. The result is sent on its stream.
async fn register_agent(
    master: &Master,
    term: u64,
    (hello, fault): (Hello, Option<HealthFault>),
    address: String,
    principal: Option<Principal>,
) -> Result<Opened<Vec<u8>>, to_agent::Message> {
    let bytes = prost::Message::encoded_len(&hello);
    let is_new = hello.agent_id.is_empty();
    master.counters.count_either(is_new, ["messages_register_slave", "messages_reregister_slave"]);
    let opened = master.streams.open_agent(term, AgentKind::Mesolith);
    let state = master.committed.state();
    let invalid = |error| reject(master, &address, &hello, &error);
    let mut register =
        convert::agent::read(&state, &master.config, &hello, opened.session).map_err(invalid)?;
    let resources = &register.description.resources;
    let allowed = if master.access.is_managed() {
        nodes::registration::check((&nodes::state(master), &state), principal.as_ref(), &hello)
            .and_then(|()| {
                master.access.agent_permissions(principal.as_ref()).check_agent(resources)
            })
    } else {
        master.access.permissions(principal.as_ref()).check_agent(resources)
    };
    allowed.map_err(|reason| reject(master, &address, &hello, &reason))?;
    let is_beside_master = if let Some(name) = crate::auth::peer::node_name(principal.as_ref()) {
        convert::agent::allow_relocation(&mut register);
        nodes::state(master).node(name).is_some_and(|node| node.role == Role::Master)
    } else {
        address.parse::<SocketAddr>().is_ok_and(|peer| peer.ip().to_canonical().is_loopback())
    };
    convert::agent::set_role(&mut register, is_beside_master);
    let command = convert::agent::command(&state, &hello, register).map_err(invalid)?;
    agent_health::record(master, opened.session, fault);
    let ticket = ReplyTo::Agent { session: opened.session, address, id: hello.agent_id };
    let caller = caller(principal);
    let submitted = master.inbox.submit(term, (command, bytes), caller, ticket).await;
    // A stream that was opened after the loss of leadership would never receive a result.
    match (submitted, master.leadership.now()) {
        (Ok(()), LeaderStatus::Leading(current)) if current == term => Ok(opened),
        (_, leader_status) => Err(not_leader(master, leader_status)),
    }
}

/// Returns the IP address that the agent connected from, with the port of its HTTP API.
pub(super) fn address(peer: Option<Peer>, hello: &Hello) -> String {
    let port = hello.info.as_ref().and_then(|info| info.port().try_into().ok()).unwrap_or(0);
    peer.map_or_else(|| hello.ip.clone(), |peer| SocketAddr::new(peer.0, port).to_string())
}

/// Rejects a registration. The agent keeps its tasks and retries.
pub(super) fn reject(
    master: &Master,
    address: &str,
    hello: &Hello,
    reason: &dyn std::fmt::Display,
) -> to_agent::Message {
    master.rejected_agents.log(address, &hello.agent_id, &reason.to_string());
    to_agent::Message::Refused(Refused { reason: reason.to_string(), ..Refused::default() })
}

fn superseded(recovery: &RecoveryTerm, term: u64) -> String {
    format!(
        "this master's quorum (term {term}) was superseded: the agent has registered with a quorum that was \
         recovered in term {}. Stop the old masters",
        recovery.term()
    )
}

pub(super) fn caller(principal: Option<Principal>) -> Caller {
    Caller { is_proven: principal.is_some(), principal, ..Caller::default() }
}

/// Handles the agent's messages and pings it, until it disconnects or misses too many pings.
async fn run_session(
    master: Arc<Master>,
    (session, term): (Session, u64),
    mut incoming: Streaming<ToLeader>,
    mut heartbeats: Heartbeats,
) {
    let mut pings = aligned_interval(master.config.agent_ping_timeout);
    let mut missed = 0;
    let cause = loop {
        // Boxed, so that an idle session does not hold space for a message and its command.
        let handling = tokio::select! {
            next = incoming.message() => match next {
                Ok(Some(ToLeader::Unknown)) => continue,
                Ok(Some(message)) => Box::pin(handle_message(&master, (session, term), message)),
                Ok(None) | Err(_) => break agent::Cause::Closed,
            },
            _ = heartbeats.tick() => {
                master.streams.direct(session, &ToAgent::default());
                continue;
            }
            _ = pings.tick() => {
                missed += 1;
                if missed > master.config.max_agent_ping_timeouts {
                    tracing::warn!(%session, missed, "agent missed too many pings; closing its session");
                    break agent::Cause::Silent;
                }
                let ping = to_agent::Message::Ping(Ping {});
                master.streams.direct(session, &ToAgent { message: Some(ping) });
                continue;
            }
        };
        missed = 0;
        if handling.await.is_err() {
            break agent::Cause::Closed;
        }
    };
    master.streams.end_because(session, cause);
}

/// The agent's session has ended.
pub(super) struct Ended;

/// Submits the command for a message of a registered agent.
pub(super) async fn handle_message(
    master: &Master,
    (session, term): (Session, u64),
    message: ToLeader,
) -> Result<(), Ended> {
    let agent = master.streams.note_message(session);
    if matches!(message, ToLeader::Base(from_agent::Message::Pong(_))) {
        return Ok(());
    }
    let Some(agent) = agent else {
        // The agent is not registered yet, or its session has just ended.
        master.counters.count("dropped_messages");
        return if master.streams.is_open(session) { Ok(()) } else { Err(Ended) };
    };
    let message = match message {
        ToLeader::Base(message) => message,
        ToLeader::Notice(notice) => {
            return master
                .inbox
                .notify(term, agent, session, notice)
                .await
                .map_err(|SubmitError| Ended);
        }
        ToLeader::Unknown => return Ok(()),
    };
    let ticket = match message {
        from_agent::Message::Unregister(_) => ReplyTo::UnregisteringAgent(session),
        _ => ReplyTo::Discard,
    };
    let Some((command, bytes)) = command(master, (agent, session), message) else {
        return Ok(());
    };
    let submitted = master.inbox.submit(term, (command, bytes), Caller::default(), ticket).await;
    submitted.map_err(|SubmitError| Ended)
}

/// Converts a message to a command, unless it needs none.
fn command(
    master: &Master,
    (agent, session): (AgentId, Session),
    message: from_agent::Message,
) -> Option<(Command, usize)> {
    match message {
        from_agent::Message::Update(update) => self::update(master, (agent, session), update),
        from_agent::Message::ExecutorExited(ExecutorExited {
            framework_id,
            executor_id,
            status,
        }) => {
            master.counters.count("messages_exited_executor");
            let (framework, executor) = (framework_id.into(), executor_id.into());
            let exited = task::ExecutorExited { agent, session, framework, executor, status };
            Some((exited.into(), 0))
        }
        from_agent::Message::ExecutorMessage(ExecutorMessage {
            framework_id,
            executor_id,
            data,
        }) => {
            master.counters.count("messages_executor_to_framework");
            let state = master.committed.state();
            let names =
                ["valid_executor_to_framework_messages", "invalid_executor_to_framework_messages"];
            let is_known = state.framework_by_wire_id(&framework_id).is_some();
            master.counters.count_either(is_known, names);
            let (framework, executor) = (framework_id.into(), executor_id.into());
            let bytes = data.len();
            let message = task::MessageFramework { agent, session, framework, executor, data };
            Some((message.into(), bytes))
        }
        from_agent::Message::FrameworkStopped(FrameworkStopped { framework_id }) => {
            let framework = framework_id.into();
            Some((framework::Stopped { agent, session, framework }.into(), 0))
        }
        from_agent::Message::Oversubscribed(oversubscribed) => {
            master.counters.count("messages_update_slave");
            oversubscribe((agent, session), &oversubscribed.resources)
        }
        from_agent::Message::Unregister(_) => {
            master.counters.count("messages_unregister_slave");
            Some((agent::Unregister { agent, session }.into(), 0))
        }
        from_agent::Message::Confirm(confirm) => {
            master.counters.count("messages_operation_status_update");
            master.counters.count("valid_operation_status_updates");
            let directive = EventNumber(confirm.index);
            master.confirmed.note(agent, directive);
            Some((operation::Confirm { agent, session, directive }.into(), 0))
        }
        // A second hello is ignored.
        from_agent::Message::Hello(_)
        | from_agent::Message::Pong(_)
        | from_agent::Message::ReconcileTask(_) => None,
    }
}

fn oversubscribe(
    (agent, session): (AgentId, Session),
    resources: &[v1::Resource],
) -> Option<(Command, usize)> {
    let bytes = resources.iter().map(prost::Message::encoded_len).sum();
    let estimate = size::bytes("the estimate", bytes, size::MESSAGE_BYTES_MAX)
        .and_then(|()| convert::resources::read(resources).map_err(|error| error.to_string()));
    match estimate {
        Ok(estimate) => {
            Some((agent::Oversubscribe { agent, session, estimate }.into(), resources.len()))
        }
        Err(error) => {
            tracing::warn!(%agent, %error, "ignoring an invalid estimate of revocable resources");
            None
        }
    }
}

fn update(
    master: &Master,
    (agent, session): (AgentId, Session),
    update: Update,
) -> Option<(Command, usize)> {
    let status = update.status.unwrap_or_default();
    let bytes = prost::Message::encoded_len(&status);
    let latest = TaskState::from_number(update.latest_state);
    let (task, executor) = (status.task_id.value.clone(), status.executor_id.clone());
    let read = convert::status::read(status);
    master.counters.count("messages_status_update");
    master.counters.count_either(read.is_ok(), ["valid_status_updates", "invalid_status_updates"]);
    match read {
        Ok(status) => {
            let command = task::Update {
                agent,
                session,
                framework: update.framework_id.into(),
                task: task.into(),
                executor: executor.map(|executor| executor.value.into()),
                latest: latest.unwrap_or(status.state),
                status: Arc::new(status),
            };
            Some((command.into(), bytes))
        }
        Err(error) => {
            tracing::warn!(%task, %error, "ignoring an invalid status update");
            None
        }
    }
}
