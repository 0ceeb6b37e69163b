//! One inbound connection: identifies the sender of each message, dispatches it and reports
//! rejections.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use libprocess::messages::{Authenticate, FrameworkError, MessageError, Named};
use libprocess::scheduler::{Request, decode};
use libprocess::{Envelope, Origin, Pid};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::authentication::Grant;
use super::{Frontend, MASTER_ID, Session, message_bytes_max};
use crate::auth::Realm;
use crate::frontends::mesos_agents;
use crate::quorum::leadership::LeaderStatus;

/// How long a message waits for a new leader's first commit. Drivers take seconds to retry.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(2);
const RECOVERY_POLL: Duration = Duration::from_millis(5);

/// Why a message was rejected. Every rejection is logged.
#[derive(Debug)]
pub(super) enum Reject {
    /// Also sent as a framework error, which aborts the driver.
    Abort(String),
    /// Not sent: the driver will recover, or the pid may belong to another client.
    Drop(String),
}

/// The state of one inbound connection. A process multiplexes all its drivers over one connection.
#[derive(Debug)]
pub(super) struct Connection {
    pub(super) frontend: Arc<Frontend>,
    pub(super) origin: Origin,
    pub(super) own_pid: Pid,
    /// The schedulers that are authenticated on this connection.
    pub(super) grants: HashMap<Pid, Grant>,
    pub(super) agent: mesos_agents::Peer,
    /// Cancelled once the last message has been handled.
    pub(super) closed: CancellationToken,
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.closed.cancel();
    }
}

impl Connection {
    pub(super) fn new(frontend: Arc<Frontend>, origin: Origin, own_pid: Pid) -> Self {
        let agent = frontend.mesos_agents.peer(origin, own_pid.clone());
        let (grants, closed) = (HashMap::new(), CancellationToken::new());
        Self { frontend, origin, own_pid, grants, agent, closed }
    }

    pub(super) async fn receive(&mut self, envelope: &Envelope) {
        if mesos_agents::is_agent_message(&envelope.name) {
            return self.receive_from_agent(envelope).await;
        }
        let Err(reject) = self.dispatch(envelope).await else { return };
        let (Reject::Abort(reason) | Reject::Drop(reason)) = &reject;
        let Envelope { from, name, .. } = envelope;
        self.frontend.log.warn(from, format_args!("{name} from {}: {reason}", self.origin.peer));
        let Reject::Abort(message) = reject else { return };
        match self.session(from) {
            Ok(Some(session)) => session.abort(message),
            Ok(None) => {
                let error = FrameworkError { message };
                self.frontend.dialer.notify(self.origin, &self.own_pid, from, error);
            }
            // A client must not be able to abort another client's driver.
            Err(_) => {}
        }
    }

    async fn dispatch(&mut self, envelope: &Envelope) -> Result<(), Reject> {
        let Envelope { from, to, name, body, .. } = envelope;
        let needs_authentication = self.needs_authentication(Realm::Scheduler);
        let limit = message_bytes_max(needs_authentication);
        let body = body.as_deref().filter(|it| it.len() <= limit).ok_or_else(|| {
            let phase = if needs_authentication { " before authentication" } else { "" };
            Reject::Abort(format!("The message exceeds the limit of {limit} bytes{phase}"))
        })?;
        if to != MASTER_ID {
            return self.continue_authentication(envelope, body).map_err(Reject::Drop);
        }
        if name == Authenticate::NAME {
            self.leader_term().await?;
            return self.start_authentication(from, body).map_err(Reject::Drop);
        }
        if self.is_revoked(from, Realm::Scheduler) {
            self.frontend.master.counters.count("dropped_messages");
            return Err(Reject::Abort("The scheduler's credential is no longer valid".to_owned()));
        }
        match decode(name, body) {
            Ok(Request::Subscribe { call, force }) => {
                self.subscribe(from, *call, body.len(), force).await
            }
            Ok(Request::Call(call)) => self.call(from, *call, body.len()).await,
            Ok(Request::Deactivate(framework_id)) => self.deactivate(from, framework_id).await,
            Err(error) => {
                self.frontend.master.counters.count("dropped_messages");
                Err(match error {
                    // The sender need not be a scheduler.
                    MessageError::Unsupported => Reject::Drop(error.to_string()),
                    MessageError::Malformed(_) => {
                        Reject::Abort(format!("Failed to parse {name}: {error}"))
                    }
                    MessageError::Invalid(_) => Reject::Abort(error.to_string()),
                })
            }
        }
    }

    pub(super) fn has_session(&self, pid: &Pid) -> bool {
        let session = self.frontend.session(pid);
        session.is_some_and(|session| session.principal.as_ref() == self.principal(pid))
    }

    /// Returns the session of `pid`, unless it has a principal that this connection lacks.
    pub(super) fn session(&self, pid: &Pid) -> Result<Option<Arc<Session>>, Reject> {
        let Some(session) = self.frontend.session(pid) else { return Ok(None) };
        if session.principal.as_ref() == self.principal(pid) {
            return Ok(Some(session));
        }
        // The driver has reconnected without authenticating, and would otherwise hang.
        if session.has_lost_connection_from(self.origin.peer.ip()) {
            session.abort(super::DISCONNECTED.to_owned());
        }
        self.frontend.master.counters.count("dropped_messages");
        Err(Reject::Drop("this connection is not authenticated for the claimed pid".to_owned()))
    }

    /// Returns the current term if this master leads. v0 has no redirects.
    pub(super) async fn leader_term(&self) -> Result<u64, Reject> {
        let (master, deadline) = (&self.frontend.master, Instant::now() + RECOVERY_TIMEOUT);
        let reason = loop {
            match master.leadership.now() {
                LeaderStatus::Leading(term) => return Ok(term),
                LeaderStatus::Recovering if Instant::now() < deadline => sleep(RECOVERY_POLL).await,
                LeaderStatus::Following(leader) => {
                    break format!("the leader is {leader}; give the client a zk:// URL");
                }
                _ => break "no leader is elected".to_owned(),
            }
        };
        master.counters.count("dropped_messages");
        Err(Reject::Drop(reason))
    }
}
