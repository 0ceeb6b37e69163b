//! The session of a v0 scheduler: its subscription, and the task that forwards its events over a
//! link. The framework is connected for as long as the link is.

use std::io;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use libprocess::messages::{
    FrameworkError, FrameworkRegistered, FrameworkReregistered, RescindResourceOffer,
};
use libprocess::{Link, LinkPermit, Origin, Pid};
use prost::Message;
use protocol::v1::scheduler::Event;
use protocol::v1::scheduler::event::Type;
use protocol::v1::{AgentId, FrameworkId, OfferId};
use statemachine::Principal;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::connection::{Connection, Reject};
use super::{DISCONNECTED, Frontend, REMOVED, lock};
use crate::frontends::transport::set_ack_timeout;
use crate::quorum::leadership::LeaderStatus;
use crate::service::master::Master;
use crate::service::scheduler::{self, Client, ValidCall};
use crate::sessions::streams::{Encoding, Opened};
use crate::wire::convert;

/// After the link breaks, the time to receive a TEARDOWN that the scheduler sent before it exited.
const LAST_CALLS_TIMEOUT: Duration = Duration::from_secs(1);
/// Further requests are dropped: drivers retry SUBSCRIBE, and abort on the first error.
const REQUESTS_MAX: usize = 4;

/// A SUBSCRIBE, and which of the two confirmations it receives.
#[derive(Debug)]
pub(super) struct Subscription {
    pub(super) call: ValidCall,
    pub(super) is_reregistration: bool,
}

/// A request to the session's task.
#[derive(Debug)]
enum Request {
    Resubscribe(Box<Subscription>),
    Abort(String),
}

/// The part of a session that connections use.
#[derive(Debug)]
pub(super) struct Session {
    pub(super) pid: Pid,
    pub(super) term: u64,
    pub(super) principal: Option<Principal>,
    /// Identifies the session to the scheduler service. Never sent to a client.
    pub(super) stream_id: String,
    origin: Origin,
    own_pid: Pid,
    /// Cancelled when the connection of the latest SUBSCRIBE closes.
    inbound_closed: Mutex<CancellationToken>,
    is_subscribing: AtomicBool,
    /// Whether the driver already knows that the session ends, and needs no further error.
    is_ending: AtomicBool,
    requests: mpsc::Sender<Request>,
}

impl Session {
    /// Starts a session. The framework is subscribed only once the link is open, so an unreachable
    /// scheduler changes no state.
    pub(super) fn start(
        connection: &Connection,
        pid: &Pid,
        term: u64,
        subscription: Box<Subscription>,
    ) -> Result<(), Reject> {
        let frontend = connection.frontend.clone();
        let permit = frontend.dialer.reserve(connection.origin);
        let permit = permit.map_err(|error| Reject::Drop(error.to_string()))?;
        let (requests, receiver) = mpsc::channel(REQUESTS_MAX);
        let session = Arc::new(Self {
            pid: pid.clone(),
            term,
            principal: connection.principal(pid).cloned(),
            stream_id: scheduler::new_stream_id(),
            origin: connection.origin,
            own_pid: connection.own_pid.clone(),
            inbound_closed: Mutex::new(connection.closed.clone()),
            is_subscribing: AtomicBool::new(true),
            is_ending: AtomicBool::new(false),
            requests,
        });
        let mut sessions = lock(&frontend.sessions);
        // A retry on another connection may have come first.
        if sessions.get(pid).is_none_or(|other| other.term < term) {
            sessions.insert(pid.clone(), session.clone());
            tokio::spawn(run(frontend.clone(), session, permit, subscription, receiver));
        }
        Ok(())
    }

    /// Handles another SUBSCRIBE from the same pid. Ignores a retry of one that is in progress.
    pub(super) fn resubscribe(
        &self,
        connection: &Connection,
        subscription: Box<Subscription>,
    ) -> Result<(), Reject> {
        *lock(&self.inbound_closed) = connection.closed.clone();
        if self.is_subscribing.load(Ordering::Acquire) {
            return Ok(());
        }
        let sent = self.requests.try_send(Request::Resubscribe(subscription));
        sent.map_err(|_| Reject::Drop("the scheduler is not reading its messages".to_owned()))
    }

    /// Sends a framework error. The framework stays connected until the scheduler exits.
    pub(super) fn abort(&self, message: String) {
        let _ = self.requests.try_send(Request::Abort(message));
    }

    /// Notes that the scheduler has requested the removal of its framework.
    pub(super) fn expect_removal(&self) {
        self.is_ending.store(true, Ordering::Release);
    }

    pub(super) fn has_lost_connection_from(&self, peer: IpAddr) -> bool {
        self.origin.peer.ip() == peer && lock(&self.inbound_closed).is_cancelled()
    }

    pub(super) fn client(&self) -> Client<'_> {
        Client { term: self.term, principal: self.principal.as_ref(), pid: Some(&self.pid) }
    }

    fn unregister(self: &Arc<Self>, frontend: &Frontend) {
        let mut sessions = lock(&frontend.sessions);
        if sessions.get(&self.pid).is_some_and(|current| Arc::ptr_eq(current, self)) {
            sessions.remove(&self.pid);
        }
    }
}

/// Returns the offers that a framework holds.
pub(super) fn outstanding_offers(master: &Master, framework_id: &str) -> Vec<OfferId> {
    let state = &master.committed.load().state;
    let offers = state.framework_by_wire_id(framework_id).into_iter().flat_map(|it| &it.offers);
    offers.map(|offer| state.offer_text(*offer).into()).collect()
}

async fn run(
    frontend: Arc<Frontend>,
    session: Arc<Session>,
    permit: LinkPermit,
    subscription: Box<Subscription>,
    requests: mpsc::Receiver<Request>,
) {
    let Session { pid, own_pid, origin, .. } = &*session;
    let ack_timeout = frontend.master.config.scheduler_connection_timeout;
    let link = match permit.connect_with(own_pid, pid, |it| set_ack_timeout(it, ack_timeout)).await
    {
        Ok(link) => link,
        Err(error) => {
            let remedy = "set LIBPROCESS_IP to an address that the master can reach";
            frontend
                .log
                .warn(pid, format_args!("cannot connect to the scheduler: {error}; {remedy}"));
            return session.unregister(&frontend);
        }
    };
    let framework_id = FrameworkId::default();
    let mut forwarder =
        Forwarder { frontend: &frontend, session: &session, link, framework_id, events: None };
    let result = forwarder.run(subscription, requests).await;
    if let Err(error) = &result {
        tracing::info!(%pid, %error, "the link to a v0 scheduler closed");
        let closed = lock(&session.inbound_closed).clone();
        let _ = timeout(LAST_CALLS_TIMEOUT, closed.cancelled()).await;
    }
    let error = forwarder.final_error();
    let Forwarder { mut link, events, .. } = forwarder;
    drop(events);
    session.unregister(&frontend);
    match (result, error) {
        (Ok(()), error) => {
            if let Some(error) = error {
                link.queue(error);
            }
            link.close().await;
        }
        (Err(_), Some(error)) => frontend.dialer.notify(*origin, own_pid, pid, error),
        (Err(_), None) => {}
    }
}

/// The state of a session's task.
struct Forwarder<'a> {
    frontend: &'a Frontend,
    session: &'a Session,
    link: Link,
    /// Empty until the first subscription is confirmed.
    framework_id: FrameworkId,
    events: Option<Opened<Bytes>>,
}

impl Forwarder<'_> {
    /// Forwards events until the service closes the stream. Fails if the link breaks.
    async fn run(
        &mut self,
        first: Box<Subscription>,
        mut requests: mpsc::Receiver<Request>,
    ) -> io::Result<()> {
        self.events = self.subscribe(first).await;
        while let Some(events) = &mut self.events {
            self.session.is_subscribing.store(false, Ordering::Release);
            if !self.link.is_full()
                && let Some(event) = events.drain.try_next()
            {
                self.forward(decode(event));
                continue;
            }
            self.link.flush().await?;
            tokio::select! {
                error = self.link.broken() => return Err(error),
                event = events.drain.next() => match event {
                    Some(event) => self.forward(decode(event)),
                    None => break,
                },
                Some(request) = requests.recv() => match request {
                    Request::Resubscribe(subscription) => self.resubscribe(subscription).await,
                    Request::Abort(message) => self.link.queue(FrameworkError { message }),
                },
            }
        }
        Ok(())
    }

    /// Subscribes, and queues the confirmation or the error.
    async fn subscribe(&mut self, subscription: Box<Subscription>) -> Option<Opened<Bytes>> {
        let (master, session) = (&self.frontend.master, self.session);
        let Subscription { call, is_reregistration } = *subscription;
        session.is_subscribing.store(true, Ordering::Release);
        let opening = scheduler::subscribe(
            master,
            session.client(),
            &session.stream_id,
            Encoding::Protobuf,
            call,
        );
        let mut events = Box::pin(opening).await.ok()?;
        let mut first = decode(events.drain.next().await?);
        let Some(subscribed) = first.subscribed.take() else {
            self.forward(first);
            return None;
        };
        self.framework_id = subscribed.framework_id;
        self.confirm(is_reregistration);
        Some(events)
    }

    fn confirm(&mut self, is_reregistration: bool) {
        let (framework_id, master_info) = (self.framework_id.clone(), self.frontend.master.info());
        if is_reregistration {
            self.link.queue(FrameworkReregistered { framework_id, master_info });
        } else {
            self.link.queue(FrameworkRegistered { framework_id, master_info });
        }
    }

    /// Replaces the event stream and keeps the link. The service treats that as a failover, but the
    /// driver is the same: it must not receive the error, and must learn that its offers are gone.
    async fn resubscribe(&mut self, subscription: Box<Subscription>) {
        if subscription.call.framework_id().is_empty() {
            return self.confirm(false);
        }
        let offers = outstanding_offers(&self.frontend.master, &self.framework_id.value);
        let is_same = subscription.call.framework_id() == self.framework_id.value;
        let Some(events) = self.subscribe(subscription).await else { return };
        let Some(mut previous) = self.events.replace(events).filter(|_| is_same) else { return };
        while let Some(event) = previous.drain.try_next().map(decode) {
            if !matches!(event.r#type(), Type::Error | Type::Offers) {
                self.forward(event);
            }
        }
        for offer_id in offers {
            self.link.queue(RescindResourceOffer { offer_id });
        }
    }

    fn forward(&mut self, event: Event) {
        if let Some(error) = &event.error {
            self.frontend.log.warn(&self.session.pid, &error.message);
            self.session.is_ending.store(true, Ordering::Release);
        }
        let agent_pid = |id: &AgentId| {
            let state = &self.frontend.master.committed.load().state;
            let agent = state.parse_agent(&id.value).and_then(|id| state.agents.get(&id));
            // Drivers acknowledge to the master. They need only a pid that they can resolve.
            let agent = agent.filter(|agent| {
                convert::agent::host_port(agent).0.parse::<std::net::Ipv4Addr>().is_ok()
            });
            agent.map_or_else(
                || self.session.own_pid.to_string(),
                |agent| convert::agent::pid(agent),
            )
        };
        if let Some(message) = libprocess::scheduler::encode(event, &self.framework_id, agent_pid) {
            self.link.queue(message);
        }
    }

    /// Returns the error that reports the end of the session: a driver does not notice a closed
    /// link. There is none after a loss of leadership, since the driver will find the next leader.
    fn final_error(&self) -> Option<FrameworkError> {
        let master = &self.frontend.master;
        if self.events.is_none()
            || self.session.is_ending.load(Ordering::Acquire)
            || master.leadership.now() != LeaderStatus::Leading(self.session.term)
        {
            return None;
        }
        let exists =
            master.committed.load().state.framework_by_wire_id(&self.framework_id.value).is_some();
        Some(FrameworkError { message: if exists { DISCONNECTED } else { REMOVED }.to_owned() })
    }
}

/// Decodes an event that this process has encoded.
fn decode(event: Bytes) -> Event {
    Event::decode(event).unwrap_or_default()
}
