//! Responds to a registry's authentication challenge, with stored credentials or a credential helper.

use agent_config::registry_auth::{Login, Logins};
use agent_sys::subprocess::{self, SubprocessError};
use http::header::{AUTHORIZATION, CONTENT_TYPE, WWW_AUTHENTICATE};
use http::{HeaderMap, HeaderValue, Method};
use reqwest::Request;
use serde_json::Value;
use tokio::process::Command;
use url::{Url, form_urlencoded};

use super::session::{DOCUMENT_BYTES, registry_error};
use crate::download::DownloadError;
use crate::download::backoff::Backoff;
use crate::download::client::{HttpClient, basic};
use crate::images::ImageError;

/// Returns the `Authorization` value that satisfies the challenge in `headers`.
pub(super) async fn authenticate(
    web: &HttpClient,
    repository: &Url,
    logins: &Logins,
    headers: &HeaderMap,
) -> Result<HeaderValue, ImageError> {
    let (login, note) = match logins.helper(repository.as_str()) {
        Some((helper, server)) => match run_helper(helper, &server).await {
            Ok(login) => (Some(login), String::new()),
            // Helpers also fail when they have no entry, and the image may be public.
            Err(error) => (None, format!(" (docker-credential-{helper} {error})")),
        },
        None => (None, String::new()),
    };
    let login = login.or_else(|| logins.find(repository.as_str()).cloned());
    if !note.is_empty() {
        tracing::warn!(registry = repository.authority(), "no credentials from the helper{note}");
    }
    let token = match (token_url(headers, repository), login) {
        (_, Some(Login::RegistryToken(token))) => token,
        (Some(url), login) => {
            let response = request_token(web, &url, login.as_ref()).await;
            let response = response
                .map_err(|error| registry_error(&error, &format!("the token request{note}")))?;
            let response: Value = serde_json::from_slice(&response).unwrap_or_default();
            let token = response["token"]
                .as_str()
                .filter(|it| !it.is_empty())
                .or(response["access_token"].as_str());
            token
                .ok_or_else(|| ImageError::Fetch("the registry returned no token".to_owned()))?
                .to_owned()
        }
        (None, Some(Login::Password(pair))) => return Ok(basic(pair.as_bytes())),
        (None, _) => {
            return Err(ImageError::Closed(format!(
                "the registry requires authentication (see --docker-config){note}"
            )));
        }
    };
    HeaderValue::try_from(format!("Bearer {token}"))
        .map_err(|_| ImageError::Fetch("the registry token is invalid".to_owned()))
}

async fn run_helper(helper: &str, server: &str) -> Result<Login, SubprocessError> {
    let mut command = Command::new(format!("docker-credential-{helper}"));
    command.arg("get");
    let output = subprocess::ask(command, server.as_bytes()).await?;
    let output: Value = serde_json::from_slice(&output).unwrap_or_default();
    match (output["Username"].as_str(), output["Secret"].as_str().filter(|it| !it.is_empty())) {
        (Some("<token>"), Some(secret)) => Ok(Login::IdentityToken(secret.to_owned())),
        (Some(user), Some(secret)) => Ok(Login::Password(format!("{user}:{secret}"))),
        _ => Err(std::io::Error::other("its output has no Username and Secret").into()),
    }
}

async fn request_token(
    web: &HttpClient,
    url: &Url,
    login: Option<&Login>,
) -> Result<Vec<u8>, DownloadError> {
    let mut backoff = Backoff::default();
    loop {
        let attempt = async {
            let response = web.send(token_request(url, login)).await?;
            web.read(web.successful(response).await?, DOCUMENT_BYTES).await
        };
        match attempt.await {
            Ok(body) => return Ok(body),
            Err(error) => backoff.wait(error).await?,
        }
    }
}

fn token_request(url: &Url, login: Option<&Login>) -> Request {
    let mut request = Request::new(Method::GET, url.clone());
    match login {
        Some(Login::Password(pair)) => {
            _ = request.headers_mut().insert(AUTHORIZATION, basic(pair.as_bytes()));
        }
        Some(Login::IdentityToken(token)) => {
            let grant = [
                ("grant_type", "refresh_token"),
                ("client_id", "mesolith"),
                ("refresh_token", token.as_str()),
            ];
            let form = form_urlencoded::Serializer::new(String::new())
                .extend_pairs(url.query_pairs())
                .extend_pairs(grant)
                .finish();
            *request.method_mut() = Method::POST;
            *request.body_mut() = Some(form.into());
            request.headers_mut().insert(
                CONTENT_TYPE,
                HeaderValue::from_static("application/x-www-form-urlencoded"),
            );
        }
        _ => {}
    }
    request
}

/// Builds the token URL of a `Bearer` challenge. The scope defaults to pulling the repository.
fn token_url(headers: &HeaderMap, repository: &Url) -> Option<Url> {
    let values = headers.get_all(WWW_AUTHENTICATE).iter().flat_map(HeaderValue::to_str);
    let mut challenges = values.flat_map(http_auth::parse_challenges).flatten();
    let bearer = challenges.find(|it| it.scheme.eq_ignore_ascii_case("bearer"))?;
    let value = |name: &str| {
        Some(bearer.params.iter().find(|it| it.0.eq_ignore_ascii_case(name))?.1.to_unescaped())
    };
    let mut url = repository.join(&value("realm")?).ok()?;
    let default = format!("repository:{}:pull", repository.path().split_once("/v2/")?.1);
    let scopes = value("scope").filter(|it| !it.is_empty()).unwrap_or(default);
    url.query_pairs_mut()
        .extend_pairs(value("service").map(|it| ("service", it)))
        .extend_pairs(scopes.split(' ').map(|it| ("scope", it)));
    Some(url)
}
