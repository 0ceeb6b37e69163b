//! The master's client of an OIDC provider: the authorization code flow with PKCE, and the device flow.
//!
//! It keeps nothing between two requests, so the steps of one sign-in can reach different masters.

mod claims;
mod id_token;
#[cfg(test)]
mod tests;
mod transport;

use std::error::Error;
use std::time::UNIX_EPOCH;

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use platform_state::people::{Sso, User};
use reqwest::header::CONTENT_TYPE;
use reqwest::{Client, RequestBuilder, StatusCode};
use ring::{digest, rand};
use serde::Deserialize;
use serde_json::Value;
use url::{Host, Url, form_urlencoded};

use self::id_token::Expected;
use self::transport::{TransportError, cause, json};
use crate::api::{Authorization, Device, Finish};

/// The scopes that are requested by default, as far as the provider supports them.
const SCOPES: [&str; 3] = ["email", "profile", "groups"];
/// The default pause between polls in the device flow, from RFC 8628.
const POLL_SECONDS: u64 = 5;
/// Starts a device code that carries its PKCE verifier, as `pkce.VERIFIER.CODE`. Clients treat the code as opaque.
const PKCE_PREFIX: &str = "pkce.";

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
pub struct Provider {
    sso: Sso,
    secret: Option<String>,
    metadata: Metadata,
    keys: Vec<Value>,
    client: Client,
}

impl std::fmt::Debug for Provider {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Provider").field(&self.sso.issuer).finish()
    }
}

#[derive(Deserialize)]
struct Metadata {
    issuer: String,
    authorization_endpoint: String,
    token_endpoint: String,
    jwks_uri: String,
    userinfo_endpoint: Option<String>,
    device_authorization_endpoint: Option<String>,
    scopes_supported: Option<Vec<String>>,
    token_endpoint_auth_methods_supported: Option<Vec<String>>,
    id_token_signing_alg_values_supported: Vec<String>,
}

#[derive(Deserialize)]
struct KeySet {
    /// Authentik omits it if it signs with the client secret.
    #[serde(default)]
    keys: Vec<Value>,
}

#[derive(Deserialize)]
struct DeviceResponse {
    device_code: String,
    user_code: String,
    #[serde(alias = "verification_url")]
    verification_uri: String,
    verification_uri_complete: Option<String>,
    interval: Option<u64>,
    expires_in: u64,
}

#[derive(Deserialize)]
struct TokenResponse {
    access_token: String,
    id_token: Option<String>,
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
        let client = transport::client(sso.ca.as_deref()).map_err(|error| unusable(&error))?;
        let url = format!("{}/.well-known/openid-configuration", sso.issuer.trim_end_matches('/'));
        let metadata: Metadata = json(client.get(url)).await.map_err(|error| unusable(&error))?;
        if metadata.issuer != sso.issuer {
            return Err(unusable(&OidcError::Invalid(format!(
                "its issuer is {}",
                metadata.issuer
            ))));
        }
        let KeySet { keys } =
            json(client.get(&metadata.jwks_uri)).await.map_err(|error| unusable(&error))?;
        Ok(Self { sso, secret, metadata, keys, client })
    }

    /// Starts the authorization code flow.
    pub fn start(&self, redirect_uri: &str) -> Result<Authorization, OidcError> {
        let (state, nonce, verifier) = (random()?, random()?, random()?);
        let mut url = page(&self.metadata.authorization_endpoint)?;
        url.query_pairs_mut().extend_pairs([
            ("response_type", "code"),
            ("client_id", &self.sso.client_id),
            ("state", &state),
            ("code_challenge", &challenge(&verifier)),
            ("code_challenge_method", "S256"),
            ("redirect_uri", redirect(redirect_uri)?),
            ("scope", &self.scope()),
            ("nonce", &nonce),
        ]);
        Ok(Authorization { url: url.into(), state, nonce, verifier })
    }

    /// Exchanges an authorization code for the user's identity.
    pub async fn finish(&self, finish: Finish) -> Result<User, OidcError> {
        let form = [
            ("grant_type", "authorization_code"),
            ("code", &finish.code),
            ("code_verifier", &finish.verifier),
            ("redirect_uri", redirect(&finish.redirect_uri)?),
        ];
        let tokens = json(self.post(&self.metadata.token_endpoint, &form)).await?;
        self.user(tokens, Some(&finish.nonce)).await
    }

    /// Starts the device flow.
    pub async fn start_device(&self) -> Result<Device, OidcError> {
        let endpoint = self.metadata.device_authorization_endpoint.as_ref();
        let endpoint = endpoint.ok_or_else(|| rejected("it has no device flow"))?;
        let started = self.request_device(endpoint, &random()?).await?;
        Ok(Device {
            device_code: started.device_code,
            user_code: started.user_code,
            url: page(&started.verification_uri_complete.unwrap_or(started.verification_uri))?
                .into(),
            interval_seconds: started.interval.unwrap_or(POLL_SECONDS),
            expires_seconds: started.expires_in,
        })
    }

    /// Sends the request in each form that providers require, until one is accepted. Their metadata does not say which.
    ///
    /// Dex reads the client's credentials only from the form, and notices their absence only later, so that comes first.
    /// Keycloak can require PKCE, which RFC 8628 does not define, so that comes second.
    async fn request_device(
        &self,
        endpoint: &str,
        verifier: &str,
    ) -> Result<DeviceResponse, OidcError> {
        let (scope, challenge) = (self.scope(), challenge(verifier));
        let fields = [
            ("scope", &*scope),
            ("code_challenge", &*challenge),
            ("code_challenge_method", "S256"),
        ];
        let mut first_error = None;
        for (in_header, has_pkce) in [(false, false), (false, true), (true, false), (true, true)] {
            if in_header && self.secret.is_none() {
                break;
            }
            let fields = if has_pkce { &fields[..] } else { &fields[..1] };
            match json::<DeviceResponse>(self.post_as(endpoint, fields, in_header)).await {
                Ok(started) if has_pkce => {
                    let device_code = format!("{PKCE_PREFIX}{verifier}.{}", started.device_code);
                    return Ok(DeviceResponse { device_code, ..started });
                }
                Err(error) if concerns_form(&error) => first_error = first_error.or(Some(error)),
                result => return Ok(result?),
            }
        }
        Err(first_error.map_or_else(|| rejected("it has no device flow"), OidcError::from))
    }

    /// Asks once whether the user has confirmed a device code.
    pub async fn poll(&self, device_code: &str) -> Result<Progress, OidcError> {
        let mut form = vec![("grant_type", "urn:ietf:params:oauth:grant-type:device_code")];
        match device_code.strip_prefix(PKCE_PREFIX).and_then(|it| it.split_once('.')) {
            Some((verifier, code)) => {
                form.extend([("device_code", code), ("code_verifier", verifier)]);
            }
            None => form.push(("device_code", device_code)),
        }
        match json(self.post(&self.metadata.token_endpoint, &form)).await {
            Err(TransportError::OAuth { code, .. }) if code == "authorization_pending" => {
                Ok(Progress::Pending)
            }
            Err(TransportError::OAuth { code, .. }) if code == "slow_down" => {
                Ok(Progress::SlowDown)
            }
            // RFC 8628, section 3.5: back off after a connection error.
            Err(TransportError::Http(_)) => Ok(Progress::SlowDown),
            tokens => self.user(tokens?, None).await.map(Progress::Done),
        }
    }

    fn scope(&self) -> String {
        let mut scopes = self.sso.scopes.clone();
        if scopes.is_empty() {
            let supported = self.metadata.scopes_supported.as_ref();
            scopes.extend(SCOPES.map(String::from));
            scopes.retain(|scope| supported.map_or(scope != "groups", |all| all.contains(scope)));
        }
        scopes.retain(|scope| scope != "openid");
        scopes.insert(0, "openid".into());
        scopes.join(" ")
    }

    /// Prepares a request in which the client authenticates, as in section 2.3.1 of RFC 6749.
    fn post(&self, endpoint: &str, fields: &[(&str, &str)]) -> RequestBuilder {
        let methods = self.metadata.token_endpoint_auth_methods_supported.as_ref();
        let has_basic =
            methods.is_none_or(|all| all.iter().any(|name| name == "client_secret_basic"));
        self.post_as(endpoint, fields, has_basic)
    }

    /// Prepares a request with the client's secret either in a header or in the form.
    fn post_as(&self, endpoint: &str, fields: &[(&str, &str)], in_header: bool) -> RequestBuilder {
        let encode =
            |text: &str| form_urlencoded::byte_serialize(text.as_bytes()).collect::<String>();
        let mut request = self.client.post(endpoint);
        let mut form = form_urlencoded::Serializer::new(String::new());
        form.extend_pairs(fields);
        if let Some(secret) = self.secret.as_ref().filter(|_| in_header) {
            request = request.basic_auth(encode(&self.sso.client_id), Some(encode(secret)));
        } else {
            form.append_pair("client_id", &self.sso.client_id);
            form.extend_pairs(self.secret.iter().map(|secret| ("client_secret", secret)));
        }
        request.header(CONTENT_TYPE, "application/x-www-form-urlencoded").body(form.finish())
    }

    /// Verifies the ID token, and completes its claims from the user info endpoint.
    async fn user(&self, tokens: TokenResponse, nonce: Option<&str>) -> Result<User, OidcError> {
        let token = tokens.id_token.ok_or_else(|| rejected("it returned no ID token"))?;
        let expected = Expected {
            issuer: &self.sso.issuer,
            client_id: &self.sso.client_id,
            client_secret: self.secret.as_deref(),
            algorithms: &self.metadata.id_token_signing_alg_values_supported,
            keys: &self.keys,
            nonce,
            now_seconds: UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64(),
        };
        if self.keys.is_empty() && self.secret.is_none() {
            return Err(rejected(
                "it publishes no key; give it a signing key, or pass --client-secret-file to `mesolith sso configure`",
            ));
        }
        let claims = expected.validate(&token).map_err(|cause| {
            rejected(&format!(
                "its ID token is invalid ({cause}); check the clocks and the client id"
            ))
        })?;
        let is_complete = claims::are_complete(&self.sso, &claims);
        let mut sources = vec![claims];
        if !is_complete && let Some(endpoint) = &self.metadata.userinfo_endpoint {
            let info: Value =
                json(self.client.get(endpoint).bearer_auth(tokens.access_token)).await?;
            if info["sub"] != sources[0]["sub"] {
                return Err(rejected("its user info has another subject than its ID token"));
            }
            sources.push(info);
        }
        claims::user(&self.sso, &sources).map_err(OidcError::Rejected)
    }
}

/// Returns whether another way to authenticate, or another parameter, could avoid an error.
fn concerns_form(error: &TransportError) -> bool {
    match error {
        TransportError::OAuth { code, .. } => {
            ["invalid_request", "invalid_client", "unauthorized_client"].contains(&code.as_str())
        }
        other => matches!(other, TransportError::Status(StatusCode::UNAUTHORIZED)),
    }
}

fn challenge(verifier: &str) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(digest::digest(&digest::SHA256, verifier.as_bytes()))
}

fn random() -> Result<String, OidcError> {
    let bytes = rand::generate::<[u8; 32]>(&rand::SystemRandom::new());
    let bytes = bytes.map_err(|_| rejected("the master cannot generate random bytes"))?;
    Ok(BASE64_URL_SAFE_NO_PAD.encode(bytes.expose()))
}

fn redirect(uri: &str) -> Result<&str, OidcError> {
    let parsed = Url::parse(uri).map(|_| uri);
    parsed.map_err(|error| OidcError::Invalid(format!("invalid redirect URI: {error}")))
}

/// Checks that a URL, which a client passes to a browser, is that of a web page.
fn page(url: &str) -> Result<Url, OidcError> {
    let url = Url::parse(url).ok().filter(|it| matches!(it.scheme(), "http" | "https"));
    url.ok_or_else(|| rejected("its sign-in page is not an HTTP URL"))
}

fn rejected(cause: &str) -> OidcError {
    OidcError::Rejected(cause.into())
}

impl From<TransportError> for OidcError {
    fn from(error: TransportError) -> Self {
        Self::Rejected(cause(&error))
    }
}
