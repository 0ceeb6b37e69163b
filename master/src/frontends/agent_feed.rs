//! The gRPC method that streams the feed to a registered agent, and receives its reports.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use backup::orders::{self, Orders};
use futures::Stream;
use network::feed::{REPORT_BYTES_MAX, TOKEN_HEADER, TOPICS_MAX, Table};
use statemachine::{AgentId, Session};
use tokio::sync::watch;
use tonic::server::Grpc;
use tonic::{Request, Response, Status, Streaming};
use tonic_prost::ProstCodec;

use super::agent_health;
use super::transport::GrpcUpload;
use crate::service::feed::{Assignments, Published};
use crate::service::master::Master;

/// How often an idle feed checks that its session is open.
const SESSION_INTERVAL: Duration = Duration::from_secs(2);

type Messages = Pin<Box<dyn Stream<Item = Result<Vec<u8>, Status>> + Send>>;

/// Serves one call.
pub(crate) async fn handle(
    master: Arc<Master>,
    request: http::Request<GrpcUpload>,
) -> http::Response<tonic::body::Body> {
    let service = tower::service_fn(move |request: Request<Streaming<Vec<u8>>>| {
        std::future::ready(open(master.clone(), request))
    });
    let mut server = Grpc::new(ProstCodec::<Vec<u8>, Vec<u8>>::default())
        .max_decoding_message_size(TOPICS_MAX * REPORT_BYTES_MAX);
    server.streaming(service, request).await
}

fn open(
    master: Arc<Master>,
    request: Request<Streaming<Vec<u8>>>,
) -> Result<Response<Messages>, Status> {
    let token = request.metadata().get(TOKEN_HEADER).and_then(|it| it.to_str().ok());
    let session = token.and_then(agent_health::verify);
    let session = session.ok_or_else(|| Status::permission_denied("invalid feed token"))?;
    let agent = master.streams.agent(session);
    let agent = agent.ok_or_else(|| Status::unavailable("the agent is not registered"))?;
    let mut published = master.feed.published.subscribe();
    published.mark_changed();
    let (number, reports) = (master.feed.open(agent), request.into_inner());
    let assignments = master.feed.assignments.subscribe();
    let feed = OpenFeed {
        master,
        session,
        agent,
        number,
        reports,
        published,
        assignments,
        orders: None,
        sent: None,
    };
    let messages = futures::stream::unfold(feed, |mut feed| async move {
        let message = feed.next().await?;
        Some((Ok(message), feed))
    });
    Ok(Response::new(Box::pin(messages)))
}

struct OpenFeed {
    master: Arc<Master>,
    session: Session,
    agent: AgentId,
    number: u64,
    reports: Streaming<Vec<u8>>,
    published: watch::Receiver<Published>,
    assignments: watch::Receiver<Arc<Assignments>>,
    /// The orders in `sent`.
    orders: Option<Orders>,
    sent: Option<Table>,
}

impl OpenFeed {
    fn current_orders(&self) -> Option<Orders> {
        let all = self.assignments.borrow();
        (all.term == self.session.0 >> 32)
            .then(|| all.orders.get(&self.agent).cloned().unwrap_or_default())
    }

    /// Receives reports until there is a message to send. Returns `None` once the session has ended.
    async fn next(&mut self) -> Option<Vec<u8>> {
        loop {
            let has_changed = tokio::select! {
                changed = self.published.changed() => changed.ok().map(|()| true)?,
                changed = self.assignments.changed() => changed.ok().map(|()| self.current_orders() != self.orders)?,
                message = self.reports.message() => {
                    let reports = serde_json::from_slice(&message.ok()??).ok()?;
                    self.master.feed.receive(self.agent, self.number, reports);
                    false
                }
                () = tokio::time::sleep(SESSION_INTERVAL) => false,
            };
            if !self.master.streams.is_open(self.session) {
                return None;
            }
            if has_changed {
                let published = self.published.borrow_and_update().clone();
                // A session belongs to one term. Until that term's table is complete, the agent keeps its own.
                if published.term == self.session.0 >> 32 {
                    let mut view = published.view(self.agent);
                    self.orders = self.current_orders();
                    if let Some(own) = &self.orders {
                        view.table.set(orders::KEY, own);
                    }
                    let message = view.encode_since(self.sent.as_ref());
                    self.sent = Some(view.table);
                    return Some(message);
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
