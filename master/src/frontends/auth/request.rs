//! What the routes of `/api/auth` share: the sender, sessions, and the path of a command.

use http::Response;
use http::header::{HeaderValue, SET_COOKIE};
use http::request::Parts;
use identity::api::{CreatedToken, TokenInfo};
use identity::session;
use identity::token::Bearer;
use platform_state::people::Command;
use protocol::access::Action;
use scheduler_api::permissions::check_administrator;
use statemachine::Principal;

use crate::auth::{Permissions, Realm};
use crate::frontends::http::body::{ApiError, Body};
use crate::frontends::http::call::{Call, respond};
use crate::frontends::http::{caller, token};
use crate::frontends::ui::proxy;
use crate::leader::Caller;
use crate::service::builtin;
use crate::service::master::Master;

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
    /// Commits a command, which the journal attributes to `principal`.
    pub(super) async fn commit_as(
        &self,
        principal: &Principal,
        command: Command,
    ) -> Result<(), ApiError> {
        let caller = Caller {
            principal: Some(principal.clone()),
            is_proven: true,
            ..caller::operator(self.parts)
        };
        let decided = builtin::decide_platform(self.master, self.term()?, caller, command.into());
        Ok(decided.await.map_err(|_| ApiError::OutcomeUnknown)??)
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
        Ok(self.with_cookie(respond(&routes::OPEN_SESSION, &created), bearer, seconds))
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
