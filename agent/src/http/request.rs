//! Parses requests and enforces their size and time limits.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http::header::{ACCEPT, CONTENT_ENCODING, CONTENT_TYPE, HeaderName};
use http::{Method, Request, StatusCode};
use http_body_util::BodyExt;
use hyper::body::{Body as _, Incoming};
use protocol::json::{JsonError, JsonMessage};
use protocol::media::{self, ContentType, DecodeError, RECORDIO};
use protocol::pb::{Checked, ProtobufError};
use protocol_server::http::gzip::{self, DecompressError};
use protocol_server::limits::PendingBody;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::bodies::Part;
use super::reply::{self, Reply};

/// Largest body, and that of executors: one that subscribes again sends all its unacknowledged updates in one.
const BODY_LIMIT_BYTES: usize = 16 << 20;
const EXECUTOR_BODY_LIMIT_BYTES: usize = 64 << 20;
/// Larger ones are read one after the other, and so are packed ones: what they stand for takes many times their size.
const SMALL_BYTES: usize = 16 << 10;
static LARGE: Semaphore = Semaphore::const_new(1);
static PACKED: Semaphore = Semaphore::const_new(1);
/// How long a body may pause.
const BODY_TIMEOUT: Duration = Duration::from_secs(60);
/// Parameters of one query.
const QUERY_LIMIT: usize = 64;

/// How the records of a stream are written, and how those of the answer are to be (semantics 277).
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
        self.0.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }
}

fn header<'a, B>(request: &'a Request<B>, name: &HeaderName) -> Option<&'a str> {
    // A value that is not text is none that we know.
    request.headers().get(name).map(|value| value.to_str().unwrap_or("?"))
}

/// A call as it came, and how it is to be answered.
#[derive(Debug)]
pub(super) struct PostedCall<M> {
    pub(super) call: M,
    pub(super) answer_as: ContentType,
    /// Set if the client takes nothing but a stream of such records.
    pub(super) records_as: Option<ContentType>,
    /// What the call takes in memory, for as long as it is kept.
    _part: Part,
}

/// Which media types an endpoint names when it refuses another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Streams {
    /// It knows messages only.
    None,
    /// Some of its calls are streams (semantics 276).
    Some,
}

/// Reads a call: method, content type, body, accepted answer, in the order of Mesos's own checks.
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
    let packed = header(&request, &CONTENT_ENCODING) == Some("gzip");
    let (leave, coming) = (closing(&request), coming(&request));
    let part = Part::new(leave.clone());
    let limit = match streams {
        Streams::None => EXECUTOR_BODY_LIMIT_BYTES,
        Streams::Some => BODY_LIMIT_BYTES,
    };
    let body = tokio::select! {
        body = read_body(request.into_body(), limit, &part) => body?,
        // others need the memory at once
        () = leave.cancelled() => {
            let message = "The agent is low on memory or connections; retry later";
            return Err(Box::new(reply::text(StatusCode::SERVICE_UNAVAILABLE, message)));
        }
    };
    coming.received();
    let decode =
        move |body: &[u8]| content_type.decode(body).map_err(|error| Box::new(undecodable(&error)));
    let (call, part) = if body.len() <= SMALL_BYTES && !packed {
        (decode(&body)?, part)
    } else {
        let turn = if packed { PACKED.acquire().await } else { LARGE.acquire().await };
        let read = move || {
            let _turn = turn;
            let body = if packed { unpack(&body, limit)? } else { body };
            part.set(body.len());
            Ok::<_, Box<Reply>>((decode(&body)?, part))
        };
        let read = tokio::task::spawn_blocking(read).await;
        read.map_err(|_| Box::new(reply::bad_request("Cannot read the request body")))??
    };
    let answer_as = ContentType::accepted_by(accept.as_deref());
    let is_stream = streams == Streams::Some
        && answer_as.is_none()
        && media::accepts(accept.as_deref(), RECORDIO);
    if is_stream {
        let records_as = ContentType::accepted_by(record_accept.as_deref());
        let answer_as = records_as.ok_or_else(|| {
            let message =
                "Expecting 'Message-Accept' to allow application/json or application/x-protobuf";
            Box::new(reply::text(StatusCode::NOT_ACCEPTABLE, message))
        })?;
        return Ok(PostedCall { call, answer_as, records_as, _part: part });
    }
    let answer_as = answer_as.ok_or_else(|| Box::new(unacceptable(streams)))?;
    if streams == Streams::Some && record_accept.is_some() {
        let message = "Expecting 'Message-Accept' to be not set for non-streaming responses";
        return Err(Box::new(reply::text(StatusCode::NOT_ACCEPTABLE, message)));
    }
    Ok(PostedCall { call, answer_as, records_as: None, _part: part })
}

/// How the records of a request are written that is a stream of them; nothing if it is none.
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
    let refuse = |status, message: &str| Box::new(reply::text(status, message));
    let Some(name) = header(request, &CONTENT_TYPE) else {
        return Err(refuse(StatusCode::BAD_REQUEST, "Expecting 'Content-Type' to be present"));
    };
    let unsupported = StatusCode::UNSUPPORTED_MEDIA_TYPE;
    if let Some(known) = ContentType::from_header(name) {
        if streams == Streams::Some && request.headers().contains_key(&MESSAGE_CONTENT_TYPE) {
            let message =
                "Expecting 'Message-Content-Type' to be not set for non-streaming requests";
            return Err(refuse(unsupported, message));
        }
        return Ok(known);
    }
    match streams {
        Streams::Some => Err(refuse(
            unsupported,
            "Expecting 'Content-Type' of application/json or application/x-protobuf \
             or application/recordio",
        )),
        Streams::None => Err(refuse(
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

/// Tells the others who need a place that a request is here.
pub(super) fn coming<B>(request: &Request<B>) -> PendingBody {
    request.extensions().get::<PendingBody>().cloned().unwrap_or_default()
}

/// Has the connection of a request closed.
pub(super) fn closing<B>(request: &Request<B>) -> CancellationToken {
    request.extensions().get::<CancellationToken>().cloned().unwrap_or_default()
}

async fn read_body(mut body: Incoming, limit: usize, part: &Part) -> Result<Bytes, Box<Reply>> {
    let mut whole = BytesMut::new();
    // one that says so beforehand is not waited for
    let mut is_too_large = body.size_hint().lower() > limit as u64;
    while !is_too_large {
        let frame = match timeout(BODY_TIMEOUT, body.frame()).await {
            Ok(Some(Ok(frame))) => frame,
            Ok(None) => return Ok(whole.freeze()),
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
        whole.extend_from_slice(&data);
        part.set(whole.len());
        is_too_large = whole.len() > limit;
    }
    Err(Box::new(too_large(body, limit)))
}

/// Undoes gzip, and stops once there is more than a body may have: a few bytes can hold gigabytes.
fn unpack(body: &[u8], limit: usize) -> Result<Bytes, Box<Reply>> {
    gzip::decompress(body, limit).map(Bytes::from).map_err(|error| {
        Box::new(match error {
            DecompressError::TooLarge => larger(limit),
            DecompressError::Invalid(_) => reply::bad_request(error.to_string()),
        })
    })
}

/// Throws away what still comes: a connection that is closed with bytes unread is reset, and the client
/// that still writes never sees the answer.
fn too_large(mut body: Incoming, limit: usize) -> Reply {
    let rest = async move { while let Some(Ok(_)) = body.frame().await {} };
    tokio::spawn(timeout(BODY_TIMEOUT, rest));
    larger(limit)
}

fn larger(limit: usize) -> Reply {
    let message = format!("The body is larger than {limit} bytes");
    reply::text(StatusCode::PAYLOAD_TOO_LARGE, message)
}

/// What is wrong with a body, in the words of Mesos; an agent puts none before what does not
/// convert.
fn undecodable(error: &DecodeError) -> Reply {
    reply::bad_request(match error {
        DecodeError::Json(JsonError::Parse(text)) => {
            format!("Failed to parse body into JSON: {text}")
        }
        DecodeError::Json(JsonError::Convert(text))
        | DecodeError::Protobuf(ProtobufError::Missing(text)) => text.clone(),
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

    fn check_unpacked(packed: &[u8], expected: Result<usize, StatusCode>) {
        let unpacked =
            unpack(packed, BODY_LIMIT_BYTES).map(|body| body.len()).map_err(|reply| reply.status());
        assert_eq!(unpacked, expected);
    }

    fn packed_zeros(bytes: usize) -> Vec<u8> {
        gzip::compress(&vec![0; bytes])
    }

    #[test]
    fn a_packed_body_may_be_as_large_as_another() {
        check_unpacked(&packed_zeros(1000), Ok(1000));
        check_unpacked(&packed_zeros(BODY_LIMIT_BYTES), Ok(BODY_LIMIT_BYTES));
        let bomb = packed_zeros(BODY_LIMIT_BYTES + 1);
        assert!(bomb.len() < BODY_LIMIT_BYTES / 100, "a bomb is small");
        check_unpacked(&bomb, Err(StatusCode::PAYLOAD_TOO_LARGE));
        check_unpacked(b"no gzip at all", Err(StatusCode::BAD_REQUEST));
        let half = packed_zeros(1000);
        check_unpacked(&half[..half.len() / 2], Err(StatusCode::BAD_REQUEST));
    }
}
