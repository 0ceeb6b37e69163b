//! `/enroll`, where hosts get their certificates, and `/nodes`, where administrators manage them.

use std::sync::Arc;

use http::request::Parts;
use http::{Method, Response};
use pki::Presented;
use pki::api::{self, Renew, Revoke};
use protocol::access::Action;
use serde::de::DeserializeOwned;

use crate::frontends::http::body::{ApiError, Body, json};
use crate::frontends::http::{caller, change, leader};
use crate::frontends::transport::Socket;
use crate::service::master::Master;
use crate::service::nodes::{self, administer, enroll};
use crate::views::json::to_vec;

fn path(parts: &Parts) -> &str {
    let path = parts.uri.path();
    path.strip_prefix("/master").unwrap_or(path).trim_end_matches('/')
}

fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, ApiError> {
    serde_json::from_slice(body)
        .map_err(|error| ApiError::BadRequest(format!("cannot parse the request: {error}")))
}

fn require(parts: &Parts, method: &'static str) -> Result<(), ApiError> {
    if parts.method == method {
        Ok(())
    } else {
        Err(ApiError::MethodNotAllowed(method, parts.method.to_string()))
    }
}

/// Serves `/enroll`. A join token or a node's key authenticates the changes.
pub(crate) async fn enroll(
    master: &Master,
    parts: &Parts,
    body: &[u8],
) -> Result<Response<Body>, ApiError> {
    let path = path(parts);
    if path == api::AUTHORITY {
        require(parts, "GET")?;
        return Ok(json(to_vec(&enroll::cluster(master, &nodes::state(master))?)));
    }
    if path != api::JOIN && path != api::RENEW {
        return Err(ApiError::NotFound);
    }
    require(parts, "POST")?;
    let missing =
        || ApiError::Forbidden("A client certificate with the host's key is required".into());
    let presented = parts.extensions.get::<Arc<Presented>>().ok_or_else(missing)?;
    let sender = (leader::leading(master, &parts.uri)?, caller::operator(parts));
    if path == api::JOIN {
        return Ok(json(to_vec(&enroll::join(master, sender, presented, parse(body)?).await?)));
    }
    let subject = enroll::recognize(&nodes::state(master), presented)?;
    parts.extensions.get::<Socket>().into_iter().for_each(Socket::establish);
    let Renew { seen, wants_node } = parse(body)?;
    let mut cluster = enroll::renew(master, sender, presented, &seen).await?;
    if wants_node {
        cluster.node =
            administer::list(master)?.nodes.into_iter().find(|it| *it.name == *subject.name);
    }
    Ok(json(to_vec(&cluster)))
}

/// Serves `/nodes`. A join token can add a master, so every call needs the permission to change the quorum.
pub(crate) async fn administer(
    master: &Master,
    parts: &Parts,
    body: &[u8],
) -> Result<Response<Body>, ApiError> {
    caller::permissions(master, parts)
        .check(Action::ChangeQuorum, None)
        .map_err(ApiError::Forbidden)?;
    let change = change::read(master, parts, body)?;
    leader::confirm(master).await?;
    let path = path(parts);
    match path {
        api::NODES => require(parts, "GET")?,
        api::TOKENS if parts.method == Method::GET => {
            return Ok(json(to_vec(&administer::tokens(master))));
        }
        api::TOKENS | api::REVOKE | api::REMOVE | api::ROTATE => require(parts, "POST")?,
        _ => return Err(ApiError::NotFound),
    }
    match path {
        api::TOKENS => {
            return Ok(json(to_vec(
                &administer::create_token(master, change, parse(body)?).await?,
            )));
        }
        api::REVOKE => {
            administer::revoke_token(master, change, &parse::<Revoke>(body)?.id).await?;
            return Ok(json(to_vec(&administer::tokens(master))));
        }
        api::REMOVE => administer::remove(master, change, parse(body)?).await?,
        api::ROTATE => administer::rotate(master, change, parse(body)?).await?,
        _ => {}
    }
    Ok(json(to_vec(&administer::list(master)?)))
}
