//! Delivers calls in order. A call stays queued until it has a definite response, across subscriptions.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use futures::future::BoxFuture;
use prost::Message;
use protocol::v1::{executor, scheduler};
use tokio::sync::mpsc::UnboundedReceiver;

use super::Backoff;
use super::client::{Client, Endpoint, Rejection};

/// A driver with this many undelivered calls aborts.
pub const CALLS_MAX: usize = 1_000_000;

/// A scheduler or executor call.
pub trait ApiCall: Message {
    /// Returns whether the call may be resent when its outcome is unknown.
    fn is_idempotent(&self) -> bool;
}

impl ApiCall for scheduler::Call {
    /// A repeated ACCEPT is safe: the master responds with the outcome of the first.
    fn is_idempotent(&self) -> bool {
        self.r#type() != scheduler::call::Type::Message
    }
}

impl ApiCall for executor::Call {
    /// The agent recognizes a repeated update by its UUID.
    fn is_idempotent(&self) -> bool {
        self.r#type() != executor::call::Type::Message
    }
}

/// A request from a driver to its session.
pub enum Command<C> {
    Send(Box<C>, Undelivered),
    Abort,
    /// Delivers the queued calls and ends the session, which then drops the value.
    Stop(Box<dyn Send>),
}

pub type Commands<C> = UnboundedReceiver<Command<C>>;

static UNDELIVERED: AtomicUsize = AtomicUsize::new(0);

/// Counts a call as undelivered until it is dropped, so that the process can wait for it before it exits.
pub struct Undelivered(());

impl Undelivered {
    /// Returns whether any session of this process has an undelivered call.
    pub fn any() -> bool {
        UNDELIVERED.load(Ordering::Relaxed) > 0
    }
}

impl Default for Undelivered {
    fn default() -> Self {
        UNDELIVERED.fetch_add(1, Ordering::Relaxed);
        Self(())
    }
}

impl Drop for Undelivered {
    fn drop(&mut self) {
        UNDELIVERED.fetch_sub(1, Ordering::Relaxed);
    }
}

type Outcome = Result<(), Rejection>;

#[derive(Default)]
pub struct Outbox<C> {
    /// The call that has been sent, and may or may not have been applied.
    current: Option<(C, Undelivered)>,
    unsent: VecDeque<(C, Undelivered)>,
    idle_client: Option<Client>,
    request: Option<BoxFuture<'static, (Client, Outcome)>>,
}

impl<C: ApiCall> Outbox<C> {
    pub fn push(&mut self, call: C) {
        self.unsent.push_back((call, Undelivered::default()));
    }

    pub fn len(&self) -> usize {
        usize::from(self.current.is_some()) + self.unsent.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn iter(&self) -> impl Iterator<Item = &C> {
        self.current.iter().chain(&self.unsent).map(|(call, _)| call)
    }

    pub fn last_unsent(&mut self) -> Option<&mut C> {
        self.unsent.back_mut().map(|(call, _)| call)
    }

    pub fn take_unsent(&mut self) -> Vec<C> {
        self.unsent.drain(..).map(|(call, _)| call).collect()
    }

    pub fn resume(&mut self, endpoint: Endpoint) {
        self.idle_client = Some(Client::new(endpoint));
    }

    pub fn pause(&mut self) {
        (self.idle_client, self.request) = (None, None);
        self.current.take_if(|(call, _)| !call.is_idempotent());
    }

    /// Delivers the next call, after `prepare` has completed it. Pending while paused or empty. Cancel safe.
    pub async fn deliver(&mut self, prepare: impl FnOnce(&mut C)) -> (C, Outcome) {
        if self.idle_client.is_some() && self.current.is_none() {
            self.current = self.unsent.pop_front();
        }
        if let Some((call, _)) = &mut self.current
            && let Some(mut client) = self.idle_client.take()
        {
            prepare(call);
            let (body, is_idempotent) = (call.encode_to_vec().into(), call.is_idempotent());
            self.request = Some(Box::pin(async move {
                let outcome = post(&mut client, body, is_idempotent).await;
                (client, outcome)
            }));
        }
        if let Some(request) = &mut self.request {
            let (client, outcome) = request.await;
            (self.idle_client, self.request) = (Some(client), None);
            if let Some((call, _)) = self.current.take() {
                return (call, outcome);
            }
        }
        std::future::pending().await
    }
}

/// Retries until the response is definite. Only the event stream decides that a subscription is lost, because closing a
/// healthy stream would remove a framework that has no failover timeout.
async fn post(client: &mut Client, body: Bytes, is_idempotent: bool) -> Outcome {
    let mut backoff = Backoff::default();
    loop {
        let (may_be_applied, error) = match client.post(body.clone()).await {
            Ok(response) if response.status().is_success() => return Ok(()),
            Ok(response) => match Rejection::read(response).await {
                rejection if rejection.is_transient() => {
                    (rejection.status.is_server_error(), rejection.into())
                }
                rejection => return Err(rejection),
            },
            Err(error) => (true, error),
        };
        if may_be_applied && !is_idempotent {
            tracing::warn!("a framework message may be lost: {error:#}");
            return Ok(());
        }
        tokio::time::sleep(backoff.next(&error)).await;
    }
}
