//! Serves the frameworks that may connect without TLS, on a port that otherwise requires it.

use http::Request;
use protocol_server::http::IDLE_TIMEOUT;
use tokio::net::TcpStream;

use crate::frontends::http::body::ApiError;
use crate::service::master::Master;

const SCHEDULER_PATHS: [&str; 2] = ["/api/v1/scheduler", "/master/api/v1/scheduler"];

/// Returns whether a connection is plaintext HTTP that only a framework's grant can justify.
pub(super) async fn is_exempt(master: &Master, stream: &TcpStream) -> bool {
    let is_granted = !master.access.security.allows_plaintext()
        && master.access.platform().is_some_and(|platform| {
            platform.namespaces.frameworks().values().any(|grant| grant.allows_plaintext)
        });
    let mut first = [0];
    is_granted
        && tokio::time::timeout(IDLE_TIMEOUT, stream.peek(&mut first)).await.is_ok()
        && first[0].is_ascii_uppercase()
}

/// Rejects a request on such a connection, unless it is a scheduler call of a principal with that grant.
pub(super) fn admit<B>(master: &Master, request: &Request<B>) -> Result<(), ApiError> {
    let sender = master.access.principal_of(request.headers()).zip(master.access.platform());
    let is_granted = sender.is_some_and(|(principal, platform)| {
        platform.namespaces.frameworks().get(&*principal).is_some_and(|it| it.allows_plaintext)
    });
    if is_granted && SCHEDULER_PATHS.contains(&request.uri().path()) {
        return Ok(());
    }
    Err(ApiError::Forbidden(
        "TLS is required, except for scheduler calls with a valid credential from \
         `mesolith framework create --allow-plaintext`"
            .into(),
    ))
}
