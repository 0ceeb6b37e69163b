//! Rejects the Mesolith agents that are too old to use the [channel](agent_channel), with a message that they log.

use std::sync::Arc;

use futures::StreamExt;
use futures::stream::{self, BoxStream};
use protocol::agents::agents_server::{Agents, AgentsServer};
use protocol::agents::{FromAgent, Hello, ToAgent, from_agent};
use tonic::{Request, Response, Status, Streaming};

use super::agents::{address, not_leader, reject};
use super::http::Peer;
use crate::quorum::leadership::LeaderStatus;
use crate::service::master::Master;

/// The gRPC method with which such an agent registers.
pub(crate) const PATH: &str = "/mesolith.agents.Agents/Session";

const REASON: &str = "the agent is older than release 0.5.0, the oldest that this master supports; install the \
    masters' release on its host and restart the agent, which keeps its tasks";

pub(crate) struct Rejection(Arc<Master>);

pub(crate) fn server(master: Arc<Master>) -> AgentsServer<Rejection> {
    protocol::rpc::agents_server(Rejection(master))
}

#[tonic::async_trait]
impl Agents for Rejection {
    type SessionStream = BoxStream<'static, Result<ToAgent, Status>>;

    async fn session(
        &self,
        request: Request<Streaming<FromAgent>>,
    ) -> Result<Response<Self::SessionStream>, Status> {
        let (master, peer) = (&self.0, request.extensions().get::<Peer>().copied());
        let mut incoming = request.into_inner();
        // The Hello only identifies the agent in the log. Without authentication, a large one is not read.
        let first = tokio::time::timeout(master.config.agent_ping_timeout, incoming.message());
        let hello = match first.await {
            Ok(Ok(Some(FromAgent { message: Some(from_agent::Message::Hello(hello)) }))) => hello,
            _ => Hello::default(),
        };
        let response = match master.leadership.now() {
            LeaderStatus::Leading(_) => reject(master, &address(peer, &hello), &hello, &REASON),
            // During an upgrade, the leader may still admit the agent.
            leader_status => not_leader(master, leader_status),
        };
        Ok(Response::new(stream::iter([Ok(ToAgent { message: Some(response) })]).boxed()))
    }
}
