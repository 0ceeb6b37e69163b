//! `/api/auth`: tokens, sessions and single sign-on. Its routes authenticate by themselves, because some are public and
//! the others must work for a principal without any permission.

mod request;
mod sso;
mod tokens;

use http::Response;
use http::header::{CACHE_CONTROL, HeaderValue};
use http::request::Parts;
use identity::api::{Identity, Methods, SsoSettings, TokenInfo};
use platform_state::people::{Command, Kind};
use routes::Permission;
use routes::types::Empty;
use scheduler_api::permissions::is_administrator;

use self::request::Sender;
use crate::auth::Realm;
use crate::frontends::http::body::{ApiError, Body};
use crate::frontends::http::call::{Call, respond, serve};
use crate::frontends::http::token;
use crate::frontends::ui::proxy;
use crate::quorum::leadership::LeaderStatus;
use crate::service::master::Master;

pub(crate) async fn handle(mut call: Call<'_>) -> Result<Response<Body>, ApiError> {
    let Call { master, parts, .. } = call;
    let mut response = if call.is(&routes::METHODS) {
        respond(&routes::METHODS, &methods(master))
    } else if call.is(&routes::WHOAMI) {
        respond(&routes::WHOAMI, &whoami(master, parts).await?)
    } else if let LeaderStatus::Following(leader) = master.leadership.now() {
        // A page cannot follow a redirect to the leader.
        let response = proxy::forward(master, &leader, parts, call.body).await?;
        proxy::relay(response, proxy::JSON, &["mesolith-outcome", "set-cookie"])
    } else {
        if call.body.is_empty() {
            call.body = "{}".into();
        }
        lead(&call).await?
    };
    response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    Ok(response)
}

/// Serves the routes that need the leader.
async fn lead(call: &Call<'_>) -> Result<Response<Body>, ApiError> {
    call.term()?;
    if call.route.permission == Permission::Public {
        return sso::step(call).await;
    }
    let sender = &Sender::of(call.master, call.parts).await?;
    if sender.permissions.identity_of().is_some() {
        let cause = "an identity cannot create, list or revoke tokens";
        return Err(ApiError::Forbidden(format!(
            "Not authorized as '{}': {cause}",
            sender.principal
        )));
    }
    call.route
        .permission
        .check(&sender.permissions, &call.parameter)
        .map_err(ApiError::Forbidden)?;
    if call.is(&routes::OPEN_SESSION) {
        return tokens::open_session(call, sender).await;
    } else if call.is(&routes::LOGOUT) {
        return tokens::logout(call, sender).await;
    }
    serve! { call;
        TOKENS => tokens::list(call, sender).await?,
        CREATE_TOKEN(request) => call.created(&tokens::issue(call, sender, Kind::Token, request).await?)?,
        REVOKE_TOKEN => tokens::revoke(call, sender).await?,
        REVOKE_TOKENS => tokens::revoke(call, sender).await?,
        SSO => SsoSettings::of(&*sso::configured(call)?),
        CONFIGURE_SSO(settings) => sso::configure(call, sender, settings).await?,
        FORGET_SUBJECTS => sso::forget(call, sender).await.map(|()| Empty {})?,
        REMOVE_SSO => call.commit_as(&sender.principal, Command::ConfigureSso { sso: None }).await.map(|()| Empty {})?,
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

async fn whoami(master: &Master, parts: &Parts) -> Result<Identity, ApiError> {
    if !master.access.requires(Realm::Services) {
        let administrator = is_administrator(&master.access.permissions(None));
        return Ok(Identity { administrator, ..Identity::default() });
    }
    let Sender { principal, permissions, bearer } = Sender::of(master, parts).await?;
    let machines = master.committed.machines();
    let people = &machines.scheduler.platform.people;
    let level = |operates| if operates { "operator" } else { "viewer" }.to_owned();
    Ok(Identity {
        administrator: is_administrator(&permissions),
        groups: people.groups_of(&principal).iter().map(ToString::to_string).collect(),
        namespaces: permissions
            .namespaces()
            .map(|(name, it)| (name.to_owned(), level(it)))
            .collect(),
        token: bearer
            .and_then(|it| Some(TokenInfo::of(it.id(), people.token(it.id())?, master.now()))),
        principal: Some(principal.to_string()),
    })
}
