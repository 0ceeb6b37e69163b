//! Passes the calls of v0 schedulers to the scheduler service.

use libprocess::Pid;
use libprocess::scheduler::call as new_call;
use protocol::v1::scheduler::Call;
use protocol::v1::scheduler::call::{Decline, Type};
use protocol::v1::{Filters, FrameworkId};
use statemachine::Rejection;

use super::connection::{Connection, Reject};
use super::session::{self, Session, Subscription};
use super::{DISCONNECTED, FAILED_OVER, REMOVED};
use crate::auth::Realm;
use crate::service::scheduler::{self, CallError, Client, Pending};
use crate::wire::convert;

/// A larger call is committed before the next is read, so that it stays charged to the memory budget while it is queued.
const PIPELINED_BYTES_MAX: usize = 64 << 10;

impl From<CallError> for Reject {
    fn from(error: CallError) -> Self {
        match error {
            // The session is ending, and its task reports why. The stream id stays out of the log.
            CallError::WrongStream(_)
            | CallError::Rejected(
                Rejection::FrameworkUnknown | Rejection::FrameworkNotSubscribed,
            ) => Self::Drop("the framework is not subscribed from this pid".to_owned()),
            CallError::LeadershipLost => Self::Drop(error.to_string()),
            _ => Self::Abort(error.to_string()),
        }
    }
}

impl Connection {
    pub(super) async fn subscribe(
        &mut self,
        pid: &Pid,
        call: Call,
        bytes: usize,
        force: bool,
    ) -> Result<(), Reject> {
        let term = self.leader_term().await?;
        if let Some(obstacle) = crate::service::takeover::framework_obstacle(&self.frontend.master)
        {
            return Err(Reject::Drop(obstacle.to_owned()));
        }
        self.claim_authentication(pid);
        let (master, principal) = (&self.frontend.master, self.principal(pid));
        let existing = self.session(pid)?.filter(|session| session.term == term);
        if principal.is_none() && master.access.requires(Realm::Scheduler) {
            return Err(Reject::Abort(format!(
                "Framework at {pid} is not authenticated. Give the scheduler a credential; if it has \
                 one, restart it, because its authenticated connection has closed. mesos-go also needs \
                 --v0-trust-client-hosts on the masters"
            )));
        }
        let call =
            scheduler::validate(master, Client { term, principal, pid: Some(pid) }, call, bytes)?;
        let is_reregistration = !force && self.has_subscribed_before(pid, call.framework_id())?;
        let subscription = Box::new(Subscription { call, is_reregistration });
        match existing {
            Some(session) => session.resubscribe(self, subscription),
            None => Session::start(self, pid, term, subscription),
        }
    }

    /// Checks whether the framework has subscribed to this leader, and fails if it last did so from
    /// another scheduler.
    fn has_subscribed_before(&self, pid: &Pid, framework_id: &str) -> Result<bool, Reject> {
        let state = &self.frontend.master.committed.load().state;
        let Some(framework) = state.framework_by_wire_id(framework_id) else { return Ok(false) };
        let subscribed_at = framework.reregistered_at.unwrap_or(framework.registered_at);
        let is_same =
            convert::framework::pid(&framework.description).map(|last| last == pid.to_string());
        match framework.connection {
            statemachine::Connection::Awaited { .. } => Ok(false),
            statemachine::Connection::Disconnected { .. }
                if subscribed_at < state.cluster.elected_at || is_same.is_none() =>
            {
                Ok(false)
            }
            _ if is_same == Some(true) => Ok(true),
            _ => Err(Reject::Abort(FAILED_OVER.to_owned())),
        }
    }

    /// Queues a call. A small one is not awaited, so that pipelined calls share journal batches.
    pub(super) async fn call(&self, pid: &Pid, call: Call, bytes: usize) -> Result<(), Reject> {
        let Some(session) = self.session(pid)? else {
            self.leader_term().await?;
            return Err(self.not_subscribed(&call.framework_id.unwrap_or_default()));
        };
        let Some(pending) = self.submit(&session, call, bytes).await? else { return Ok(()) };
        if bytes > PIPELINED_BYTES_MAX {
            return Ok(pending.committed().await?);
        }
        let frontend = self.frontend.clone();
        tokio::spawn(async move {
            let Err(error) = pending.committed().await else { return };
            frontend.log.warn(&session.pid, &error);
            if let Reject::Abort(message) = error.into() {
                session.abort(message);
            }
        });
        Ok(())
    }

    fn not_subscribed(&self, framework_id: &FrameworkId) -> Reject {
        let master = &self.frontend.master;
        master.counters.count("dropped_messages");
        let state = &master.committed.load().state;
        let framework = state.framework_by_wire_id(&framework_id.value);
        let message = match framework.map(|framework| framework.connection) {
            Some(statemachine::Connection::Connected(session))
                if master.streams.stream_id(session).is_some() =>
            {
                FAILED_OVER
            }
            // After an election, the driver's detector will make it subscribe again.
            Some(statemachine::Connection::Awaited { .. }) => {
                return Reject::Drop("the framework has not subscribed to this leader".to_owned());
            }
            None if state.framework_ids.contains_key(framework_id.value.as_str()) => REMOVED,
            _ => DISCONNECTED,
        };
        Reject::Abort(message.to_owned())
    }

    /// Stops the offers of an aborted driver. Its failover timeout starts only when its link breaks.
    pub(super) async fn deactivate(
        &self,
        pid: &Pid,
        framework_id: FrameworkId,
    ) -> Result<(), Reject> {
        let master = &self.frontend.master;
        master.counters.count("messages_deactivate_framework");
        // Drivers also send this in reply to the error that ended their session.
        let Some(session) = self.session(pid)? else { return Ok(()) };
        let suppress = new_call(Type::Suppress, framework_id.clone());
        if let Some(pending) = self.submit(&session, suppress, 0).await? {
            pending.committed().await?;
        }
        let offer_ids = session::outstanding_offers(master, &framework_id.value);
        let decline =
            Some(Decline { offer_ids, filters: Some(Filters { refuse_seconds: Some(0.0) }) });
        self.submit(&session, Call { decline, ..new_call(Type::Decline, framework_id) }, 0).await?;
        Ok(())
    }

    async fn submit(
        &self,
        session: &Session,
        call: Call,
        bytes: usize,
    ) -> Result<Option<Pending>, CallError> {
        let (master, client) = (&self.frontend.master, session.client());
        let call = scheduler::validate(master, client, call, bytes)?;
        if call.r#type() == Type::Teardown {
            session.expect_removal();
        }
        scheduler::submit(master, client, Some(session.stream_id.as_bytes()), call).await
    }
}
