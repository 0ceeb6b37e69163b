//! Creates, lists and revokes tokens and sessions.

use http::Response;
use identity::api::{NewToken, SESSION_SECONDS, TOKEN_SECONDS, TokenInfo, Tokens};
use identity::token::Bearer;
use platform_state::people::{self, Command, Kind, Token};
use protocol::access::authorization;
use routes::types::Empty;
use scheduler_api::permissions::{check_administrator, is_administrator};
use statemachine::Principal;
use statemachine::cluster::FeatureLevel;

use super::request::{Sender, generate};
use crate::frontends::http::body::{ApiError, Body};
use crate::frontends::http::call::{Call, respond};
use crate::frontends::http::leader;
use crate::service::operator::OperatorError;

pub(super) async fn list(call: &Call<'_>, sender: &Sender) -> Result<Tokens, ApiError> {
    leader::confirm(call.master).await?;
    Ok(visible(call, sender, |_, _| true))
}

/// Returns the selected ones of the sender's own tokens or, for an administrator, of all tokens.
fn visible(call: &Call<'_>, sender: &Sender, is_selected: impl Fn(&str, &Token) -> bool) -> Tokens {
    let (machines, now) = (call.master.committed.machines(), call.master.now());
    let sees_all = is_administrator(&sender.permissions);
    let all = machines.scheduler.platform.people.tokens();
    let mut found: Vec<_> = all
        .filter(|(id, it)| (sees_all || it.principal == sender.principal) && is_selected(id, it))
        .collect();
    found.sort_by_key(|(_, it)| it.created);
    Tokens { tokens: found.into_iter().map(|(id, it)| TokenInfo::of(id, it, now)).collect() }
}

/// Exchanges a password or a token for a session.
pub(super) async fn open_session(
    call: &Call<'_>,
    sender: &Sender,
) -> Result<Response<Body>, ApiError> {
    let request = NewToken { ttl_seconds: Some(SESSION_SECONDS), ..NewToken::default() };
    call.signed_in(&issue(call, sender, Kind::Session, request).await?, SESSION_SECONDS)
}

pub(super) async fn issue(
    call: &Call<'_>,
    sender: &Sender,
    kind: Kind,
    request: NewToken,
) -> Result<Bearer, ApiError> {
    if people::is_metrics_reader(&sender.principal) {
        return Err(ApiError::Forbidden("a token for metrics cannot create other tokens".into()));
    }
    let principal = request.principal.map_or_else(|| sender.principal.clone(), Principal::from);
    if principal != sender.principal {
        sender.check_covers(call.master, &principal)?;
    }
    let level = call.master.committed.load().state.cluster.feature_level;
    if people::is_metrics_reader(&principal) && level < FeatureLevel::SAFE_DEFAULTS {
        return Err(ApiError::BadRequest(format!(
            "a token for metrics requires feature level {}; finish upgrading the masters",
            FeatureLevel::SAFE_DEFAULTS
        )));
    }
    let mut bearer = generate()?;
    if let Some(identity) = call.identity(Some(&sender.principal)) {
        bearer = bearer.with_id(&identity);
    }
    let token = people::NewToken {
        id: bearer.id().into(),
        hash: bearer.hash().into(),
        principal,
        kind,
        description: request.description,
        lifetime_ms: request.ttl_seconds.unwrap_or(TOKEN_SECONDS).saturating_mul(1000),
    };
    let command = Command::CreateToken {
        token,
        creator: sender.principal.clone(),
        presented: sender.bearer.as_ref().map(|it| it.id().into()),
        has_password: call
            .master
            .access
            .credentials()
            .find(authorization(&call.parts.headers))
            .is_some(),
        is_administrator: is_administrator(&sender.permissions),
        records_issuers: level >= FeatureLevel::SAFE_DEFAULTS,
    };
    match call.commit_as(&sender.principal, command).await {
        Err(_) if call.created(&bearer).is_ok() => {
            Err(OperatorError::already_created("token", bearer.id()).into())
        }
        committed => committed.map(|()| bearer),
    }
}

/// Revokes one token or, without an id, all tokens of the parameter `principal`.
pub(super) async fn revoke(call: &Call<'_>, sender: &Sender) -> Result<Tokens, ApiError> {
    let id = &*call.parameter;
    let (selected, object) = match call.query("principal") {
        None if !id.is_empty() => (visible(call, sender, |it, _| it == id), format!("token {id}")),
        Some(name) if id.is_empty() => {
            if name != *sender.principal {
                check_administrator(&sender.permissions).map_err(ApiError::Forbidden)?;
            }
            (visible(call, sender, |_, it| *it.principal == name), format!("a token of {name}"))
        }
        _ => {
            return Err(ApiError::BadRequest(
                "expected either an id or the parameter 'principal'".into(),
            ));
        }
    };
    if selected.tokens.is_empty() {
        return Err(ApiError::Unknown(format!(
            "{object} does not exist; see `mesolith token list`"
        )));
    }
    let before = visible(call, sender, |_, it| it.revoked.is_some()).tokens;
    let before: std::collections::BTreeSet<_> = before.into_iter().map(|it| it.id).collect();
    let ids = selected.tokens.iter().map(|it| it.id.as_str().into()).collect();
    call.commit_as(&sender.principal, Command::RevokeTokens { ids }).await?;
    Ok(visible(call, sender, |id, it| it.revoked.is_some() && !before.contains(id)))
}

/// Revokes the token of the request.
pub(super) async fn logout(call: &Call<'_>, sender: &Sender) -> Result<Response<Body>, ApiError> {
    let (principal, bearer) = (&sender.principal, sender.bearer.as_ref());
    let bearer =
        bearer.ok_or_else(|| ApiError::BadRequest("the request has no token to revoke".into()))?;
    call.commit_as(principal, Command::RevokeTokens { ids: vec![bearer.id().into()] }).await?;
    Ok(call.with_cookie(respond(&routes::LOGOUT, &Empty {}), bearer, 0))
}
