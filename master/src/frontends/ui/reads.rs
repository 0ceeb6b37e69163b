//! Translates between HTTP and the `query` crate.

use std::sync::Arc;
use std::time::Duration;

use http::request::Parts;
use http::{Method, Response};
use protocol::explanation::Explanation;
use query::{AllocatorInputs, Engine, Error, Request, Viewer};
use statemachine::Context;

use crate::config::{clock, quantities};
use crate::frontends::http::body::{ApiError, Body, json};
use crate::service::queries::Queries;
use crate::views::json::to_vec;

/// Parses a request, unless its path is outside the API.
pub(super) fn request(parts: &Parts, viewer: Viewer) -> Option<Arc<Request>> {
    let endpoint = parts.uri.path().strip_prefix("/ui/api/")?.to_owned();
    let parameters =
        protocol_server::http::query::pairs(parts.uri.query().unwrap_or_default()).collect();
    Some(Arc::new(Request { endpoint, parameters, viewer }))
}

pub(super) async fn handle(
    queries: &Arc<Queries>,
    parts: &Parts,
    request: Arc<Request>,
) -> Result<Response<Body>, ApiError> {
    handle_annotated(queries, parts, request, |_| {}).await
}

/// Like [`handle`], but `why-not` also applies `annotate` to its result.
pub(super) async fn handle_annotated(
    queries: &Arc<Queries>,
    parts: &Parts,
    request: Arc<Request>,
    annotate: impl Fn(&mut Explanation) + Send + 'static,
) -> Result<Response<Body>, ApiError> {
    if parts.method != Method::GET {
        return Err(ApiError::MethodNotAllowed("GET", parts.method.to_string()));
    }
    let needs = quantities(request.get("needs").unwrap_or_default());
    let needs = needs
        .map_err(|error| ApiError::BadRequest(format!("invalid parameter 'needs': {error}")))?;
    let context = Context {
        now: clock::wall(),
        seed: 0,
        principal: None,
        settings: queries.settings.clone(),
    };
    let render = move |engine: &Engine, request: &Request| {
        if request.endpoint == "get-state" {
            return Ok(json(to_vec(&crate::get_state(&engine.state(request)?))));
        }
        let inputs = AllocatorInputs { context, needs, annotate: &annotate };
        engine.answer(request, &inputs).map(json)
    };
    Ok(queries.run(request, render).await.ok_or_else(busy)??)
}

pub(super) fn busy() -> ApiError {
    ApiError::TooMany(
        Duration::from_secs(5),
        "Too many queries are in progress; retry later".into(),
    )
}

impl From<Error> for ApiError {
    fn from(error: Error) -> Self {
        match error {
            Error::Invalid(text) => Self::BadRequest(text),
            Error::Forbidden(text) => Self::Forbidden(text),
            Error::NotFound(text) => Self::Unknown(text),
            // Clients take 503 to mean that there is no leader.
            Error::Journal(_) => Self::Conflict(error.to_string()),
        }
    }
}
