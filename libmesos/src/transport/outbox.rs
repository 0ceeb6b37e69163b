//! Delivers calls in order. A call stays queued until it has a definite response, across subscriptions.

use std::collections::VecDeque;

use bytes::Bytes;
use futures::future::BoxFuture;
use http::Method;
use prost::Message;

use super::Backoff;
use super::client::{Client, Endpoint, Rejection};
use crate::runtime::exit::ExitGuard;

/// A driver with this many undelivered calls aborts.
pub(crate) const CALLS_MAX: usize = 1_000_000;

/// A scheduler or executor call.
pub(crate) trait ApiCall: Message {
    /// Returns whether the call may be resent when its outcome is unknown.
    fn is_idempotent(&self) -> bool;
}

type Outcome = Result<(), Rejection>;

#[derive(Default)]
pub(crate) struct Outbox<C> {
    /// The call that has been sent, and may or may not have been applied.
    current: Option<(C, ExitGuard)>,
    unsent: VecDeque<(C, ExitGuard)>,
    idle_client: Option<Client>,
    request: Option<BoxFuture<'static, (Client, Outcome)>>,
}

impl<C: ApiCall> Outbox<C> {
    pub(crate) fn push(&mut self, call: C) {
        self.unsent.push_back((call, ExitGuard::new()));
    }

    pub(crate) fn len(&self) -> usize {
        usize::from(self.current.is_some()) + self.unsent.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &C> {
        self.current.iter().chain(&self.unsent).map(|(call, _)| call)
    }

    pub(crate) fn last_unsent(&mut self) -> Option<&mut C> {
        self.unsent.back_mut().map(|(call, _)| call)
    }

    pub(crate) fn take_unsent(&mut self) -> Vec<C> {
        self.unsent.drain(..).map(|(call, _)| call).collect()
    }

    pub(crate) fn resume(&mut self, endpoint: Endpoint) {
        self.idle_client = Some(Client::new(endpoint));
    }

    pub(crate) fn pause(&mut self) {
        (self.idle_client, self.request) = (None, None);
        self.current.take_if(|(call, _)| !call.is_idempotent());
    }

    /// Delivers the next call, after `prepare` has completed it. Pending while paused or empty. Cancel safe.
    pub(crate) async fn deliver(&mut self, prepare: impl FnOnce(&mut C)) -> (C, Outcome) {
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
    let mut backoff = Backoff::new();
    loop {
        let (may_be_applied, error) = match client.send(Method::POST, body.clone()).await {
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
