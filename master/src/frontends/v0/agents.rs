//! Passes the messages of Apache Mesos agents to their front end.

use libprocess::Envelope;

use super::connection::{Connection, Reject};
use super::message_bytes_max;
use crate::auth::Realm;
use crate::frontends::mesos_agents::{NOT_ACCEPTED, is_registration};

impl Connection {
    /// Handles an agent's message. A rejection is only logged, so the agent keeps its tasks and retries.
    pub(super) async fn receive_from_agent(&mut self, envelope: &Envelope) {
        let Err(reason) = self.pass_to_agent(envelope).await else { return };
        let (frontend, Envelope { from, name, .. }) = (&self.frontend, envelope);
        frontend.master.counters.count("dropped_messages");
        if is_registration(name) {
            frontend.master.rejected_agents.log(&from.address(), "", &reason);
        } else {
            frontend.log.warn(from, format_args!("{name} from {}: {reason}", self.origin.peer));
        }
    }

    async fn pass_to_agent(&mut self, envelope: &Envelope) -> Result<(), String> {
        if !self.frontend.master.config.migration.accepts_mesos_agents() {
            return Err(NOT_ACCEPTED.to_owned());
        }
        let limit = message_bytes_max(self.needs_authentication(Realm::Agents));
        let body = envelope.body.as_deref().filter(|body| body.len() <= limit);
        if self.agent.has_session() {
            return self.agent.relay(envelope, body).await;
        }
        let term = self.leader_term().await.map_err(|(Reject::Abort(it) | Reject::Drop(it))| it)?;
        let is_valid = !self.is_revoked(&envelope.from, Realm::Agents);
        let principal = self.principal(&envelope.from).filter(|_| is_valid).cloned();
        self.agent.receive((envelope, body), term, principal)
    }
}
