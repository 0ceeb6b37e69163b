//! Configures single sign-on, and runs the steps of a sign-in.

use std::sync::Arc;
use std::time::Duration;

use http::Response;
use identity::api::{Poll, Polled, SsoSettings, Start};
use identity::oidc::{self, OidcError, Progress, Provider, User};
use identity::token::Bearer;
use platform_state::people::{CLIENT_SECRET_CONTEXT, Command, SSO_PREFIX, Sso};
use scheduler_api::permissions::check_administrator;
use tokio::sync::Semaphore;

use super::request::{Call, generate, respond};
use crate::auth::Realm;
use crate::frontends::http::body::{ApiError, Body};
use crate::service::keys;

/// Anonymous clients can start a sign-in, so the number of exchanges with the provider is limited.
static EXCHANGES: Semaphore = Semaphore::const_new(16);
/// How long a step waits for its turn.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(2);
/// The limit on all of a step's requests to the provider. It is below the timeout of a follower that forwards it.
const STEP_TIMEOUT: Duration = Duration::from_secs(15);

impl From<OidcError> for ApiError {
    fn from(error: OidcError) -> Self {
        match error {
            OidcError::Invalid(_) => Self::BadRequest(error.to_string()),
            OidcError::Unusable(..) => Self::BadGateway(error.to_string()),
            OidcError::Rejected(_) => Self::Forbidden(error.to_string()),
        }
    }
}

fn configured(call: &Call<'_>) -> Result<Arc<Sso>, ApiError> {
    let sso = call.master.committed.machines().scheduler.platform.people.sso().cloned();
    let missing =
        "single sign-on is not configured; an administrator does so with `mesolith sso configure`";
    sso.ok_or_else(|| ApiError::Unknown(missing.into()))
}

pub(super) async fn show(call: &Call<'_>) -> Result<Response<Body>, ApiError> {
    check_administrator(&call.sender().await?.permissions).map_err(ApiError::Forbidden)?;
    Ok(respond(&SsoSettings::of(&*configured(call)?)))
}

/// Stores the settings, once the provider's metadata and keys have been read with them.
pub(super) async fn configure(call: &Call<'_>) -> Result<Response<Body>, ApiError> {
    let sender = call.sender().await?;
    sender.check_covers(call.master, &SSO_PREFIX.into())?;
    let settings: SsoSettings = call.json()?;
    if !settings.allow_http {
        oidc::require_tls(&settings.issuer)?;
    }
    let mut sso = settings.stored();
    Box::pin(Provider::discover(sso.clone(), None)).await?;
    if let Some(secret) = settings.client_secret.filter(|it| !it.is_empty()) {
        let sealed =
            keys::seal(call.master, call.term, CLIENT_SECRET_CONTEXT, secret.as_bytes()).await;
        sso.client_secret = Some(sealed.map_err(|error| ApiError::Conflict(error.to_string()))?);
    }
    let response = respond(&SsoSettings::of(&sso));
    call.commit(&sender.principal, Command::ConfigureSso { sso: Some(sso.into()) }).await?;
    Ok(response)
}

pub(super) async fn remove(call: &Call<'_>) -> Result<Response<Body>, ApiError> {
    let sender = call.sender().await?;
    check_administrator(&sender.permissions).map_err(ApiError::Forbidden)?;
    call.commit(&sender.principal, Command::ConfigureSso { sso: None }).await?;
    Ok(respond(&serde_json::json!({})))
}

/// The result of an exchange with the provider.
enum Outcome {
    Responded(Response<Body>),
    Authenticated(User),
}

/// Runs a public step of a sign-in.
pub(super) async fn step(call: &Call<'_>, step: &str) -> Result<Response<Body>, ApiError> {
    let sso = configured(call)?;
    if !call.master.access.requires(Realm::Services) {
        return Err(ApiError::Conflict("this cluster has no authentication".into()));
    }
    let permit = tokio::time::timeout(QUEUE_TIMEOUT, EXCHANGES.acquire()).await;
    let _permit = permit.map_err(|_| {
        ApiError::TooMany(QUEUE_TIMEOUT, "Too many sign-ins are in progress".into())
    })?;
    let outcome = tokio::time::timeout(STEP_TIMEOUT, Box::pin(exchange(call, &sso, step))).await;
    let user = match outcome
        .map_err(|_| OidcError::Unusable(sso.issuer.clone(), "it is too slow".into()))??
    {
        Outcome::Responded(response) => return Ok(response),
        Outcome::Authenticated(user) => user,
    };
    let bearer = sign_in(call, &sso, user).await?;
    if step == "poll" {
        return Ok(respond(&Polled { session: Some(call.created(&bearer)?), slow_down: false }));
    }
    call.signed_in(&bearer, sso.session_ms / 1000)
}

async fn exchange(call: &Call<'_>, sso: &Sso, step: &str) -> Result<Outcome, ApiError> {
    let secret =
        sso.client_secret.as_ref().map(|it| call.master.keyring.open(CLIENT_SECRET_CONTEXT, it));
    let secret = secret
        .transpose()
        .map_err(|it| ApiError::Conflict(format!("cannot read the client secret: {it}")))?;
    let secret = secret.map(|it| String::from_utf8_lossy(&it).into_owned());
    let provider = Provider::discover(sso.clone(), secret).await?;
    Ok(match step {
        "start" => {
            Outcome::Responded(respond(&provider.start(&call.json::<Start>()?.redirect_uri)?))
        }
        "finish" => Outcome::Authenticated(provider.finish(call.json()?).await?),
        "device" => Outcome::Responded(respond(&provider.start_device().await?)),
        _ => match provider.poll(&call.json::<Poll>()?.device_code).await? {
            Progress::Done(user) => Outcome::Authenticated(user),
            other => Outcome::Responded(respond(&Polled {
                session: None,
                slow_down: other == Progress::SlowDown,
            })),
        },
    })
}

async fn sign_in(call: &Call<'_>, sso: &Arc<Sso>, user: User) -> Result<Bearer, ApiError> {
    let (bearer, User { name, groups }) = (generate()?, user);
    let principal = format!("{SSO_PREFIX}{name}").into();
    let (id, hash) = (bearer.id().into(), bearer.hash().into());
    call.commit(&principal, Command::SignIn { id, hash, sso: sso.clone(), name, groups }).await?;
    Ok(bearer)
}
