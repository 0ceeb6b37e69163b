//! Configures single sign-on, and runs the steps of a sign-in.

use std::sync::Arc;
use std::time::Duration;

use http::Response;
use identity::api::{Polled, SsoSettings};
use identity::oidc::{self, OidcError, Progress, Provider};
use identity::token::Bearer;
use platform_state::people::{CLIENT_SECRET_CONTEXT, Command, SSO_PREFIX, Sso, User};
use routes::{FINISH_SSO, POLL_DEVICE, START_DEVICE, START_SSO};
use tokio::sync::Semaphore;

use super::request::{Sender, generate};
use crate::auth::Realm;
use crate::frontends::http::body::{ApiError, Body};
use crate::frontends::http::call::{Call, respond};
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

pub(super) fn configured(call: &Call<'_>) -> Result<Arc<Sso>, ApiError> {
    let sso = call.master.committed.machines().scheduler.platform.people.sso().cloned();
    let missing =
        "single sign-on is not configured; an administrator does so with `mesolith sso configure`";
    sso.ok_or_else(|| ApiError::Unknown(missing.into()))
}

/// Stores the settings, once the provider's metadata and keys have been read with them.
pub(super) async fn configure(
    call: &Call<'_>,
    sender: &Sender,
    settings: SsoSettings,
) -> Result<SsoSettings, ApiError> {
    sender.check_covers(call.master, &SSO_PREFIX.into())?;
    if !settings.allow_http {
        oidc::require_tls(&settings.issuer)?;
    }
    let mut sso = settings.stored();
    Box::pin(Provider::discover(sso.clone(), None)).await?;
    if let Some(secret) = settings.client_secret.filter(|it| !it.is_empty()) {
        let sealed =
            keys::seal(call.master, call.term()?, CLIENT_SECRET_CONTEXT, secret.as_bytes()).await;
        sso.client_secret = Some(sealed.map_err(|error| ApiError::Conflict(error.to_string()))?);
    }
    let response = SsoSettings::of(&sso);
    call.commit_as(&sender.principal, Command::ConfigureSso { sso: Some(sso.into()) }).await?;
    Ok(response)
}

/// Frees the parameter `principal`, or with `all` every principal, for another account.
pub(super) async fn forget(call: &Call<'_>, sender: &Sender) -> Result<(), ApiError> {
    let principal = match (call.query("principal"), call.query("all").as_deref()) {
        (Some(name), None) => Some(name.into()),
        (None, Some("true")) => None,
        _ => return Err(ApiError::BadRequest("expected either 'principal' or 'all=true'".into())),
    };
    sender.check_covers(call.master, &principal.clone().unwrap_or_else(|| SSO_PREFIX.into()))?;
    call.commit_as(&sender.principal, Command::ForgetSubject { principal }).await
}

/// The result of an exchange with the provider.
enum Outcome {
    Responded(Response<Body>),
    Authenticated(User),
}

/// Runs a public step of a sign-in.
pub(super) async fn step(call: &Call<'_>) -> Result<Response<Body>, ApiError> {
    let sso = configured(call)?;
    if !call.master.access.requires(Realm::Services) {
        return Err(ApiError::Conflict("this cluster has no authentication".into()));
    }
    let permit = tokio::time::timeout(QUEUE_TIMEOUT, EXCHANGES.acquire()).await;
    let _permit = permit.map_err(|_| {
        ApiError::TooMany(QUEUE_TIMEOUT, "Too many sign-ins are in progress".into())
    })?;
    let outcome = tokio::time::timeout(STEP_TIMEOUT, Box::pin(exchange(call, &sso))).await;
    let user = match outcome
        .map_err(|_| OidcError::Unusable(sso.issuer.clone(), "it is too slow".into()))??
    {
        Outcome::Responded(response) => return Ok(response),
        Outcome::Authenticated(user) => user,
    };
    let bearer = sign_in(call, &sso, user).await?;
    if call.is(&POLL_DEVICE) {
        let session = Some(call.created(&bearer)?);
        return Ok(respond(&POLL_DEVICE, &Polled { session, slow_down: false }));
    }
    call.signed_in(&bearer, sso.session_ms / 1000)
}

async fn exchange(call: &Call<'_>, sso: &Sso) -> Result<Outcome, ApiError> {
    let secret =
        sso.client_secret.as_ref().map(|it| call.master.keyring.open(CLIENT_SECRET_CONTEXT, it));
    let secret = secret
        .transpose()
        .map_err(|it| ApiError::Conflict(format!("cannot read the client secret: {it}")))?;
    let secret = secret.map(|it| String::from_utf8_lossy(&it).into_owned());
    let provider = Provider::discover(sso.clone(), secret).await?;
    Ok(if call.is(&START_SSO) {
        let started = provider.start(&call.parse(&START_SSO)?.redirect_uri)?;
        Outcome::Responded(respond(&START_SSO, &started))
    } else if call.is(&FINISH_SSO) {
        Outcome::Authenticated(provider.finish(call.parse(&FINISH_SSO)?).await?)
    } else if call.is(&START_DEVICE) {
        Outcome::Responded(respond(&START_DEVICE, &provider.start_device().await?))
    } else {
        match provider.poll(&call.parse(&POLL_DEVICE)?.device_code).await? {
            Progress::Done(user) => Outcome::Authenticated(user),
            other => Outcome::Responded(respond(
                &POLL_DEVICE,
                &Polled { session: None, slow_down: other == Progress::SlowDown },
            )),
        }
    })
}

async fn sign_in(call: &Call<'_>, sso: &Arc<Sso>, user: User) -> Result<Bearer, ApiError> {
    let bearer = generate()?;
    let principal =
        call.master.committed.machines().scheduler.platform.people.principal_of(sso, &user);
    let (id, hash) = (bearer.id().into(), bearer.hash().into());
    call.commit_as(&principal, Command::SignIn { id, hash, sso: sso.clone(), user }).await?;
    Ok(bearer)
}
