//! `/enroll`, where hosts get their certificates, and `/nodes`, where administrators manage them.

use std::net::Ipv4Addr;
use std::sync::Arc;

use http::Response;
use pki::Presented;
use pki::api::{Cluster, Leave, Renew};
use scheduler_core::model::operations::Discarded;

use crate::frontends::http::body::{ApiError, Body};
use crate::frontends::http::call::{Call, respond, serve};
use crate::frontends::http::{caller, change, leader};
use crate::frontends::transport::Socket;
use crate::service::nodes::{self, administer, enroll, removal};

/// Serves `/enroll`. A join token or a node's key authenticates the changes.
pub(crate) async fn enroll(call: &Call<'_>) -> Result<Response<Body>, ApiError> {
    let Call { master, parts, .. } = *call;
    if call.is(&routes::AUTHORITY) {
        let state = nodes::state(master);
        let chain = state.authority().map_or_default(|it| it.chain.to_string());
        return Ok(respond(
            &routes::AUTHORITY,
            &Cluster { chain, ..enroll::cluster(master, &state)? },
        ));
    }
    let missing =
        || ApiError::Forbidden("A client certificate with the host's key is required".into());
    let presented = parts.extensions.get::<Arc<Presented>>().ok_or_else(missing)?;
    serve! { call;
        JOIN(request) => enroll::join(master, (call.term()?, caller::operator(parts)), presented, request).await?,
        RENEW(request) => renew(call, presented, request).await?,
        CHANGE_NODE(request) => {
            let source = caller::peer(parts).unwrap_or(Ipv4Addr::UNSPECIFIED.into());
            nodes::change::change(master, (call.term()?, caller::operator(parts)), (presented, source), request).await?
        },
        LEAVE(request) => leave(call, presented, request).await?,
    }
}

async fn leave(
    call: &Call<'_>,
    presented: &Presented,
    Leave { force }: Leave,
) -> Result<Cluster, ApiError> {
    let (master, term, state) = (call.master, call.term()?, nodes::state(call.master));
    if let Ok(node) = enroll::recognize(&state, presented)
        && state.node(&node.name).is_some_and(|it| it.key == presented.leaf.key)
    {
        let caller = enroll::as_node(
            caller::operator(call.parts),
            &pki::Peer::node(node.role, node.name.clone()),
        );
        // The host keeps its volumes, and is cleaned up whether or not the cluster agrees.
        let discarded = if force { Discarded::everything() } else { Discarded::default() };
        removal::remove(master, (term, caller), &node.name, (force, discarded)).await?;
    }
    Ok(enroll::cluster(master, &nodes::state(master))?)
}

/// Renews a certificate from this master's own state. A master that has missed a rotation needs that to vote.
fn renew_without_leader(call: &Call<'_>, presented: &Presented) -> Option<Cluster> {
    let state = nodes::state(call.master);
    leader::check_membership(call.master).ok()?;
    let is_behind = presented.leaf.generation < state.authority()?.generation;
    enroll::issue_if_due(call.master, &state, presented).ok()?.filter(|_| is_behind)
}

async fn renew(
    call: &Call<'_>,
    presented: &Presented,
    request: Renew,
) -> Result<Cluster, ApiError> {
    if crate::service::backups::recovery::is_pending(call.master) {
        return Err(ApiError::Unavailable("The restore of the cluster is being completed".into()));
    }
    let term = match call.term() {
        Err(error @ ApiError::Unavailable(_)) => {
            return renew_without_leader(call, presented).ok_or(error);
        }
        term => term?,
    };
    let (master, sender) = (call.master, (term, caller::operator(call.parts)));
    let subject = enroll::recognize(&nodes::state(master), presented)?;
    if let Some(release) = &request.release {
        master.nodes.note_release(&subject.name, release);
    }
    call.parts.extensions.get::<Socket>().into_iter().for_each(Socket::establish);
    let mut cluster = enroll::renew(master, sender, presented, &request.seen).await?;
    if request.wants_node {
        cluster.node = administer::observe(master, &subject.name).await?;
    }
    Ok(cluster)
}

/// Serves `/nodes`.
pub(crate) async fn administer(call: &Call<'_>) -> Result<Response<Body>, ApiError> {
    let (master, change) = (call.master, change::read(call.master, call.parts, &call.body)?);
    leader::confirm(master).await?;
    serve! { call;
        NODES => administer::list(master)?,
        REMOVE_NODE(request) => {
            let options = (request.force, Discarded::default());
            removal::remove(master, (change.term, change.caller), &request.name, options).await?;
            administer::list(master)?
        },
        ROTATE_CA(request) => administer::rotate(master, change, request).await.and_then(|()| administer::list(master))?,
        JOIN_TOKENS => administer::tokens(master),
        CREATE_JOIN_TOKEN(request) => administer::create_token(master, change, request, call.identity(None)).await?,
        REVOKE_JOIN_TOKEN(token) => administer::revoke_token(master, change, &token.id).await.map(|()| administer::tokens(master))?,
    }
}
