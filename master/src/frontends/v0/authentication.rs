//! CRAM-MD5 authentication of v0 schedulers and Apache Mesos agents.
//!
//! Any client can claim any pid, so a principal is bound to the pid *on one connection*. Apache's
//! driver authenticates on the connection that it subscribes on. mesos-go authenticates from a
//! second port. With `--v0-trust-client-hosts`, that result goes to the first connection that
//! subscribes the pid from the same IP address.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use libprocess::messages::{
    Authenticate, AuthenticationCompleted, AuthenticationError, AuthenticationFailed,
    AuthenticationMechanisms, AuthenticationStart, AuthenticationStep, Encoded, Named,
};
use libprocess::{Envelope, Pid, cram_md5};
use protocol::pb::from_slice;
use statemachine::Principal;
use tokio::sync::mpsc;
use tokio::time::timeout;
use uuid::Uuid;

use super::{Connection, lock};
use crate::auth::Realm;
use crate::frontends::mesos_agents::{NOT_ACCEPTED, is_agent_pid};

/// The start of the process id of each exchange.
pub(super) const ID_PREFIX: &str = "crammd5-authenticator-session";
/// The time to complete an exchange, and the time to claim its result.
const TIMEOUT: Duration = Duration::from_secs(15);
/// Beyond this many pids, a connection prunes those that have no session.
const PRINCIPALS_MAX: usize = 1024;

/// The exchanges in progress, and the results that no connection has claimed yet.
#[derive(Debug, Default)]
pub(super) struct Authenticator {
    /// By process id. Each holds a link, so the link limits bound their number.
    exchanges: Mutex<HashMap<String, Exchange>>,
    unclaimed: Mutex<HashMap<(Pid, IpAddr), (Grant, Instant)>>,
}

/// The result of a successful exchange.
#[derive(Debug)]
pub(super) struct Grant {
    principal: Principal,
    /// The exchange is kept so that it can be verified against reloaded credentials.
    challenge: String,
    response: Vec<u8>,
}

#[derive(Debug)]
struct Exchange {
    scheduler: Pid,
    authenticatee: Pid,
    challenge: Option<String>,
    /// Carries at most two messages: the challenge and the result.
    replies: mpsc::UnboundedSender<Encoded>,
}

impl Exchange {
    fn reply(&self, message: impl Into<Encoded>) {
        // If the link is gone, the driver times out and starts again.
        let _ = self.replies.send(message.into());
    }
}

impl Connection {
    /// Returns the principal that `pid` has authenticated as on this connection.
    pub(super) fn principal(&self, pid: &Pid) -> Option<&Principal> {
        self.grants.get(pid).map(|grant| &grant.principal)
    }

    /// Checks whether authentication is required and no client on this connection has passed it.
    pub(super) fn needs_authentication(&self, realm: Realm) -> bool {
        self.grants.is_empty() && self.frontend.master.access.requires(realm)
    }

    /// Checks whether a reload has removed or changed the credential of `pid`.
    pub(super) fn is_revoked(&self, pid: &Pid, realm: Realm) -> bool {
        let access = &self.frontend.master.access;
        let Some(Grant { challenge, response, .. }) = self.grants.get(pid) else { return false };
        let credentials = access.credentials();
        access.requires(realm)
            && cram_md5::verify(challenge.as_bytes(), response, |name| credentials.secret(name))
                .is_none()
    }

    pub(super) fn start_authentication(&self, from: &Pid, body: &[u8]) -> Result<(), String> {
        let frontend = self.frontend.clone();
        frontend.master.counters.count("messages_authenticate");
        let Authenticate { pid } = from_slice(body).map_err(|error| error.to_string())?;
        let scheduler = pid.parse::<Pid>().map_err(|error| error.to_string())?;
        if is_agent_pid(&scheduler) && !frontend.master.config.migration.accepts_mesos_agents() {
            return Err(NOT_ACCEPTED.to_owned());
        }
        let permit = frontend.dialer.reserve(self.origin).map_err(|error| error.to_string())?;
        // Only the authenticatee learns this id, so no other client can take part in the exchange.
        let id = format!("{ID_PREFIX}({})", Uuid::new_v4().as_u128());
        let own_pid = Pid::new(&id, self.own_pid.address()).map_err(|error| error.to_string())?;
        let (replies, mut queue) = mpsc::unbounded_channel();
        let exchange =
            Exchange { scheduler, authenticatee: from.clone(), challenge: None, replies };
        lock(&frontend.authenticator.exchanges).insert(id, exchange);
        let to = from.clone();
        tokio::spawn(async move {
            let send = async {
                let mut link = permit.connect(&own_pid, &to).await?;
                let mechanisms = vec![cram_md5::MECHANISM.to_owned()];
                link.send(AuthenticationMechanisms { mechanisms }).await?;
                while let Some(reply) = queue.recv().await {
                    link.send(reply).await?;
                }
                Ok::<_, std::io::Error>(link)
            };
            let result = timeout(TIMEOUT, send).await.unwrap_or_else(|elapsed| Err(elapsed.into()));
            lock(&frontend.authenticator.exchanges).remove(own_pid.id());
            match result {
                Ok(link) => link.close().await,
                Err(error) => frontend.log.warn(to, format_args!("cannot authenticate: {error}")),
            }
        });
        Ok(())
    }

    pub(super) fn continue_authentication(
        &mut self,
        envelope: &Envelope,
        body: &[u8],
    ) -> Result<(), String> {
        let mut exchanges = lock(&self.frontend.authenticator.exchanges);
        let mut exchange =
            exchanges.remove(&envelope.to).ok_or("the authentication session has ended")?;
        if envelope.name == AuthenticationStart::NAME
            && exchange.challenge.is_none()
            && from_slice(body)
                .is_ok_and(|start: AuthenticationStart| start.mechanism == cram_md5::MECHANISM)
        {
            let (high, low) = Uuid::new_v4().as_u64_pair();
            let challenge = format!("<{high}.{low}@mesolith>");
            exchange.reply(AuthenticationStep { data: challenge.clone().into_bytes() });
            exchange.challenge = Some(challenge);
            exchanges.insert(envelope.to.clone(), exchange);
            return Ok(());
        }
        drop(exchanges);
        if envelope.name == AuthenticationStep::NAME
            && let Some(challenge) = &exchange.challenge
            && let Ok(AuthenticationStep { data }) = from_slice(body)
        {
            return self.verify(&exchange, challenge, &data);
        }
        let error = format!("expected the next step of a {} exchange", cram_md5::MECHANISM);
        exchange.reply(AuthenticationError { error: Some(error.clone()) });
        Err(error)
    }

    fn verify(
        &mut self,
        exchange: &Exchange,
        challenge: &str,
        response: &[u8],
    ) -> Result<(), String> {
        let master = &self.frontend.master;
        let credentials = master.access.credentials();
        let Some(principal) =
            cram_md5::verify(challenge.as_bytes(), response, |name| credentials.secret(name))
        else {
            // A Mesos agent would exit. Without a reply, it times out and starts again.
            if !is_agent_pid(&exchange.scheduler) {
                exchange.reply(AuthenticationFailed {});
            }
            return Err("authentication failed: the credential is not in --credentials".to_owned());
        };
        let (pid, principal) = (exchange.scheduler.clone(), Principal::from(principal));
        let grant =
            Grant { principal, challenge: challenge.to_owned(), response: response.to_vec() };
        if exchange.authenticatee.address() == pid.address() {
            self.grant(pid, grant);
        } else if master.config.access.v0_trust_client_hosts
            || !master.access.requires(Realm::Scheduler)
        {
            let mut unclaimed = lock(&self.frontend.authenticator.unclaimed);
            unclaimed.retain(|_, (_, since)| since.elapsed() < TIMEOUT);
            unclaimed.insert((pid, self.origin.peer.ip()), (grant, Instant::now()));
        }
        // Without a grant, SUBSCRIBE fails with an error that names the remedy.
        exchange.reply(AuthenticationCompleted {});
        Ok(())
    }

    /// Takes over the result of an exchange that ran on another connection, if there is one.
    pub(super) fn claim_authentication(&mut self, pid: &Pid) {
        let key = (pid.clone(), self.origin.peer.ip());
        let result = lock(&self.frontend.authenticator.unclaimed).remove(&key);
        if let Some((grant, since)) = result
            && since.elapsed() < TIMEOUT
            && !self.grants.contains_key(pid)
        {
            self.grant(key.0, grant);
        }
    }

    fn grant(&mut self, pid: Pid, grant: Grant) {
        if self.grants.len() >= PRINCIPALS_MAX {
            self.grants.retain(|pid, _| self.frontend.session(pid).is_some());
        }
        self.grants.insert(pid, grant);
    }
}
