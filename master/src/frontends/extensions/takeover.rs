//! `/takeover`: reports the status of a takeover of Apache Mesos, and switches the cluster in either direction.

use http::request::Parts;
use http::{Method, Response, StatusCode};
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::frontends::http::body::{self, ApiError, Body};
use crate::frontends::http::{change, leader};
use crate::service::master::Master;
use crate::service::operator::switch;
use crate::service::takeover;

pub(crate) async fn handle(
    master: &Master,
    parts: &Parts,
    body: &[u8],
) -> Result<Response<Body>, ApiError> {
    let change = || change::read(master, parts, body);
    let action = parts.uri.path().split_once("/takeover").map(|it| it.1.trim_end_matches('/'));
    match (action.ok_or(ApiError::NotFound)?, &parts.method) {
        ("", &Method::GET) => {
            leader::readable(master, &parts.uri).await?;
            return Ok(status(master));
        }
        ("/check", &Method::POST) => {
            let obstacles = switch::check(master, &change()?, parse(body)?)?;
            return Ok(body::json(json!({ "obstacles": obstacles }).to_string()));
        }
        ("/switch", &Method::POST) => {
            let (change, import) = (change()?, parse(body)?);
            switch::take_over(master, &change, import).await?;
        }
        ("/switch-back", &Method::POST) => {
            let change = change()?;
            switch::hand_back(master, &change).await?;
        }
        ("", method) => return Err(ApiError::MethodNotAllowed("GET", method.to_string())),
        ("/check" | "/switch" | "/switch-back", method) => {
            return Err(ApiError::MethodNotAllowed("POST", method.to_string()));
        }
        _ => return Err(ApiError::NotFound),
    }
    Ok(body::status(StatusCode::OK))
}

/// Returns the status as this master knows it.
pub(crate) fn status(master: &Master) -> Response<Body> {
    body::json(json!(takeover::status(master)).to_string())
}

fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, ApiError> {
    serde_json::from_slice(body)
        .map_err(|error| ApiError::BadRequest(format!("invalid body: {error}")))
}
