//! What the routes of `/api/auth` share: the sender, the bodies, and the path of a command.

use bytes::Bytes;
use http::Response;
use http::header::{CACHE_CONTROL, HeaderValue, SET_COOKIE};
use http::request::Parts;
use identity::api::{CreatedToken, TokenInfo};
use identity::session;
use identity::token::Bearer;
use platform_state::Rejection as Platform;
use platform_state::people::Command;
use protocol::access::Action;
use scheduler_api::permissions::check_administrator;
use scheduler_core::services::Rejection;
use serde::Serialize;
use serde::de::DeserializeOwned;
use statemachine::Principal;

use crate::auth::{Permissions, Realm};
use crate::frontends::http::body::{self, ApiError, Body};
use crate::frontends::http::{caller, token};
use crate::frontends::ui::proxy;
use crate::leader::Caller;
use crate::service::builtin;
use crate::service::master::Master;

/// A request on the leader.
pub(super) struct Call<'a> {
    pub(super) master: &'a Master,
    pub(super) parts: &'a Parts,
    pub(super) term: u64,
    pub(super) body: Bytes,
}

/// An authenticated user.
pub(super) struct Sender {
    pub(super) principal: Principal,
    pub(super) permissions: Permissions,
    pub(super) bearer: Option<Bearer>,
}

impl Sender {
    /// Authenticates a request. An open cluster issues no tokens, since anybody could keep one for when it is secured.
    pub(super) async fn of(master: &Master, parts: &Parts) -> Result<Self, ApiError> {
        let bearer = token::check(master, parts).await?;
        let principal = master.access.authenticate(Realm::Services, &parts.headers).await?;
        let principal = principal.ok_or_else(|| {
            ApiError::Conflict(
                "this cluster has no authentication; create it with `mesolith init`, or start its masters with \
                 --authenticate-http-readwrite"
                    .into(),
            )
        })?;
        Ok(Self { permissions: master.access.permissions(Some(&principal)), principal, bearer })
    }

    /// Checks that the sender is an administrator, and would gain nothing by acting as `other`.
    pub(super) fn check_covers(&self, master: &Master, other: &Principal) -> Result<(), ApiError> {
        check_administrator(&self.permissions).map_err(ApiError::Forbidden)?;
        let others = master.access.permissions(Some(other));
        let gained = Action::all().find(|it| others.may_any(*it) && !self.permissions.may_all(*it));
        gained.map_or(Ok(()), |it| {
            Err(ApiError::Forbidden(format!(
                "Not authorized as '{}': the ACLs give '{other}' permissions of '{}' that it may lack",
                self.principal,
                it.name()
            )))
        })
    }
}

impl Call<'_> {
    pub(super) async fn sender(&self) -> Result<Sender, ApiError> {
        Sender::of(self.master, self.parts).await
    }

    /// Parses the body. No body is read as an empty object.
    pub(super) fn json<T: DeserializeOwned>(&self) -> Result<T, ApiError> {
        serde_json::from_slice(if self.body.is_empty() { b"{}" } else { &self.body[..] })
            .map_err(|error| ApiError::BadRequest(format!("invalid request body: {error}")))
    }

    /// Commits a command, which the journal attributes to `principal`.
    pub(super) async fn commit(
        &self,
        principal: &Principal,
        command: Command,
    ) -> Result<(), ApiError> {
        let caller = Caller {
            principal: Some(principal.clone()),
            is_proven: true,
            ..caller::operator(self.parts)
        };
        match builtin::decide_platform(self.master, self.term, caller, command.into()).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(Rejection::Platform(Platform::Invalid(text)))) => {
                Err(ApiError::BadRequest(text))
            }
            Ok(Err(Rejection::Platform(it @ Platform::NotFound(_)))) => {
                Err(ApiError::Unknown(it.to_string()))
            }
            Ok(Err(other)) => Err(ApiError::Conflict(other.to_string())),
            Err(_) => Err(ApiError::OutcomeUnknown),
        }
    }

    /// Describes a token that was just committed.
    pub(super) fn created(&self, bearer: &Bearer) -> Result<CreatedToken, ApiError> {
        let machines = self.master.committed.machines();
        let stored = machines
            .scheduler
            .platform
            .people
            .token(bearer.id())
            .ok_or(ApiError::OutcomeUnknown)?;
        Ok(CreatedToken {
            token: bearer.expose(),
            info: TokenInfo::of(bearer.id(), stored, self.master.now()),
        })
    }

    /// Responds with a new session. The web UI receives one half of it as a cookie.
    pub(super) fn signed_in(
        &self,
        bearer: &Bearer,
        seconds: u64,
    ) -> Result<Response<Body>, ApiError> {
        let mut created = self.created(bearer)?;
        if token::is_from_page(self.parts) {
            created.token = session::key(bearer);
        }
        Ok(self.with_cookie(respond(&created), bearer, seconds))
    }

    /// Sets the cookie of a session if the web UI sent the request.
    pub(super) fn with_cookie(
        &self,
        mut response: Response<Body>,
        bearer: &Bearer,
        seconds: u64,
    ) -> Response<Body> {
        let is_secure = proxy::trust(self.master).is_some()
            || self.parts.headers.get("x-forwarded-proto").is_some_and(|it| it == "https");
        let cookie = HeaderValue::try_from(session::cookie(bearer, seconds, is_secure));
        if let (true, Ok(cookie)) = (token::is_from_page(self.parts), cookie) {
            response.headers_mut().insert(SET_COOKIE, cookie);
        }
        response
    }
}

/// Generates a token.
pub(super) fn generate() -> Result<Bearer, ApiError> {
    Bearer::generate().map_err(|error| ApiError::Unavailable(error.to_string()))
}

/// Returns a JSON response that no cache may keep.
pub(super) fn respond(value: &impl Serialize) -> Response<Body> {
    let mut response = body::json(serde_json::to_vec(value).unwrap_or_default());
    response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}
