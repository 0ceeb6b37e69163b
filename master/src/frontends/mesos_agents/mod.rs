//! The front end for unmodified Apache Mesos agents (`--accept-mesos-agents`).
//!
//! It translates between their libprocess messages and an ordinary agent session. The v0 front end owns the inbound
//! connection and passes each agent message to its [`Peer`].
//!
//! | module | purpose |
//! |---|---|
//! | `report` | converts a registration to a `Hello` with an inventory |
//! | `admission` | compares that with the leader's state, and registers or adopts the agent |
//! | `directives` | converts the master's directives to Mesos messages |
//! | `probe` | asks the agent's HTTP API for its features, and whether it has exited |
//! | `session` | the task that holds the link to one agent |
//! | `trial` | adopts the agents of a running Mesos cluster into a scratch state |

mod admission;
mod directives;
mod probe;
mod report;
mod session;
#[cfg(test)]
mod tests;
pub(crate) mod trial;

use std::sync::Arc;

use libprocess::agent::{NAMES, Request, decode};
use libprocess::messages::Named;
use libprocess::messages::agent::{PingSlave, RegisterSlave, ReregisterSlave};
use libprocess::{Dialer, Envelope, Origin, Pid};
use statemachine::Principal;

use crate::auth::Realm;
use crate::service::master::Master;
use crate::service::takeover;
use crate::sessions::budget::{Class, Lease};
use session::{Endpoint, Handle, Received, Registered};

pub(crate) use report::MESSAGE_BYTES_MAX;
pub(crate) use session::OBSERVER_PREFIX;

/// The reason that is logged without `--accept-mesos-agents`.
pub(crate) const NOT_ACCEPTED: &str =
    "this is an Apache Mesos agent; start the masters with --accept-mesos-agents";

/// Checks whether agents send messages of this name.
pub(crate) fn is_agent_message(name: &str) -> bool {
    NAMES.contains(&name)
}

/// Checks whether a message of this name is an agent's registration.
pub(crate) fn is_registration(name: &str) -> bool {
    name == RegisterSlave::NAME || name == ReregisterSlave::NAME
}

/// Checks whether a pid has the process id that every Mesos agent uses.
pub(crate) fn is_agent_pid(pid: &Pid) -> bool {
    pid.id().starts_with("slave(")
}

/// The state that the connections of all Mesos agents share.
#[derive(Clone, Debug)]
pub(crate) struct Frontend {
    master: Arc<Master>,
    dialer: Dialer,
    registered: Registered,
}

impl Frontend {
    pub(crate) fn new(master: Arc<Master>, dialer: Dialer) -> Self {
        Self { master, dialer, registered: Registered::default() }
    }

    /// Returns the agent state of a new inbound connection, on which the master's pid is `own_pid`.
    pub(crate) fn peer(&self, origin: Origin, own_pid: Pid) -> Peer {
        Peer { frontend: self.clone(), origin, own_pid, session: None, was_pinged: false }
    }
}

/// The agent of one inbound connection. Only this connection can reach its session, which ends with it.
#[derive(Debug)]
pub(crate) struct Peer {
    frontend: Frontend,
    origin: Origin,
    own_pid: Pid,
    session: Option<Handle>,
    /// Whether this connection has caused a ping outside a session.
    was_pinged: bool,
}

impl Peer {
    /// Checks whether a session has started on this connection and has not ended.
    pub(crate) fn has_session(&self) -> bool {
        self.session.as_ref().is_some_and(Handle::is_open)
    }

    /// Passes a message to this connection's session. `body` is `None` if it is too large.
    pub(crate) async fn relay(
        &mut self,
        envelope: &Envelope,
        body: Option<&[u8]>,
    ) -> Result<(), String> {
        let Some(session) = &self.session else { return Ok(()) };
        // A session ignores the content of a further registration, and agents retry most when the master is busy.
        let request = if is_registration(&envelope.name) {
            Request::Register(Box::default())
        } else {
            read(&envelope.name, body)?
        };
        match self.charge(body) {
            Ok(lease) => session.send(envelope, Received { request, lease }).await,
            Err(evicted) => {
                // A session must not lose a message.
                self.session = None;
                Err(evicted)
            }
        }
    }

    /// Handles a message outside a session, on the leader of `term`. A registration starts a session.
    pub(crate) fn receive(
        &mut self,
        (envelope, body): (&Envelope, Option<&[u8]>),
        term: u64,
        principal: Option<Principal>,
    ) -> Result<(), String> {
        let Envelope { from, name, .. } = envelope;
        let master = self.frontend.master.clone();
        if let Some(obstacle) = takeover::agent_obstacle(&master) {
            return Err(obstacle.to_owned());
        }
        if is_registration(name) && principal.is_none() && master.access.requires(Realm::Agents) {
            // An agent authenticates again only after a ping timeout, and a ping starts that timer.
            self.ping_once(from, true);
            return Err("the agent is not authenticated; check its --credential".to_owned());
        }
        match read(name, body)? {
            Request::Register(registration) => {
                let endpoint = Endpoint {
                    master,
                    dialer: self.frontend.dialer.clone(),
                    registered: self.frontend.registered.clone(),
                    origin: self.origin,
                    own_pid: self.own_pid.clone(),
                    pid: from.clone(),
                    term,
                };
                self.session = Some(endpoint.start(principal, registration, self.charge(body)?)?);
                self.was_pinged = false;
                Ok(())
            }
            Request::Pong | Request::Nothing => Ok(()),
            Request::Message(_) | Request::OperationStatus(_) => {
                // The agent has not noticed that its master changed or that its connection closed.
                self.ping_once(from, false);
                Err("the agent is not registered on this connection".to_owned())
            }
        }
    }

    /// Charges a message to the memory budget while its session holds it.
    fn charge(&self, body: Option<&[u8]>) -> Result<Lease, String> {
        let mut lease = self.frontend.master.budget.lease();
        lease.resize(Class::Agent, body.map_or(0, <[u8]>::len)).map_err(|it| it.to_string())?;
        Ok(lease)
    }

    /// Pings an agent that has no session, at most once per connection and session.
    fn ping_once(&mut self, pid: &Pid, connected: bool) {
        if !self.frontend.registered.contains(pid) && !std::mem::replace(&mut self.was_pinged, true)
        {
            self.frontend.dialer.notify(self.origin, &self.own_pid, pid, PingSlave { connected });
        }
    }
}

fn read(name: &str, body: Option<&[u8]>) -> Result<Request, String> {
    let body = body.ok_or_else(report::too_large)?;
    decode(name, body).map_err(|error| format!("invalid {name}: {error}"))
}
