//! The `status`, `quorum`, `takeover` and `unhealthy-agents` endpoints: this master's identity, and the health of
//! masters and agents.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::request::Parts;
use http::{Request, Response};
use serde_json::json;

use super::{proxy, reads};
use crate::frontends::extensions::{takeover, unhealthy};
use crate::frontends::http::body::{self, ApiError, Body};
use crate::frontends::http::{caller, leader, token};
use crate::quorum::leadership::LeaderStatus;
use crate::service::master::Master;

const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) fn own(master: &Master, parts: &Parts) -> Response<Body> {
    let status = json!({
        "cluster": master.config.cluster,
        "version": env!("CARGO_PKG_VERSION"),
        "leader": leader::leader(master).ok(),
        "masters": master.addresses(),
        "principal": caller::authenticated(parts),
        "has_form": token::has_form(master),
        "read_only": false,
        "now": master.now(),
    });
    body::json(status.to_string())
}

pub(super) async fn quorum(master: &Master) -> Response<Body> {
    let status = master.journal.status();
    let leader = status.leader.filter(|_| leader::leader(master).is_ok());
    let probes = status.members.into_iter().map(|member| async move {
        let probe = proxy::send(
            &member.address,
            None,
            proxy::trust(master),
            Request::get("/health"),
            Bytes::new(),
        );
        let response = tokio::time::timeout(PROBE_TIMEOUT, probe).await.ok().and_then(Result::ok);
        let state = match &response {
            None => "UNREACHABLE",
            Some(response) if !response.status().is_success() => "UNHEALTHY",
            Some(_) if leader == Some(member.node) => "LEADER",
            Some(_) if member.voter => "FOLLOWER",
            Some(_) => "LEARNER",
        };
        let index = response
            .and_then(|it| it.headers().get("mesolith-index")?.to_str().ok()?.parse::<u64>().ok());
        json!({"address": member.address, "state": state, "index": index})
    });
    let items = futures::future::join_all(probes).await;
    body::json(json!({"term": status.term, "items": items}).to_string())
}

pub(super) async fn unhealthy_agents(
    master: &Master,
    parts: &Parts,
    request: Arc<query::Request>,
) -> Result<Response<Body>, ApiError> {
    let is_current = !request.is_historical();
    match master.leadership.now() {
        LeaderStatus::Following(leader) if is_current => {
            proxy::to_leader(master, &leader, parts, Bytes::new()).await
        }
        LeaderStatus::Leading(_) if is_current => Ok(unhealthy::list(master)),
        _ => reads::handle(&master.queries, parts, request).await,
    }
}

pub(super) async fn takeover(master: &Master, parts: &Parts) -> Result<Response<Body>, ApiError> {
    match master.leadership.now() {
        LeaderStatus::Following(leader) => {
            proxy::to_leader(master, &leader, parts, Bytes::new()).await
        }
        _ => Ok(takeover::status(master)),
    }
}
