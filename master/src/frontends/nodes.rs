//! `/enroll`, where hosts get their certificates, and `/nodes`, where administrators manage them.

use std::sync::Arc;

use http::Response;
use pki::Presented;
use pki::api::{Cluster, Renew};

use crate::frontends::http::body::{ApiError, Body};
use crate::frontends::http::call::{Call, respond, serve};
use crate::frontends::http::{caller, change, leader};
use crate::frontends::transport::Socket;
use crate::service::nodes::{self, administer, enroll};

/// Serves `/enroll`. A join token or a node's key authenticates the changes.
pub(crate) async fn enroll(call: &Call<'_>) -> Result<Response<Body>, ApiError> {
    let Call { master, parts, .. } = *call;
    if call.is(&routes::AUTHORITY) {
        return Ok(respond(&routes::AUTHORITY, &enroll::cluster(master, &nodes::state(master))?));
    }
    let missing =
        || ApiError::Forbidden("A client certificate with the host's key is required".into());
    let presented = parts.extensions.get::<Arc<Presented>>().ok_or_else(missing)?;
    serve! { call;
        JOIN(request) => enroll::join(master, (call.term()?, caller::operator(parts)), presented, request).await?,
        RENEW(request) => renew(call, presented, request).await?,
    }
}

async fn renew(
    call: &Call<'_>,
    presented: &Presented,
    request: Renew,
) -> Result<Cluster, ApiError> {
    let (master, sender) = (call.master, (call.term()?, caller::operator(call.parts)));
    let subject = enroll::recognize(&nodes::state(master), presented)?;
    call.parts.extensions.get::<Socket>().into_iter().for_each(Socket::establish);
    let mut cluster = enroll::renew(master, sender, presented, &request.seen).await?;
    if request.wants_node {
        cluster.node =
            administer::list(master)?.nodes.into_iter().find(|it| *it.name == *subject.name);
    }
    Ok(cluster)
}

/// Serves `/nodes`.
pub(crate) async fn administer(call: &Call<'_>) -> Result<Response<Body>, ApiError> {
    let (master, change) = (call.master, change::read(call.master, call.parts, &call.body)?);
    leader::confirm(master).await?;
    serve! { call;
        NODES => administer::list(master)?,
        REMOVE_NODE(request) => administer::remove(master, change, request).await.and_then(|()| administer::list(master))?,
        ROTATE_CA(request) => administer::rotate(master, change, request).await.and_then(|()| administer::list(master))?,
        JOIN_TOKENS => administer::tokens(master),
        CREATE_JOIN_TOKEN(request) => administer::create_token(master, change, request, call.identity(None)).await?,
        REVOKE_JOIN_TOKEN(token) => administer::revoke_token(master, change, &token.id).await.map(|()| administer::tokens(master))?,
    }
}
