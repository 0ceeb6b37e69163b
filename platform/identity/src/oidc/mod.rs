//! The master's client of an OIDC provider: the authorization code flow with PKCE, and the device flow.
//!
//! It keeps nothing between two requests, so the steps of one sign-in can reach different masters.

mod claims;
#[cfg(test)]
mod tests;
mod transport;
mod types;

use std::error::Error;
use std::time::Duration;

use openidconnect::core::{
    CoreAuthenticationFlow, CoreClientAuthMethod, CoreDeviceAuthorizationResponse,
};
use openidconnect::{
    AuthType, AuthorizationCode, ClientId, ClientSecret, CsrfToken, DeviceAuthorizationUrl,
    IssuerUrl, Nonce, NonceVerifier, OAuth2TokenResponse, PkceCodeChallenge, PkceCodeVerifier,
    RedirectUrl, Scope, TokenResponse,
};
use platform_state::people::Sso;
use serde_json::json;
use url::{Host, Url};

pub use self::claims::User;
use self::transport::Transport;
use self::types::{Client, Granted, Metadata, UserInfo};
use crate::api::{Authorization, Device, Finish};

/// The scopes that are requested by default, as far as the provider supports them.
const SCOPES: [&str; 3] = ["email", "profile", "groups"];
/// The provider's messages are truncated to this length.
const CAUSE_CHARS_MAX: usize = 500;

/// Why a step of a sign-in failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OidcError {
    /// The request is invalid.
    #[error("{0}")]
    Invalid(String),
    /// The provider is unreachable, or is not an OIDC provider.
    #[error(
        "cannot use the OIDC provider {0}: {1}; check the issuer URL, its CA, and that the masters reach it"
    )]
    Unusable(String, String),
    /// The provider rejected the request, or its response does not prove an identity.
    #[error("cannot sign in with the OIDC provider: {0}")]
    Rejected(String),
}

/// The result of one poll in the device flow.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Progress {
    /// The user has confirmed the code.
    Done(User),
    /// The user has not confirmed it yet.
    Pending,
    /// Likewise, and the provider asks for longer pauses.
    SlowDown,
}

/// A provider with its current endpoints and keys.
#[derive(Debug)]
pub struct Provider {
    sso: Sso,
    client: Client,
    device_endpoint: Option<DeviceAuthorizationUrl>,
    scopes: Vec<Scope>,
    transport: Transport,
}

/// Rejects an issuer whose responses anybody on the network could forge.
pub fn require_tls(issuer: &str) -> Result<(), OidcError> {
    let is_safe = |url: Url| match url.host() {
        _ if url.scheme() == "https" => true,
        Some(Host::Domain(name)) => name == "localhost",
        Some(Host::Ipv4(address)) => address.is_loopback(),
        Some(Host::Ipv6(address)) => address.is_loopback(),
        None => false,
    };
    let text = "the issuer must be an https:// URL; for a test, pass --allow-http";
    Url::parse(issuer)
        .is_ok_and(is_safe)
        .then_some(())
        .ok_or_else(|| OidcError::Invalid(text.into()))
}

impl Provider {
    /// Reads the provider's metadata and keys.
    pub async fn discover(sso: Sso, secret: Option<String>) -> Result<Self, OidcError> {
        let unusable = |error: &dyn Error| OidcError::Unusable(sso.issuer.clone(), cause(error));
        let issuer = IssuerUrl::new(sso.issuer.clone()).map_err(|it| unusable(&it))?;
        let transport = Transport::new(sso.ca.as_deref()).map_err(|it| unusable(&it))?;
        let metadata =
            Metadata::discover_async(issuer, &transport).await.map_err(|it| unusable(&it))?;
        let mut scopes: Vec<_> = sso.scopes.iter().cloned().map(Scope::new).collect();
        if scopes.is_empty() {
            let supported = metadata.scopes_supported();
            scopes.extend(SCOPES.map(|it| Scope::new(it.to_owned())));
            scopes.retain(|it| supported.map_or(it.as_str() != "groups", |all| all.contains(it)));
        }
        scopes.retain(|it| it.as_str() != "openid");
        let methods = metadata.token_endpoint_auth_methods_supported();
        let has_basic =
            methods.is_none_or(|it| it.contains(&CoreClientAuthMethod::ClientSecretBasic));
        let device_endpoint = metadata.additional_metadata().device_authorization_endpoint.clone();
        let id = ClientId::new(sso.client_id.clone());
        let client = Client::from_provider_metadata(metadata, id, secret.map(ClientSecret::new))
            .set_auth_type(if has_basic { AuthType::BasicAuth } else { AuthType::RequestBody });
        Ok(Self { sso, client, device_endpoint, scopes, transport })
    }

    /// Starts the authorization code flow.
    pub fn start(&self, redirect_uri: &str) -> Result<Authorization, OidcError> {
        let (challenge, verifier) = PkceCodeChallenge::new_random_sha256();
        let flow = CoreAuthenticationFlow::AuthorizationCode;
        let (url, state, nonce) = (self.client.clone().set_redirect_uri(redirect(redirect_uri)?))
            .authorize_url(flow, CsrfToken::new_random, Nonce::new_random)
            .add_scopes(self.scopes.clone())
            .set_pkce_challenge(challenge)
            .url();
        Ok(Authorization {
            url: page(url.as_str())?,
            state: state.secret().clone(),
            nonce: nonce.secret().clone(),
            verifier: verifier.secret().clone(),
        })
    }

    /// Exchanges an authorization code for the user's identity.
    pub async fn finish(&self, finish: Finish) -> Result<User, OidcError> {
        let client = self.client.clone().set_redirect_uri(redirect(&finish.redirect_uri)?);
        let request =
            client.exchange_code(AuthorizationCode::new(finish.code)).map_err(rejected)?;
        let request = request.set_pkce_verifier(PkceCodeVerifier::new(finish.verifier));
        let granted = request.request_async(&self.transport).await.map_err(rejected)?;
        self.user(&granted, Expected(Some(Nonce::new(finish.nonce)))).await
    }

    /// Starts the device flow.
    pub async fn start_device(&self) -> Result<Device, OidcError> {
        let endpoint = self.device_endpoint.clone();
        let endpoint =
            endpoint.ok_or_else(|| OidcError::Rejected("it has no device flow".into()))?;
        let client = self.client.clone().set_device_authorization_url(endpoint);
        let request = client.exchange_device_code().add_scopes(self.scopes.clone());
        let started: CoreDeviceAuthorizationResponse =
            request.request_async(&self.transport).await.map_err(rejected)?;
        let complete = started.verification_uri_complete().map(|it| it.secret().as_str());
        Ok(Device {
            device_code: started.device_code().secret().clone(),
            user_code: started.user_code().secret().clone(),
            url: page(complete.unwrap_or(started.verification_uri().as_str()))?,
            interval_seconds: started.interval().as_secs(),
            expires_seconds: started.expires_in().as_secs(),
        })
    }

    /// Asks once whether the user has confirmed a device code.
    pub async fn poll(&self, device_code: &str) -> Result<Progress, OidcError> {
        let started = json!({
            "device_code": device_code, "user_code": "", "verification_uri": self.sso.issuer,
            "expires_in": 60, "interval": 1,
        });
        let started: CoreDeviceAuthorizationResponse =
            serde_json::from_value(started).map_err(rejected)?;
        let request = self.client.exchange_device_access_token(&started).map_err(rejected)?;
        // The library polls in a loop, which is left at its first pause.
        let (sender, mut intervals) = tokio::sync::mpsc::channel::<Duration>(1);
        let pause = move |interval: Duration| {
            let _ = sender.try_send(interval);
            std::future::pending::<()>()
        };
        let granted = tokio::select! {
            biased;
            granted = request.request_async(&self.transport, pause, None) => granted.map_err(rejected)?,
            Some(interval) = intervals.recv() => {
                return Ok(if interval > started.interval() { Progress::SlowDown } else { Progress::Pending });
            }
        };
        self.user(&granted, Expected(None)).await.map(Progress::Done)
    }

    /// Verifies the ID token, and completes its claims from the user info endpoint.
    async fn user(&self, granted: &Granted, nonce: Expected) -> Result<User, OidcError> {
        let token = granted
            .id_token()
            .ok_or_else(|| OidcError::Rejected("it returned no ID token".into()))?;
        let (subject, claims) = {
            // The token came from the provider's own endpoint, and must name this client among its audiences.
            let verifier = self.client.id_token_verifier().set_other_audience_verifier_fn(|_| true);
            let claims = token.claims(&verifier, nonce).map_err(|error| {
                let cause = cause(&error);
                OidcError::Rejected(format!(
                    "its ID token is invalid ({cause}); check the clocks and the client id"
                ))
            })?;
            (claims.subject().clone(), serde_json::to_value(claims).map_err(rejected)?)
        };
        let names = [&self.sso.username_claim, &self.sso.groups_claim];
        let is_complete = names.iter().all(|it| claims::find(&claims, it).is_some());
        let mut sources = vec![claims];
        if !is_complete && self.client.user_info_url().is_some() {
            let request = self.client.user_info(granted.access_token().clone(), Some(subject));
            let info: UserInfo = request
                .map_err(rejected)?
                .request_async(&self.transport)
                .await
                .map_err(rejected)?;
            sources.push(serde_json::to_value(info).map_err(rejected)?);
        }
        claims::user(&self.sso, &sources).map_err(OidcError::Rejected)
    }
}

/// The nonce that an ID token must have. The device flow has none.
struct Expected(Option<Nonce>);

impl NonceVerifier for Expected {
    fn verify(self, nonce: Option<&Nonce>) -> Result<(), String> {
        self.0.as_ref().map_or(Ok(()), |expected| expected.verify(nonce))
    }
}

fn redirect(uri: &str) -> Result<RedirectUrl, OidcError> {
    RedirectUrl::new(uri.to_owned())
        .map_err(|it| OidcError::Invalid(format!("invalid redirect URI: {it}")))
}

/// Checks that a URL, which a client passes to a browser, is that of a web page.
fn page(url: &str) -> Result<String, OidcError> {
    let url = Url::parse(url).ok().filter(|it| matches!(it.scheme(), "http" | "https"));
    url.map(String::from)
        .ok_or_else(|| OidcError::Rejected("its sign-in page is not an HTTP URL".into()))
}

fn rejected(error: impl Error) -> OidcError {
    OidcError::Rejected(cause(&error))
}

fn cause(error: &dyn Error) -> String {
    let (mut text, mut source) = (error.to_string(), error.source());
    while let Some(next) = source {
        (text, source) = (format!("{text}: {next}"), next.source());
    }
    text.chars().take(CAUSE_CHARS_MAX).collect()
}
