//! Access tokens in requests: the web UI's cookie, errors that name their cause, and the end of open streams.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use http::header::{AUTHORIZATION, COOKIE, HeaderValue, WWW_AUTHENTICATE};
use http::request::Parts;
use http::{Response, StatusCode};
use hyper::body::{Body as _, Frame};
use identity::session::{self, KEY_HEADER, KEY_PARAMETER};
use identity::token::{Bearer, TokenError};
use protocol::access::{authorization, user};

use super::body::{ApiError, Body, boxed};
use super::{leader, route};
use crate::auth::{Access, tokens};
use crate::quorum::leadership::LeaderStatus;
use crate::service::master::Master;

/// How long a follower waits for a token that the leader may have just created.
const CATCH_UP: Duration = Duration::from_secs(2);
/// The interval at which an open stream verifies its token.
const RECHECK: Duration = Duration::from_secs(1);

/// Returns whether the web UI shows its own sign-in form. Otherwise the browser asks for a password.
pub(crate) fn has_form(master: &Master) -> bool {
    master.access.is_managed()
        || master.committed.machines().scheduler.platform.people.sso().is_some()
}

/// Returns whether the web UI sent a request.
pub(crate) fn is_from_page(parts: &Parts) -> bool {
    parts.headers.contains_key(KEY_HEADER)
}

/// Turns the web UI's session into an `Authorization` header, so that nothing else needs to know of cookies.
pub(super) fn adopt_cookie(parts: &mut Parts) {
    if !parts.headers.contains_key(COOKIE) {
        return;
    }
    let in_header = parts.headers.get(KEY_HEADER).and_then(|it| Some(it.to_str().ok()?.to_owned()));
    let query = parts.uri.query().filter(|_| parts.method.is_safe());
    let key = in_header.or_else(|| route::parameter(query?, KEY_PARAMETER));
    let cookies = parts.headers.get_all(COOKIE).iter().filter_map(|it| it.to_str().ok());
    let bearer = key.and_then(|key| session::join(&key, cookies));
    if let Some(Ok(mut header)) =
        bearer.map(|it| HeaderValue::try_from(format!("Bearer {}", it.expose())))
    {
        header.set_sensitive(true);
        parts.headers.insert(AUTHORIZATION, header);
    }
}

/// Returns the token of a request if it has a valid one, and fails with the cause if it has an invalid one.
pub(crate) async fn check(master: &Master, parts: &Parts) -> Result<Option<Bearer>, ApiError> {
    let Some(bearer) = tokens::presented(&parts.headers).transpose()? else { return Ok(None) };
    leader::check_membership(master)?;
    let verify = || master.access.verify(&bearer);
    let is_known = || !matches!(verify(), Err(TokenError::Unknown(_)));
    let mut result = verify();
    if matches!(result, Err(TokenError::Unknown(_))) {
        if !matches!(master.leadership.now(), LeaderStatus::Leading(_)) {
            let mut applied = master.journal.watch_applied();
            let _ = tokio::time::timeout(CATCH_UP, applied.wait_for(|_| is_known())).await;
        }
        // Without a leader, this master cannot know that its state is complete.
        if !is_known() {
            leader::leader(master)?;
        }
        result = verify();
    }
    result?;
    Ok(Some(bearer))
}

/// Replaces the challenge of a 401 where it would make a browser ask for a password, or a client send one.
pub(super) fn challenge(master: &Master, parts: &Parts, response: &mut Response<Body>) {
    if response.status() != StatusCode::UNAUTHORIZED {
        return;
    }
    let is_token = tokens::presented(&parts.headers).is_some();
    let challenge = match (is_token, user(authorization(&parts.headers))) {
        _ if is_from_page(parts) && has_form(master) => "Bearer realm=\"mesolith\"",
        (true, Some(_)) => "Basic realm=\"mesolith\"",
        (true, None) => "Bearer realm=\"mesolith\", error=\"invalid_token\"",
        (false, _) => return,
    };
    response.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static(challenge));
}

/// Completes once the token of an admitted request has expired or was revoked, and never if it has none.
pub(crate) fn end(access: &Access, parts: &Parts) -> BoxFuture<'static, TokenError> {
    let (access, bearer) = (access.clone(), parts.extensions.get::<Bearer>().cloned());
    Box::pin(async move {
        let Some(bearer) = bearer else { return std::future::pending().await };
        loop {
            tokio::time::sleep(RECHECK).await;
            if let Err(error) = access.verify_stream(&bearer) {
                return error;
            }
        }
    })
}

/// Aborts a streaming body at the end of its request's token.
pub(crate) fn limit(master: &Master, parts: &Parts, body: Body) -> Body {
    if parts.extensions.get::<Bearer>().is_none() || body.size_hint().exact().is_some() {
        return body;
    }
    boxed(Limited { body, end: Some(end(&master.access, parts)) })
}

struct Limited {
    body: Body,
    /// `None` once it has completed.
    end: Option<BoxFuture<'static, TokenError>>,
}

impl hyper::body::Body for Limited {
    type Data = Bytes;
    type Error = Box<dyn std::error::Error + Send + Sync>;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let Some(end) = &mut self.end else { return Poll::Ready(None) };
        if let Poll::Ready(error) = end.as_mut().poll(context) {
            self.end = None;
            return Poll::Ready(Some(Err(error.into())));
        }
        Pin::new(&mut self.body).poll_frame(context)
    }
}
