//! A request for a route of the table: its parameters, its typed bodies, and the commit of its command.

use std::sync::Arc;

use bytes::Bytes;
use http::request::Parts;
use http::{Response, StatusCode};
use routes::{Endpoint, Retry};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::body::{self, ApiError, Body};
use super::{caller, change, leader, route};
use crate::auth::Permissions;
use crate::service::builtin::{self, Snapshot};
use crate::service::master::Master;

/// Evaluates the arm of a call's route, with the parsed body if the arm names it, and returns its value as the response.
/// Both have the types in the table.
macro_rules! serve {
    ($call:ident; $($name:ident $(($body:pat))? => $response:expr,)*) => {
        $(if $call.is(&routes::$name) {
            $(let $body = $call.parse(&routes::$name)?;)?
            Ok($crate::frontends::http::call::respond(&routes::$name, &$response))
        } else)* {
            Err($crate::frontends::http::body::ApiError::NotFound)
        }
    };
}
pub(crate) use serve;

/// A request that has its route's permission, if its realm authenticates it.
pub(crate) struct Call<'a> {
    pub(crate) master: &'a Arc<Master>,
    pub(crate) parts: &'a Parts,
    pub(crate) route: &'static routes::Route,
    /// The value of the parameter in the path.
    pub(crate) parameter: String,
    pub(crate) body: Bytes,
}

impl<'a> Call<'a> {
    /// Routes a request whose body has not been received yet.
    pub(super) fn find(master: &'a Arc<Master>, parts: &'a Parts) -> Result<Self, ApiError> {
        match routes::find(parts.method.as_str(), &route::decode(parts.uri.path())) {
            Ok((route, parameter)) => {
                Ok(Self { master, parts, route, parameter: parameter.into(), body: Bytes::new() })
            }
            Err(allowed) if allowed.is_empty() => Err(ApiError::NotFound),
            Err(allowed) => Err(ApiError::UndeclaredMethod(allowed, parts.method.to_string())),
        }
    }

    pub(crate) fn is<B, R>(&self, endpoint: &Endpoint<B, R>) -> bool {
        self.route == endpoint.route()
    }

    pub(crate) fn parse<B: DeserializeOwned, R>(&self, _: &Endpoint<B, R>) -> Result<B, ApiError> {
        serde_json::from_slice(&self.body)
            .map_err(|error| ApiError::BadRequest(format!("invalid request body: {error}")))
    }

    pub(crate) fn query(&self, name: &str) -> Option<String> {
        route::parameter(self.parts.uri.query()?, name)
    }

    pub(crate) fn permissions(&self) -> Permissions {
        caller::permissions(self.master, self.parts)
    }

    /// Returns the term in which this master leads, or else a redirect or 503.
    pub(crate) fn term(&self) -> Result<u64, ApiError> {
        leader::leading(self.master, &self.parts.uri)
    }

    /// Hashes a request with an `Idempotency-Key`, to name the token that it creates. The state rejects a second token
    /// with that name, on any leader.
    pub(crate) fn identity(&self, principal: Option<&str>) -> Option<[u8; 32]> {
        let key = change::workload_key(self.parts, &self.body)
            .filter(|_| self.route.retry == Retry::Rejected)?;
        Some(blake3::hash(format!("{key} {principal:?}").as_bytes()).into())
    }

    /// Commits a command.
    pub(crate) async fn commit(&self, command: platform_state::Command) -> Result<(), ApiError> {
        let caller = caller::operator(self.parts);
        let decided = builtin::decide_platform(self.master, self.term()?, caller, command).await;
        Ok(decided.map_err(|_| ApiError::OutcomeUnknown)??)
    }

    /// Renders what the client may view of the state.
    pub(crate) async fn read<T: Send + 'static>(
        &self,
        render: impl FnOnce(&Master, scheduler_api::Context<'_>) -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        let permissions = self.permissions();
        let render = move |master: &Master, snapshot: &Snapshot| {
            render(master, snapshot.context(master, &permissions))
        };
        let rendered = builtin::read(self.master, render).await;
        rendered.ok_or_else(|| ApiError::Unavailable("The master is shutting down".into()))
    }
}

/// Encodes the response of a route. `()` becomes 204.
pub(crate) fn respond<B, R: Serialize>(_: &Endpoint<B, R>, response: &R) -> Response<Body> {
    let text = serde_json::to_vec(response).unwrap_or_default();
    if text == b"null" { body::status(StatusCode::NO_CONTENT) } else { body::json(text) }
}
