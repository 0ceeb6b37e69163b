//! Request bodies, response bodies and error responses.

use std::time::Duration;

use bytes::Bytes;
use http::header::{
    ALLOW, CONTENT_ENCODING, CONTENT_TYPE, HeaderValue, LOCATION, RETRY_AFTER, WWW_AUTHENTICATE,
};
use http::{HeaderMap, Response, StatusCode};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Empty, Full, LengthLimitError, Limited};
use hyper::body::{Body as _, Incoming};
use protocol::media::ContentType;
use protocol_server::http::gzip::{self, DecompressError};
use statemachine::Rejection;

use super::outcome::OUTCOME;
use crate::auth::{Realm, Unauthenticated};
use crate::service::operator::OperatorError;

/// Maximum size of a request body.
const BODY_BYTES_MAX: usize = 16 << 20;
/// Maximum time to receive a request body.
const BODY_TIMEOUT: Duration = Duration::from_secs(30);

/// A response body.
pub(crate) type Body = UnsyncBoxBody<Bytes, BoxError>;
type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// Boxes any body.
pub(crate) fn boxed<B>(body: B) -> Body
where
    B: http_body_util::BodyExt<Data = Bytes> + Send + 'static,
    B::Error: Into<BoxError>,
{
    body.map_err(Into::into).boxed_unsync()
}

/// Returns an empty body.
pub(crate) fn empty() -> Body {
    boxed(Empty::new())
}

/// Returns a response without a body.
pub(crate) fn status(status: StatusCode) -> Response<Body> {
    let mut response = Response::new(empty());
    *response.status_mut() = status;
    response
}

/// Returns a response with a buffered body.
pub(crate) fn buffered(content_type: &'static str, body: impl Into<Bytes>) -> Response<Body> {
    let mut response = Response::new(boxed(Full::new(body.into())));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

/// Returns a buffered JSON response.
pub(crate) fn json(body: impl Into<Bytes>) -> Response<Body> {
    buffered(ContentType::Json.as_str(), body)
}

/// Why a body could not be read.
#[derive(Debug)]
pub(crate) enum BodyError {
    TooLarge,
    TooSlow,
    Broken(String),
}

/// Reads a complete body, and decompresses it if it is gzip-encoded.
pub(crate) async fn collect(
    mut incoming: Incoming,
    headers: &HeaderMap,
) -> Result<Bytes, BodyError> {
    // A declared length above the limit is rejected immediately.
    if incoming.size_hint().lower() > BODY_BYTES_MAX as u64 {
        tokio::spawn(drain(incoming));
        return Err(BodyError::TooLarge);
    }
    let collected = Limited::new(&mut incoming, BODY_BYTES_MAX).collect();
    let collected = tokio::time::timeout(BODY_TIMEOUT, collected).await;
    let body = match collected.map_err(|_| BodyError::TooSlow)? {
        Ok(collected) => collected.to_bytes(),
        Err(error) if error.is::<LengthLimitError>() => {
            tokio::spawn(drain(incoming));
            return Err(BodyError::TooLarge);
        }
        Err(error) => {
            return Err(BodyError::Broken(format!("cannot read the request body: {error}")));
        }
    };
    match headers.get(CONTENT_ENCODING).map(HeaderValue::as_bytes) {
        Some(b"gzip") => match gzip::decompress(&body, BODY_BYTES_MAX) {
            Ok(body) => Ok(body.into()),
            Err(DecompressError::TooLarge) => Err(BodyError::TooLarge),
            Err(error) => Err(BodyError::Broken(error.to_string())),
        },
        _ => Ok(body),
    }
}

/// Discards the rest of a rejected body. Closing a connection with unread bytes resets it, and a client that is still
/// writing would never receive the response.
async fn drain(mut incoming: Incoming) {
    let rest = async { while let Some(Ok(_)) = incoming.frame().await {} };
    // A slow client has already been sent the response.
    let _ = tokio::time::timeout(BODY_TIMEOUT, rest).await;
}

/// The reason for an error response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ApiError {
    BadRequest(String),
    /// Authentication failed in this realm.
    Unauthenticated(Realm),
    Forbidden(String),
    NotFound,
    /// The requested object does not exist.
    Unknown(String),
    /// The required resources are in use.
    Conflict(String),
    /// The `If-Match` precondition failed.
    Changed(String),
    /// Holds the allowed methods and the received one.
    MethodNotAllowed(&'static str, String),
    NotAcceptable,
    TooLarge,
    TooSlow,
    UnsupportedMediaType,
    NotImplemented(String),
    /// A limit was reached. Holds the retry delay.
    TooMany(Duration, String),
    Unavailable(String),
    /// The outcome of the call is unknown.
    OutcomeUnknown,
    /// Redirects the request to the leader.
    Redirect(String),
}

impl From<Unauthenticated> for ApiError {
    fn from(Unauthenticated(realm): Unauthenticated) -> Self {
        Self::Unauthenticated(realm)
    }
}

impl From<OperatorError> for ApiError {
    fn from(error: OperatorError) -> Self {
        match error {
            OperatorError::Invalid(text) => Self::BadRequest(text),
            OperatorError::Forbidden(text) => Self::Forbidden(text),
            OperatorError::NotFound(text) => Self::Unknown(text),
            OperatorError::Unsupported(text) => Self::NotImplemented(text),
            OperatorError::Unavailable(text) => Self::Unavailable(text),
            OperatorError::Rejected(rejection) => rejection.into(),
            OperatorError::LeadershipLost => Self::OutcomeUnknown,
        }
    }
}

impl From<Rejection> for ApiError {
    fn from(rejection: Rejection) -> Self {
        let text = rejection.to_string();
        match rejection {
            Rejection::FrameworkNotSubscribed => Self::Forbidden(text),
            Rejection::Conflict(_) => Self::Conflict(text),
            Rejection::Changed => Self::Changed(text),
            _ => Self::BadRequest(text),
        }
    }
}

impl ApiError {
    pub(crate) fn into_response(self) -> Response<Body> {
        let (code, text) = match self {
            Self::BadRequest(text) => (StatusCode::BAD_REQUEST, text),
            Self::Unauthenticated(realm) => return unauthorized(realm),
            Self::Forbidden(text) => (StatusCode::FORBIDDEN, text),
            Self::NotFound => (StatusCode::NOT_FOUND, "404 Not Found.".to_owned()),
            Self::Unknown(text) => (StatusCode::NOT_FOUND, text),
            Self::Conflict(text) => (StatusCode::CONFLICT, text),
            Self::Changed(text) => (StatusCode::PRECONDITION_FAILED, text),
            Self::MethodNotAllowed(allowed, received) => return not_allowed(allowed, &received),
            Self::NotAcceptable => (
                StatusCode::NOT_ACCEPTABLE,
                "Expecting 'Accept' to allow 'application/x-protobuf' or 'application/json'"
                    .to_owned(),
            ),
            Self::TooLarge => (
                StatusCode::PAYLOAD_TOO_LARGE,
                format!("the request body exceeds the limit of {BODY_BYTES_MAX} bytes"),
            ),
            Self::TooSlow => (
                StatusCode::REQUEST_TIMEOUT,
                format!("timed out after {BODY_TIMEOUT:?} while reading the request body"),
            ),
            Self::UnsupportedMediaType => (
                StatusCode::UNSUPPORTED_MEDIA_TYPE,
                "Expecting 'Content-Type' of application/json or application/x-protobuf".to_owned(),
            ),
            Self::NotImplemented(text) => (StatusCode::NOT_IMPLEMENTED, text),
            Self::TooMany(retry_after, text) => return too_many(retry_after, text),
            Self::Unavailable(text) => (StatusCode::SERVICE_UNAVAILABLE, text),
            Self::OutcomeUnknown => return outcome_unknown(),
            Self::Redirect(location) => return redirect(&location),
        };
        let mut response = buffered("text/plain; charset=utf-8", text);
        *response.status_mut() = code;
        response
    }
}

fn not_allowed(allowed: &'static str, received: &str) -> Response<Body> {
    let text = format!(
        "405 Method Not Allowed. Expecting one of {{ '{allowed}' }}, but received '{received}'."
    );
    let mut response = buffered("text/plain; charset=utf-8", text);
    *response.status_mut() = StatusCode::METHOD_NOT_ALLOWED;
    response.headers_mut().insert(ALLOW, HeaderValue::from_static(allowed));
    response
}

const UNAUTHORIZED_TEXT: &str =
    "401 Unauthorized. Authentication required. With the mesolith CLI, pass --credential FILE.";

fn unauthorized(realm: Realm) -> Response<Body> {
    let mut response = buffered("text/plain; charset=utf-8", UNAUTHORIZED_TEXT);
    *response.status_mut() = StatusCode::UNAUTHORIZED;
    if let Ok(challenge) = HeaderValue::from_str(&format!("Basic realm=\"{}\"", realm.name())) {
        response.headers_mut().insert(WWW_AUTHENTICATE, challenge);
    }
    response
}

fn outcome_unknown() -> Response<Body> {
    let text =
        "Leadership was lost before the commit was confirmed; the outcome of the call is unknown";
    let mut response = buffered("text/plain; charset=utf-8", text);
    *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
    response.headers_mut().insert(OUTCOME, HeaderValue::from_static("UNKNOWN"));
    response
}

fn too_many(retry_after: Duration, text: String) -> Response<Body> {
    let mut response = buffered("text/plain; charset=utf-8", text);
    *response.status_mut() = StatusCode::TOO_MANY_REQUESTS;
    let seconds = retry_after.as_secs() + u64::from(retry_after.subsec_nanos() > 0);
    response.headers_mut().insert(RETRY_AFTER, seconds.max(1).into());
    response
}

/// Returns a redirect to the leader.
pub(crate) fn redirect(location: &str) -> Response<Body> {
    let mut response = status(StatusCode::TEMPORARY_REDIRECT);
    match HeaderValue::from_str(location) {
        Ok(location) => {
            response.headers_mut().insert(LOCATION, location);
            response
        }
        Err(_) => status(StatusCode::BAD_REQUEST),
    }
}
