//! `POST /api/v1/scheduler`: the HTTP front end of the scheduler service.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{ACCEPT, CONTENT_TYPE, HeaderName, HeaderValue};
use http::request::Parts;
use http::{HeaderMap, Method, Response, StatusCode};
use prost::Message;
use protocol::json::JsonMessage;
use protocol::media::{ContentType, DecodeError};
use protocol::pb::Checked;
use protocol::v1::scheduler::call::Type;

use super::stream;
use crate::frontends::http::body::{ApiError, Body, status};
use crate::frontends::http::{caller, leader};
use crate::frontends::transport::Socket;
use crate::service::master::Master;
use crate::service::scheduler::{self, CallError, Client, ValidCall, events};
use crate::service::takeover;
use crate::sessions::streams::Encoding;

/// The header that ties calls to a subscription.
const STREAM_ID: HeaderName = HeaderName::from_static("mesos-stream-id");
/// The connection timeout of a scheduler that runs in the cluster, where a standby may wait for its framework.
const IDENTITY_ACK_TIMEOUT: Duration = Duration::from_secs(15);

/// Handles one call. The checks run in the same order as in Mesos.
pub(crate) async fn handle(
    master: &Arc<Master>,
    parts: &Parts,
    body: Bytes,
) -> Result<Response<Body>, ApiError> {
    let term = leader::leading(master, &parts.uri)?;
    let client = Client { term, principal: caller::authenticated(parts), pid: None };
    let call = scheduler::validate(master, client, read_call(parts, &body)?, body.len())?;
    let code = match call.r#type() {
        // Boxed because this future is large and SUBSCRIBE is rare.
        Type::Subscribe => return Box::pin(subscribe(master, client, parts, call)).await,
        Type::UpdateFramework => StatusCode::OK,
        _ => StatusCode::ACCEPTED,
    };
    let stream_id = parts.headers.get(STREAM_ID).map(HeaderValue::as_bytes);
    if let Some(pending) = scheduler::submit(master, client, stream_id, call).await? {
        pending.committed().await?;
    }
    Ok(status(code))
}

async fn subscribe(
    master: &Arc<Master>,
    client: Client<'_>,
    parts: &Parts,
    call: ValidCall,
) -> Result<Response<Body>, ApiError> {
    if let Some(obstacle) = takeover::framework_obstacle(master) {
        return Err(ApiError::Unavailable(format!("Cannot subscribe: {obstacle}")));
    }
    let content_type = accepted(&parts.headers)?;
    if parts.headers.contains_key(STREAM_ID) {
        let text = "Subscribe calls should not include the 'Mesos-Stream-Id' header".to_owned();
        return Err(ApiError::BadRequest(text));
    }
    let (stream_id, encoding) = (scheduler::new_stream_id(), Encoding::RecordIo(content_type));
    let opened = scheduler::subscribe(master, client, &stream_id, encoding, call).await?;
    if let Some(socket) = parts.extensions.get::<Socket>() {
        let timeout = master.config.scheduler_connection_timeout;
        let is_identity = caller::permissions(master, parts).identity_of().is_some();
        socket.require_acks(if is_identity { timeout.min(IDENTITY_ACK_TIMEOUT) } else { timeout });
    }
    let heartbeat = encoding.encode(&events::heartbeat());
    let mut response = stream::response(master, opened, content_type, ([], heartbeat));
    if let Ok(stream_id) = HeaderValue::from_str(&stream_id) {
        response.headers_mut().insert(STREAM_ID, stream_id);
    }
    Ok(response)
}

impl From<CallError> for ApiError {
    fn from(error: CallError) -> Self {
        let text = error.to_string();
        match error {
            CallError::Invalid(_) | CallError::WrongStream(_) => Self::BadRequest(text),
            CallError::Forbidden(_) => Self::Forbidden(text),
            CallError::Unsupported(_) => Self::NotImplemented(text),
            CallError::RateLimited { retry_after, .. } => Self::TooMany(retry_after, text),
            CallError::Rejected(rejection) => rejection.into(),
            CallError::LeadershipLost => Self::OutcomeUnknown,
        }
    }
}

/// Decodes a scheduler or operator call: checks the method, the content type, then the body.
pub(crate) fn read_call<M>(parts: &Parts, body: &[u8]) -> Result<M, ApiError>
where
    M: JsonMessage + Checked + Message + Default,
{
    if parts.method != Method::POST {
        return Err(ApiError::MethodNotAllowed("POST", parts.method.to_string()));
    }
    let Some(content_type) = parts.headers.get(CONTENT_TYPE) else {
        let text = "Expecting 'Content-Type' to be present".to_owned();
        return Err(ApiError::BadRequest(text));
    };
    let content_type = content_type.to_str().ok().and_then(ContentType::from_header);
    let content_type = content_type.ok_or(ApiError::UnsupportedMediaType)?;
    content_type.decode(body).map_err(|error| {
        ApiError::BadRequest(match error {
            DecodeError::Json(protocol::json::JsonError::Parse(cause)) => {
                format!("Failed to parse body into JSON: {cause}")
            }
            DecodeError::Json(protocol::json::JsonError::Convert(cause)) => {
                let cause = protocol::json::explain::<M>(body, &cause);
                format!("Failed to convert JSON into Call protobuf: {cause}")
            }
            DecodeError::Protobuf(cause) => {
                format!("Failed to parse body into Call protobuf: {cause}")
            }
        })
    })
}

/// Selects the content type of the response.
pub(crate) fn accepted(headers: &HeaderMap) -> Result<ContentType, ApiError> {
    let accept = headers.get(ACCEPT).map(|accept| accept.to_str().unwrap_or_default());
    ContentType::accepted_by(accept).ok_or(ApiError::NotAcceptable)
}
