//! Reports the agent's fault to the leader, which does not offer the agent while it has one.

use std::time::Duration;

use prost::Message;
use protocol::agents::agent_health_client::AgentHealthClient;
use protocol::agents::{HealthFault, HealthReport};
use protocol::rpc;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tonic::Request;
use tonic::metadata::{MetadataMap, MetadataValue};

const REPORT_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Reports the fault for the duration of one session.
#[derive(Debug)]
pub(super) struct HealthReporter {
    pub(super) channel: rpc::Channel,
    pub(super) fault: watch::Receiver<Option<HealthFault>>,
}

impl HealthReporter {
    /// Adds the current fault to a session request, so that the agent is not offered before its first report.
    pub(super) fn attach<T>(&mut self, mut request: Request<T>) -> Request<T> {
        if let Some(fault) = &*self.fault.borrow_and_update() {
            let value = MetadataValue::from_bytes(&fault.encode_to_vec());
            request.metadata_mut().insert_bin(rpc::FAULT_HEADER, value);
        }
        request
    }

    /// Reports each later change. Never returns. Without a token in `response`, it reports nothing.
    pub(super) async fn run<T>(mut self, response: MetadataMap) -> T {
        let token = response.get(rpc::HEALTH_TOKEN_HEADER).and_then(|it| it.to_str().ok());
        let mut client = AgentHealthClient::new(self.channel);
        while let Some(token) = token
            && self.fault.changed().await.is_ok()
        {
            let fault = self.fault.borrow_and_update().clone();
            let report = client.report(HealthReport { token: token.to_owned(), fault });
            if !matches!(timeout(REPORT_TIMEOUT, report).await, Ok(Ok(_))) {
                tracing::debug!("cannot report the agent's health; retrying");
                self.fault.mark_changed();
                sleep(RETRY_INTERVAL).await;
            }
        }
        std::future::pending().await
    }
}
