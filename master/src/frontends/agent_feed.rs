//! The gRPC method that streams the feed to a registered agent, and receives its reports.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;

use agent_channel::rpc::{TOKEN_HEADER, feed_server};
use agent_channel::{Reports, Update, codec};
use backup::orders::Orders;
use futures::Stream;
use network::feed::View;
use network::model::Probe;
use statemachine::{AgentId, Session};
use tokio::sync::{Notify, oneshot, watch};
use tonic::{Request, Response, Status, Streaming};

use super::agent_health;
use super::transport::GrpcUpload;
use crate::service::feed::Published;
use crate::service::master::Master;

type Messages = Pin<Box<dyn Stream<Item = Result<Vec<u8>, Status>> + Send>>;

/// Serves one call.
pub(crate) async fn handle(
    master: Arc<Master>,
    request: http::Request<GrpcUpload>,
) -> http::Response<tonic::body::Body> {
    let service = tower::service_fn(move |request: Request<Streaming<Reports>>| {
        std::future::ready(open(master.clone(), request))
    });
    feed_server().streaming(service, request).await
}

fn open(
    master: Arc<Master>,
    request: Request<Streaming<Reports>>,
) -> Result<Response<Messages>, Status> {
    let token = request.metadata().get(TOKEN_HEADER).and_then(|it| it.to_str().ok());
    let session = token.and_then(agent_health::verify);
    let session = session.ok_or_else(|| Status::permission_denied("invalid feed token"))?;
    let attached = master.streams.attach_feed(session);
    let (agent, session_end) =
        attached.ok_or_else(|| Status::unavailable("the agent is not registered"))?;
    let mut published = master.feed.published.subscribe();
    published.mark_changed();
    let ((number, new_orders), reports) = (master.feed.open(agent), request.into_inner());
    let probes = master.feed.probes.subscribe();
    let feed = Box::new(OpenFeed {
        master,
        session,
        agent,
        number,
        reports,
        published,
        probes,
        new_orders,
        session_end,
        orders: None,
        lease_orders: None,
        sent: None,
    });
    let messages = futures::stream::unfold(feed, |mut feed| async move {
        let message = codec::encode_update(feed.next().await?);
        Some((Ok(message), feed))
    });
    Ok(Response::new(Box::pin(messages)))
}

struct OpenFeed {
    master: Arc<Master>,
    session: Session,
    agent: AgentId,
    number: u64,
    reports: Streaming<Reports>,
    published: watch::Receiver<Published>,
    probes: watch::Receiver<BTreeMap<String, Probe>>,
    new_orders: Arc<Notify>,
    session_end: oneshot::Receiver<()>,
    /// The orders that were sent last.
    orders: Option<Orders>,
    lease_orders: Option<task_lease::Orders>,
    sent: Option<View>,
}

impl OpenFeed {
    fn current_orders(&self) -> Option<Orders> {
        let all = self.master.feed.assignments();
        (all.term == self.session.0 >> 32)
            .then(|| all.orders.get(&self.agent).cloned().unwrap_or_default())
    }

    fn current_lease_orders(&self) -> Option<task_lease::Orders> {
        let all = self.master.feed.leases();
        (all.term == self.session.0 >> 32)
            .then(|| all.orders.get(&self.agent).cloned().unwrap_or_default())
    }

    /// Returns what has changed since the previous update.
    fn update(&mut self, published: &Published) -> Update {
        let view =
            View { probes: self.probes.borrow_and_update().clone(), ..published.view(self.agent) };
        let (change, orders) = (view.change_since(self.sent.as_ref()), self.current_orders());
        let volume_orders = orders.clone().filter(|_| orders != self.orders);
        (self.sent, self.orders) = (Some(view), orders);
        let current = self.current_lease_orders();
        let lease_orders = current.clone().filter(|_| current != self.lease_orders);
        self.lease_orders = current;
        Update { change, volume_orders, lease_orders }
    }

    /// Receives reports until there is a message to send. Returns `None` once the session has ended.
    async fn next(&mut self) -> Option<Update> {
        loop {
            let has_changed = tokio::select! {
                changed = self.published.changed() => changed.ok().map(|()| true)?,
                () = self.new_orders.notified() => self.current_orders() != self.orders || self.current_lease_orders() != self.lease_orders,
                changed = self.probes.changed() => changed.ok().map(|()| true)?,
                reports = self.reports.message() => {
                    self.master.feed.receive(self.agent, self.number, reports.ok()??);
                    false
                }
                _ = &mut self.session_end => return None,
            };
            if !self.master.streams.is_open(self.session) {
                return None;
            }
            if has_changed {
                let published = self.published.borrow_and_update().clone();
                // A session belongs to one term. Until that term's table is complete, the agent keeps its own.
                if published.term == self.session.0 >> 32 {
                    return Some(self.update(&published));
                }
            }
        }
    }
}

impl Drop for OpenFeed {
    fn drop(&mut self) {
        self.master.feed.close(self.agent, self.number);
    }
}
