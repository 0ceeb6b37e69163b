//! `/api/auth`: tokens, sessions and single sign-on. Its routes authenticate by themselves, because some are public and
//! the others must work for a principal without any permission.

mod request;
mod sso;
mod tokens;

use bytes::Bytes;
use http::request::Parts;
use http::{Method, Response};
use identity::api::{Identity, Methods, TokenInfo};
use scheduler_api::permissions::is_administrator;

use self::request::{Sender, respond};
use crate::auth::Realm;
use crate::frontends::http::body::{ApiError, Body};
use crate::frontends::http::{leader, route, token};
use crate::frontends::ui::proxy;
use crate::quorum::leadership::LeaderStatus;
use crate::service::master::Master;

pub(crate) async fn handle(
    master: &Master,
    parts: &Parts,
    body: Bytes,
) -> Result<Response<Body>, ApiError> {
    let decoded = route::decode(parts.uri.path());
    let path = decoded.split_once("/api/auth").map_or("", |it| it.1).trim_matches('/');
    match (&parts.method, path) {
        (&Method::GET, "methods") => return Ok(respond(&methods(master))),
        (&Method::GET, "whoami") => return whoami(master, parts).await,
        _ => {}
    }
    // A page cannot follow a redirect to the leader.
    if let LeaderStatus::Following(leader) = master.leadership.now() {
        let response = proxy::forward(master, &leader, parts, body).await?;
        return Ok(proxy::relay(
            response,
            proxy::JSON,
            &["cache-control", "mesolith-outcome", "set-cookie"],
        ));
    }
    let term = leader::leading(master, &parts.uri)?;
    let call = request::Call { master, parts, term, body };
    match (&parts.method, path.split_once('/').unwrap_or((path, ""))) {
        (&Method::GET, ("tokens", "")) => tokens::list(&call).await,
        (&Method::POST, ("tokens", "")) => tokens::create(&call).await,
        (&Method::DELETE, ("tokens", id)) => tokens::revoke(&call, id).await,
        (&Method::POST, ("sessions", "")) => tokens::open_session(&call).await,
        (&Method::POST, ("logout", "")) => tokens::logout(&call).await,
        (&Method::GET, ("sso", "")) => sso::show(&call).await,
        (&Method::PUT, ("sso", "")) => sso::configure(&call).await,
        (&Method::DELETE, ("sso", "")) => sso::remove(&call).await,
        (&Method::POST, ("sso", step @ ("start" | "finish" | "device" | "poll"))) => {
            sso::step(&call, step).await
        }
        _ => Err(ApiError::Unknown(format!("/api/auth has no such route for {}", parts.method))),
    }
}

fn methods(master: &Master) -> Methods {
    Methods {
        authenticates: master.access.requires(Realm::Services),
        has_form: token::has_form(master),
        has_passwords: master.access.credentials().entries().next().is_some(),
        has_sso: master.committed.machines().scheduler.platform.people.sso().is_some(),
    }
}

async fn whoami(master: &Master, parts: &Parts) -> Result<Response<Body>, ApiError> {
    if !master.access.requires(Realm::Services) {
        let administrator = is_administrator(&master.access.permissions(None));
        return Ok(respond(&Identity { administrator, ..Identity::default() }));
    }
    let Sender { principal, permissions, bearer } = Sender::of(master, parts).await?;
    let machines = master.committed.machines();
    let people = &machines.scheduler.platform.people;
    let level = |operates| if operates { "operator" } else { "viewer" }.to_owned();
    Ok(respond(&Identity {
        administrator: is_administrator(&permissions),
        groups: people.groups_of(&principal).iter().map(ToString::to_string).collect(),
        namespaces: permissions
            .namespaces()
            .map(|(name, it)| (name.to_owned(), level(it)))
            .collect(),
        token: bearer
            .and_then(|it| Some(TokenInfo::of(it.id(), people.token(it.id())?, master.now()))),
        principal: Some(principal.to_string()),
    }))
}
