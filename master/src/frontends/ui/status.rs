//! The `status`, `quorum`, `takeover` and `unhealthy-agents` endpoints: this master's identity, and the health of
//! masters and agents.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::AUTHORIZATION;
use http::request::Parts;
use http::{Request, Response};
use protocol::access::Action;
use serde_json::{Value, json};

use super::{proxy, reads};
use crate::auth::Realm;
use crate::frontends::extensions::{takeover, unhealthy};
use crate::frontends::http::body::{self, ApiError, Body};
use crate::frontends::http::{caller, leader, token};
use crate::quorum::leadership::LeaderStatus;
use crate::service::master::Master;

const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) async fn own(master: &Master, parts: &Parts) -> Response<Body> {
    let status = json!({
        "cluster": master.config.cluster,
        "version": env!("CARGO_PKG_VERSION"),
        "leader": leader::leader(master).ok(),
        "masters": master.addresses(),
        "principal": caller::authenticated(parts),
        "has_form": token::has_form(master),
        "may": abilities(master, parts).await,
        "read_only": false,
        "now": master.now(),
    });
    body::json(status.to_string())
}

/// Lists the kinds of actions that the page offers. Returns `None` if the client would first have to authenticate.
async fn abilities(master: &Master, parts: &Parts) -> Option<Value> {
    let permissions =
        if caller::authenticated(parts).is_some() || !master.access.requires(Realm::Services) {
            caller::permissions(master, parts)
        } else {
            parts.headers.get(AUTHORIZATION)?;
            let principal = master.access.authenticate(Realm::Services, &parts.headers).await;
            master.access.permissions(principal.ok()?.as_ref())
        };
    let operated = permissions.namespaces().filter(|it| it.1).map(|it| it.0);
    Some(json!({
        "namespaces": operated.collect::<Vec<_>>(),
        "audit": permissions.can_view_all() || permissions.namespaces().next().is_some(),
        "cluster": permissions.can_view_all(),
        "define": permissions.may_any(Action::RegisterFrameworks),
        "log": permissions.may_any(Action::AccessMesosLogs),
        "drain": permissions.may_any(Action::DrainAgents),
        "reactivate": permissions.may_any(Action::ReactivateAgents),
        "maintenance": permissions.may_any(Action::GetMaintenanceSchedules),
        "teardown": permissions.may_any(Action::TeardownFrameworks),
        "quota": permissions.may_any(Action::UpdateQuotas),
        "weight": permissions.may_any(Action::UpdateWeights),
    }))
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
