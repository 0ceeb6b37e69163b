//! `/quota` and `/weights`.

use http::request::Parts;
use http::{Method, Response, StatusCode};
use protocol::v1::WeightInfo;
use protocol::v1::quota::QuotaRequest;

use crate::frontends::http::body::{ApiError, Body, json, status};
use crate::frontends::http::change::{self, tagged};
use crate::frontends::http::route::decode;
use crate::frontends::http::{caller, misspelled, read};
use crate::service::master::Master;
use crate::service::operator::{quota, weights};

/// Handles `GET /quota`, `POST /quota` with a `QuotaRequest`, and `DELETE /quota/ROLE`.
pub(crate) async fn handle_quota(
    master: &Master,
    parts: &Parts,
    body: &[u8],
) -> Result<Response<Body>, ApiError> {
    match parts.method {
        Method::GET => {
            let snapshot = read::snapshot(master, parts).await?;
            let permissions = caller::permissions(master, parts);
            let response =
                json(protocol::json::to_vec(&quota::status_of(snapshot.state(), &permissions)));
            Ok(tagged(snapshot.mark(response), &snapshot.state().quotas_tag()))
        }
        Method::POST => {
            let change = change::read(master, parts, body)?;
            misspelled::reject::<QuotaRequest>(body)?;
            let request: QuotaRequest = protocol::json::from_slice(body).map_err(|error| {
                ApiError::BadRequest(format!("Failed to parse the quota request: {error}"))
            })?;
            quota::set(master, &change, &request).await?;
            Ok(status(StatusCode::OK))
        }
        Method::DELETE => {
            let change = change::read(master, parts, body)?;
            let path = decode(parts.uri.path());
            let role = path.split_once("quota/").map_or("", |(_, role)| role);
            quota::remove(master, &change, role).await?;
            Ok(status(StatusCode::OK))
        }
        _ => Err(ApiError::MethodNotAllowed("GET, POST, DELETE", parts.method.to_string())),
    }
}

/// Handles `GET /weights` and `PUT /weights`, which both use an array of `WeightInfo`.
pub(crate) async fn handle_weights(
    master: &Master,
    parts: &Parts,
    body: &[u8],
) -> Result<Response<Body>, ApiError> {
    match parts.method {
        Method::GET => {
            let snapshot = read::snapshot(master, parts).await?;
            let visible = weights::list(snapshot.state(), &caller::permissions(master, parts));
            let encoded: Vec<_> = visible.iter().map(protocol::json::to_vec).collect();
            let array = [b"[".as_slice(), &encoded.join(b",".as_slice()), b"]"].concat();
            Ok(snapshot.mark(json(array)))
        }
        Method::PUT => {
            let change = change::read(master, parts, body)?;
            let infos: Vec<WeightInfo> =
                protocol::json::list_from_slice(body).map_err(|error| {
                    ApiError::BadRequest(format!("Failed to parse the weights: {error}"))
                })?;
            weights::update(master, &change, &infos).await?;
            Ok(status(StatusCode::OK))
        }
        _ => Err(ApiError::MethodNotAllowed("GET, PUT", parts.method.to_string())),
    }
}
