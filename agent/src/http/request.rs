//! Parses requests and enforces their size and time limits.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http::header::{ACCEPT, CONTENT_ENCODING, CONTENT_TYPE, HeaderName};
use http::{Method, Request, StatusCode};
use http_body_util::BodyExt;
use hyper::body::{Body as _, Incoming};
use protocol::json::{self, JsonError, JsonMessage};
use protocol::media::{self, ContentType, DecodeError, RECORDIO};
use protocol::pb::{Checked, ProtobufError};
use protocol_server::http::gzip::{self, DecompressError};
use protocol_server::limits::PendingBody;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::bodies::BodyBudget;
use super::reply::{self, Reply};

/// Maximum body sizes. An executor's is larger, since it resubscribes with all unacknowledged updates in one call.
const BODY_LIMIT_BYTES: usize = 16 << 20;
const EXECUTOR_BODY_LIMIT_BYTES: usize = 64 << 20;
const JSON_BYTES_MAX: usize = 2 << 20;
/// Larger bodies, and compressed ones, are decoded one at a time, since decoding multiplies their size.
const SMALL_BYTES: usize = 16 << 10;
static LARGE: Semaphore = Semaphore::const_new(1);
static COMPRESSED: Semaphore = Semaphore::const_new(1);
/// Maximum pause between two chunks of a body.
const BODY_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum number of query parameters.
const QUERY_LIMIT: usize = 64;

/// The media types of the records in a streaming request and response.
pub(super) const MESSAGE_CONTENT_TYPE: HeaderName = HeaderName::from_static("message-content-type");
const MESSAGE_ACCEPT: HeaderName = HeaderName::from_static("message-accept");

/// The named values of a query.
#[derive(Debug)]
pub(super) struct Query(Vec<(String, String)>);

impl Query {
    pub(super) fn of<B>(request: &Request<B>) -> Self {
        Self::parse(request.uri().query().unwrap_or_default())
    }

    fn parse(query: &str) -> Self {
        Self(protocol_server::http::query::pairs(query).take(QUERY_LIMIT).collect())
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
    }
}

fn header<'a, B>(request: &'a Request<B>, name: &HeaderName) -> Option<&'a str> {
    // A value that is not text matches no supported value.
    request.headers().get(name).map(|value| value.to_str().unwrap_or("?"))
}

/// A decoded call and the format of its response.
#[derive(Debug)]
pub(super) struct PostedCall<M> {
    pub(super) call: M,
    pub(super) response_type: ContentType,
    /// Set if the client accepts only a stream of such records.
    pub(super) records_as: Option<ContentType>,
    /// The call's share of the memory budget, held until it is dropped.
    _part: BodyBudget,
}

/// Whether an endpoint supports streaming, which determines the media types in its errors.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Streams {
    /// It accepts only single messages.
    None,
    /// Some of its calls are streams.
    Some,
}

/// Reads a call. Checks the method, content type, body and `Accept` header, in the order of Mesos.
pub(super) async fn read_call<M>(
    request: Request<Incoming>,
    streams: Streams,
) -> Result<PostedCall<M>, Box<Reply>>
where
    M: JsonMessage + Checked + prost::Message + Default + 'static,
{
    if request.method() != Method::POST {
        return Err(Box::new(reply::only_post(request.method())));
    }
    let content_type = content_type(&request, streams)?;
    let accept = header(&request, &ACCEPT).map(str::to_owned);
    let record_accept = header(&request, &MESSAGE_ACCEPT).map(str::to_owned);
    let compressed = header(&request, &CONTENT_ENCODING) == Some("gzip");
    let (evicted, pending_body) = (eviction_token(&request), pending_body(&request));
    let mut part = BodyBudget::new(evicted.clone());
    let limit = match streams {
        Streams::None => EXECUTOR_BODY_LIMIT_BYTES,
        Streams::Some => BODY_LIMIT_BYTES,
    };
    let body = tokio::select! {
        body = read_body(request.into_body(), limit, &mut part) => body?,
        // The connection was evicted to free memory or a slot.
        () = evicted.cancelled() => {
            let message = "The agent is low on memory or connections; retry later";
            return Err(Box::new(reply::text(StatusCode::SERVICE_UNAVAILABLE, message)));
        }
    };
    pending_body.received();
    let decode = move |body: &[u8]| {
        content_type.decode(body).map_err(|error| Box::new(undecodable::<M>(body, &error)))
    };
    let (call, part) = if body.len() <= SMALL_BYTES && !compressed {
        (decode(&body)?, part)
    } else {
        let permit = if compressed { COMPRESSED.acquire().await } else { LARGE.acquire().await };
        let read = move || {
            let _permit = permit;
            let body = if compressed { gunzip(&body, limit)? } else { body };
            part.set(body.len());
            Ok::<_, Box<Reply>>((decode(&body)?, part))
        };
        let read = tokio::task::spawn_blocking(read).await;
        read.map_err(|_| Box::new(reply::bad_request("Cannot read the request body")))??
    };
    let response_type = ContentType::accepted_by(accept.as_deref());
    let is_stream = streams == Streams::Some
        && response_type.is_none()
        && media::accepts(accept.as_deref(), RECORDIO);
    if is_stream {
        let records_as = ContentType::accepted_by(record_accept.as_deref());
        let response_type = records_as.ok_or_else(|| {
            let message =
                "Expecting 'Message-Accept' to allow application/json or application/x-protobuf";
            Box::new(reply::text(StatusCode::NOT_ACCEPTABLE, message))
        })?;
        return Ok(PostedCall { call, response_type, records_as, _part: part });
    }
    let response_type = response_type.ok_or_else(|| Box::new(unacceptable(streams)))?;
    if streams == Streams::Some && record_accept.is_some() {
        let message = "Expecting 'Message-Accept' to be not set for non-streaming responses";
        return Err(Box::new(reply::text(StatusCode::NOT_ACCEPTABLE, message)));
    }
    Ok(PostedCall { call, response_type, records_as: None, _part: part })
}

/// Returns the record type of a streaming request, or `None` for other requests.
pub(super) fn record_type<B>(request: &Request<B>) -> Option<Result<ContentType, Box<Reply>>> {
    if request.method() != Method::POST || header(request, &CONTENT_TYPE) != Some(RECORDIO) {
        return None;
    }
    Some(match header(request, &MESSAGE_CONTENT_TYPE) {
        None => Err(Box::new(reply::bad_request(
            "Expecting 'Message-Content-Type' to be set for streaming requests",
        ))),
        Some(name) => ContentType::from_header(name).ok_or_else(|| {
            Box::new(reply::text(
                StatusCode::UNSUPPORTED_MEDIA_TYPE,
                "Expecting 'Message-Content-Type' of application/json or application/x-protobuf",
            ))
        }),
    })
}

fn content_type<B>(request: &Request<B>, streams: Streams) -> Result<ContentType, Box<Reply>> {
    let reject = |status, message: &str| Box::new(reply::text(status, message));
    let Some(name) = header(request, &CONTENT_TYPE) else {
        return Err(reject(StatusCode::BAD_REQUEST, "Expecting 'Content-Type' to be present"));
    };
    let unsupported = StatusCode::UNSUPPORTED_MEDIA_TYPE;
    if let Some(supported) = ContentType::from_header(name) {
        if streams == Streams::Some && request.headers().contains_key(&MESSAGE_CONTENT_TYPE) {
            let message =
                "Expecting 'Message-Content-Type' to be not set for non-streaming requests";
            return Err(reject(unsupported, message));
        }
        return Ok(supported);
    }
    match streams {
        Streams::Some => Err(reject(
            unsupported,
            "Expecting 'Content-Type' of application/json or application/x-protobuf \
             or application/recordio",
        )),
        Streams::None => Err(reject(
            unsupported,
            "Expecting 'Content-Type' of application/json or application/x-protobuf",
        )),
    }
}

fn unacceptable(streams: Streams) -> Reply {
    let message = match streams {
        Streams::Some => {
            "Expecting 'Accept' to allow application/json or application/x-protobuf \
             or application/recordio"
        }
        Streams::None => {
            "Expecting 'Accept' to allow 'application/x-protobuf' or 'application/json'"
        }
    };
    reply::text(StatusCode::NOT_ACCEPTABLE, message)
}

/// Returns the handle that marks the body as received, which protects the connection from eviction.
pub(super) fn pending_body<B>(request: &Request<B>) -> PendingBody {
    request.extensions().get::<PendingBody>().cloned().unwrap_or_default()
}

/// Returns the token that evicts the request's connection.
pub(super) fn eviction_token<B>(request: &Request<B>) -> CancellationToken {
    request.extensions().get::<CancellationToken>().cloned().unwrap_or_default()
}

/// Receives a body in JSON.
pub(super) async fn read_json<T: serde::de::DeserializeOwned>(
    request: Request<Incoming>,
) -> Result<T, Box<Reply>> {
    let (mut part, pending_body) =
        (BodyBudget::new(eviction_token(&request)), pending_body(&request));
    let body = read_body(request.into_body(), JSON_BYTES_MAX, &mut part).await?;
    pending_body.received();
    serde_json::from_slice(&body).map_err(|error| Box::new(reply::bad_request(error.to_string())))
}

async fn read_body(
    mut body: Incoming,
    limit: usize,
    part: &mut BodyBudget,
) -> Result<Bytes, Box<Reply>> {
    let mut buffer = BytesMut::new();
    // A declared length above the limit is rejected without reading.
    let mut is_too_large = body.size_hint().lower() > limit as u64;
    while !is_too_large {
        let frame = match timeout(BODY_TIMEOUT, body.frame()).await {
            Ok(Some(Ok(frame))) => frame,
            Ok(None) => return Ok(buffer.freeze()),
            Ok(Some(Err(error))) => {
                return Err(Box::new(reply::bad_request(format!(
                    "The request body was interrupted: {error}"
                ))));
            }
            Err(_) => {
                let message = "Timed out reading the request body";
                return Err(Box::new(reply::text(StatusCode::REQUEST_TIMEOUT, message)));
            }
        };
        let Ok(data) = frame.into_data() else { continue };
        buffer.extend_from_slice(&data);
        part.set(buffer.len());
        is_too_large = buffer.len() > limit;
    }
    Err(Box::new(too_large(body, limit)))
}

/// Decompresses a gzip body up to the limit, since a few bytes can expand to gigabytes.
fn gunzip(body: &[u8], limit: usize) -> Result<Bytes, Box<Reply>> {
    gzip::decompress(body, limit).map(Bytes::from).map_err(|error| {
        Box::new(match error {
            DecompressError::TooLarge => limit_exceeded(limit),
            DecompressError::Invalid(_) => reply::bad_request(error.to_string()),
        })
    })
}

/// Returns 413 and discards the rest of the body. Closing with unread data would reset the connection before the client
/// sees the response.
fn too_large(mut body: Incoming, limit: usize) -> Reply {
    let rest = async move { while let Some(Ok(_)) = body.frame().await {} };
    tokio::spawn(timeout(BODY_TIMEOUT, rest));
    limit_exceeded(limit)
}

fn limit_exceeded(limit: usize) -> Reply {
    let message = format!("The body is larger than {limit} bytes");
    reply::text(StatusCode::PAYLOAD_TOO_LARGE, message)
}

/// Describes a decoding error as Mesos does. Its agent adds no prefix to conversion errors.
fn undecodable<M: JsonMessage>(body: &[u8], error: &DecodeError) -> Reply {
    reply::bad_request(match error {
        DecodeError::Json(JsonError::Parse(text)) => {
            format!("Failed to parse body into JSON: {text}")
        }
        DecodeError::Json(JsonError::Convert(text)) => json::explain::<M>(body, text),
        DecodeError::Protobuf(ProtobufError::Missing(text)) => text.clone(),
        DecodeError::Protobuf(_) => "Failed to parse body into a protobuf object".to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queries_are_decoded() {
        let query = Query::parse("path=%2Fa%20b&offset=3&x&path=no&plus=a+b&bad=%zz%");
        assert_eq!(query.get("path"), Some("/a b"));
        assert_eq!(query.get("offset"), Some("3"));
        assert_eq!(query.get("x"), Some(""));
        assert_eq!(query.get("plus"), Some("a b"));
        assert_eq!(query.get("bad"), Some("%zz%"));
        assert_eq!(query.get("absent"), None);
    }

    fn check_decompressed(compressed: &[u8], expected: Result<usize, StatusCode>) {
        let decompressed = gunzip(compressed, BODY_LIMIT_BYTES)
            .map(|body| body.len())
            .map_err(|reply| reply.status());
        assert_eq!(decompressed, expected);
    }

    fn compressed_zeros(bytes: usize) -> Vec<u8> {
        gzip::compress(&vec![0; bytes])
    }

    #[test]
    fn body_limit_applies_after_decompression() {
        check_decompressed(&compressed_zeros(1000), Ok(1000));
        check_decompressed(&compressed_zeros(BODY_LIMIT_BYTES), Ok(BODY_LIMIT_BYTES));
        let bomb = compressed_zeros(BODY_LIMIT_BYTES + 1);
        assert!(bomb.len() < BODY_LIMIT_BYTES / 100, "a bomb is small");
        check_decompressed(&bomb, Err(StatusCode::PAYLOAD_TOO_LARGE));
        check_decompressed(b"no gzip at all", Err(StatusCode::BAD_REQUEST));
        let half = compressed_zeros(1000);
        check_decompressed(&half[..half.len() / 2], Err(StatusCode::BAD_REQUEST));
    }
}
