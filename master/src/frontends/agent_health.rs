//! The gRPC service with which agents report whether they can run tasks.

use std::sync::Arc;

use prost::Message;
use protocol::agents::agent_health_server::{AgentHealth, AgentHealthServer};
use protocol::agents::{HealthFault, HealthReport, HealthReported};
use protocol::rpc;
use statemachine::Session;
use tonic::metadata::MetadataMap;
use tonic::{Request, Response, Status};

use crate::service::master::Master;
use crate::sessions::token;
pub(super) use crate::sessions::token::verify;

/// The path prefix of the service.
pub(crate) const PATH: &str = "/mesolith.agents.AgentHealth/";

const REPORT_BYTES_MAX: usize = 16 << 10;
const CAUSE_CHARS_MAX: usize = 40;
const MESSAGE_CHARS_MAX: usize = 500;

#[derive(Clone, Debug)]
pub(crate) struct HealthService(Arc<Master>);

pub(crate) fn server(master: Arc<Master>) -> AgentHealthServer<HealthService> {
    AgentHealthServer::new(HealthService(master)).max_decoding_message_size(REPORT_BYTES_MAX)
}

#[tonic::async_trait]
impl AgentHealth for HealthService {
    async fn report(
        &self,
        request: Request<HealthReport>,
    ) -> Result<Response<HealthReported>, Status> {
        let HealthReport { token, fault } = request.into_inner();
        let session =
            verify(&token).ok_or_else(|| Status::permission_denied("invalid health token"))?;
        record(&self.0, session, fault);
        Ok(Response::new(HealthReported {}))
    }
}

/// Returns the fault with which an agent opens its session.
pub(super) fn initial_fault(request: &MetadataMap) -> Option<HealthFault> {
    HealthFault::decode(request.get_bin(rpc::FAULT_HEADER)?.to_bytes().ok()?).ok()
}

/// Adds the token that lets only this session's agent report for it.
pub(super) fn add_token(response: &mut MetadataMap, session: Session) {
    if let Ok(token) = token::of(session).parse::<tonic::metadata::AsciiMetadataValue>() {
        response.insert(agent_channel::rpc::TOKEN_HEADER, token.clone());
        response.insert(rpc::HEALTH_TOKEN_HEADER, token);
    }
}

/// Replaces a session's fault.
pub(super) fn record(master: &Master, session: Session, fault: Option<HealthFault>) {
    let fault = fault.map(|HealthFault { cause, message }| HealthFault {
        // It becomes a metric label and part of a metric name.
        cause: cause
            .chars()
            .filter(|it| it.is_ascii_alphanumeric() || *it == '_')
            .take(CAUSE_CHARS_MAX)
            .collect(),
        message: message.chars().filter(|it| !it.is_control()).take(MESSAGE_CHARS_MAX).collect(),
    });
    master.agent_faults.set(session, fault, |it| master.streams.is_open(it));
}
