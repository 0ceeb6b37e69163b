//! Response bodies and error responses.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{
    ALLOW, CONTENT_TYPE, HeaderName, HeaderValue, LOCATION, RETRY_AFTER, WWW_AUTHENTICATE,
};
use http::{Response, StatusCode};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Empty, Full};
use platform_state::Rejection as Platform;
use protocol::media::ContentType;
use routes::types::UNKNOWN_ROUTE;
use scheduler_core::services;
use statemachine::Rejection;

use super::outcome::OUTCOME;
use crate::auth::{Realm, Unauthenticated};
use crate::service::operator::OperatorError;
use crate::sessions::budget::Evicted;

/// Maximum time to receive a request body.
pub(super) const BODY_TIMEOUT: Duration = Duration::from_secs(30);

/// A response body.
pub(crate) type Body = UnsyncBoxBody<Bytes, BoxError>;
type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// Boxes any body.
pub(crate) fn boxed<B>(body: B) -> Body
where
    B: BodyExt<Data = Bytes> + Send + 'static,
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

/// The reason for an error response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ApiError {
    BadRequest(String),
    /// Authentication failed in this realm.
    Unauthenticated(Realm),
    /// The token is unknown, has expired or was revoked.
    InvalidToken(String),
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
    /// The same for a path of the route table.
    UndeclaredMethod(Vec<&'static str>, String),
    NotAcceptable,
    /// The body exceeds this limit.
    TooLarge(usize),
    TooSlow,
    UnsupportedMediaType,
    NotImplemented(String),
    /// A limit was reached. Holds the retry delay.
    TooMany(Duration, String),
    /// An agent or another server failed. Clients take 503 to mean that there is no leader.
    BadGateway(String),
    Unavailable(String),
    /// The request was evicted from the memory budget, before or during its execution.
    Evicted {
        is_executing: bool,
    },
    /// Another scheduler has the framework with this id.
    Standby {
        wire_id: Arc<str>,
        text: String,
    },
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

impl From<identity::token::TokenError> for ApiError {
    fn from(error: identity::token::TokenError) -> Self {
        Self::InvalidToken(error.to_string())
    }
}

impl From<Evicted> for ApiError {
    fn from(_: Evicted) -> Self {
        Self::Evicted { is_executing: false }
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
            Rejection::FrameworkInUse { wire_id, .. } => Self::Standby { wire_id, text },
            Rejection::Changed => Self::Changed(text),
            _ => Self::BadRequest(text),
        }
    }
}

impl From<services::Rejection> for ApiError {
    fn from(rejection: services::Rejection) -> Self {
        match rejection {
            services::Rejection::Platform(Platform::Invalid(text)) => Self::BadRequest(text),
            services::Rejection::Platform(Platform::NotFound(_)) => {
                Self::Unknown(rejection.to_string())
            }
            services::Rejection::Changed(text) => Self::Changed(text),
            _ => Self::Conflict(rejection.to_string()),
        }
    }
}

impl ApiError {
    pub(crate) fn into_response(self) -> Response<Body> {
        let (code, text) = match self {
            Self::BadRequest(text) => (StatusCode::BAD_REQUEST, text),
            Self::Unauthenticated(realm) => return unauthorized(realm),
            Self::InvalidToken(text) => (StatusCode::UNAUTHORIZED, text),
            Self::Forbidden(text) => (StatusCode::FORBIDDEN, text),
            Self::NotFound => (StatusCode::NOT_FOUND, UNKNOWN_ROUTE[0].to_owned()),
            Self::Unknown(text) => (StatusCode::NOT_FOUND, text),
            Self::Conflict(text) => (StatusCode::CONFLICT, text),
            Self::Changed(text) => (StatusCode::PRECONDITION_FAILED, text),
            Self::MethodNotAllowed(allowed, received) => return not_allowed(allowed, &received),
            Self::UndeclaredMethod(allowed, received) => {
                return not_allowed(&allowed.join(", "), &received);
            }
            Self::NotAcceptable => (
                StatusCode::NOT_ACCEPTABLE,
                "Expecting 'Accept' to allow 'application/x-protobuf' or 'application/json'"
                    .to_owned(),
            ),
            Self::TooLarge(limit) => (
                StatusCode::PAYLOAD_TOO_LARGE,
                format!("the request body exceeds the limit of {limit} bytes"),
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
            Self::BadGateway(text) => (StatusCode::BAD_GATEWAY, text),
            Self::Unavailable(text) => (StatusCode::SERVICE_UNAVAILABLE, text),
            Self::Standby { wire_id, text } => return standby(&wire_id, text),
            Self::Evicted { is_executing } => return evicted(is_executing),
            Self::OutcomeUnknown => return outcome_unknown(),
            Self::Redirect(location) => return redirect(&location),
        };
        let mut response = buffered("text/plain; charset=utf-8", text);
        *response.status_mut() = code;
        response
    }
}

fn not_allowed(allowed: &str, received: &str) -> Response<Body> {
    let text = format!(
        "405 Method Not Allowed. Expecting one of {{ '{allowed}' }}, but received '{received}'."
    );
    let mut response = buffered("text/plain; charset=utf-8", text);
    *response.status_mut() = StatusCode::METHOD_NOT_ALLOWED;
    response.headers_mut().extend(allowed.parse().map(|value| (ALLOW, value)));
    response
}

const UNAUTHORIZED_TEXT: &str = "401 Unauthorized. Authentication required. With the mesolith CLI, pass --credential FILE \
    or run `mesolith login`.";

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

fn standby(wire_id: &str, text: String) -> Response<Body> {
    let mut response = ApiError::Unavailable(text).into_response();
    let name = HeaderName::from_static("mesolith-framework-id");
    response.headers_mut().extend(wire_id.parse().map(|value| (name, value)));
    response
}

fn evicted(is_executing: bool) -> Response<Body> {
    let mut response = ApiError::Unavailable(Evicted.to_string()).into_response();
    response.headers_mut().insert(RETRY_AFTER, 1.into());
    if is_executing {
        response.headers_mut().insert(OUTCOME, HeaderValue::from_static("UNKNOWN"));
    }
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
