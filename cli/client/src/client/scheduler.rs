//! Client of the v1 scheduler API.

use protocol::json;
use protocol::v1::scheduler::{Call, call};
use protocol::v1::{FrameworkId, FrameworkInfo};

use super::address::Address;
use super::events::EventStream;
use super::http::{self as wire, HttpError};
use super::leader::{Leader, LeaderError};

const PATH: &str = "/api/v1/scheduler";
const STREAM_ID: &str = "mesos-stream-id";

/// Why a scheduler call failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CallError {
    #[error(transparent)]
    Leader(#[from] LeaderError),
    /// The connection failed, so the call may or may not have been accepted.
    #[error(transparent)]
    Http(#[from] HttpError),
    #[error("the master rejected the call with status {status}: {text}")]
    Rejected { status: u16, text: String },
}

/// A framework's open subscription with one leader.
#[derive(Debug)]
pub(crate) struct Subscription {
    address: Address,
    stream_id: String,
}

impl Leader {
    /// Subscribes a framework, or resubscribes it if `info.id` is set. The first event carries its id.
    pub(crate) async fn subscribe(
        &self,
        info: &FrameworkInfo,
    ) -> Result<(Subscription, EventStream), CallError> {
        let request = Call {
            r#type: Some(call::Type::Subscribe.into()),
            framework_id: info.id.clone(),
            subscribe: Some(call::Subscribe {
                framework_info: info.clone(),
                ..call::Subscribe::default()
            }),
            ..Call::default()
        };
        let headers = [("content-type", "application/json"), ("accept", "application/json")];
        let (address, reply) = self.post(PATH, &headers, &json::to_vec(&request)).await?;
        if !reply.status().is_success() {
            return Err(rejection(&address, reply).await);
        }
        let stream_id = reply.headers().get(STREAM_ID).and_then(|value| value.to_str().ok());
        let stream_id = stream_id.unwrap_or_default().to_owned();
        Ok((Subscription { address, stream_id }, EventStream::new(reply.into_body())))
    }
}

impl Subscription {
    /// Sends a call, filling in `call.framework_id`.
    pub(crate) async fn call(
        &self,
        framework: &FrameworkId,
        mut call: Call,
    ) -> Result<(), CallError> {
        call.framework_id = Some(framework.clone());
        let headers = [
            ("content-type", "application/json"),
            ("accept", "application/json"),
            (STREAM_ID, &self.stream_id),
        ];
        let reply = wire::post(&self.address, PATH, &headers, json::to_vec(&call)).await?;
        if reply.status().is_success() {
            Ok(())
        } else {
            Err(rejection(&self.address, reply).await)
        }
    }
}

async fn rejection(address: &Address, reply: wire::HttpResponse) -> CallError {
    let status = reply.status().as_u16();
    match wire::body(address, reply).await {
        Ok(text) => {
            CallError::Rejected { status, text: String::from_utf8_lossy(&text).trim().to_owned() }
        }
        Err(error) => error.into(),
    }
}
