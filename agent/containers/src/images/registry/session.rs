//! Authenticated, retried requests to one repository.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;

use agent_config::image_reference::Reference;
use agent_config::images::ImageFlags;
use agent_config::registry_auth::Logins;
use agent_model::error_text::error_chain;
use agent_sys::disk_space;
use http::header::{ACCEPT, AUTHORIZATION, RANGE};
use http::{HeaderValue, Method, StatusCode};
use reqwest::{Request, Response};
use tokio::sync::Mutex;
use url::Url;

use super::{auth, endpoint};
use crate::download::DownloadError;
use crate::download::backoff::Backoff;
use crate::download::client::HttpClient;
use crate::download::pause::Pause;
use crate::images::{ImageError, failed};

const MEDIA_TYPES: &str = "application/vnd.oci.image.manifest.v1+json, \
                           application/vnd.oci.image.index.v1+json, \
                           application/vnd.docker.distribution.manifest.v2+json, \
                           application/vnd.docker.distribution.manifest.list.v2+json, \
                           application/vnd.docker.distribution.manifest.v1+prettyjws, \
                           application/vnd.docker.distribution.manifest.v1+json";
/// The size limit of a manifest, config or token response.
pub(super) const DOCUMENT_BYTES: usize = 4 << 20;
/// The size limit of a compressed layer.
const LAYER_BYTES: u64 = 64 << 30;

#[derive(Debug)]
pub(crate) struct Session {
    web: HttpClient,
    repository: Url,
    logins: Logins,
    authorization: Mutex<Option<HeaderValue>>,
}

/// A failed attempt.
#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error(transparent)]
    Registry(#[from] DownloadError),
    /// An error of a redirect target, for which the registry may sign a new URL.
    #[error("{1}")]
    Redirected(String, DownloadError),
    #[error(transparent)]
    Permanent(#[from] ImageError),
}

impl Session {
    pub(crate) async fn open(
        flags: &ImageFlags,
        default: &str,
        reference: &Reference,
        logins: Logins,
        (web, pause): (&HttpClient, Arc<Pause>),
    ) -> Result<Self, ImageError> {
        if let Err(error) = pause.check() {
            let waited = Backoff::default().wait(error).await;
            waited.map_err(|error| registry_error(&error, &reference.repository))?;
        }
        let (repository, web) = endpoint::resolve(flags, default, reference, web).await?;
        Ok(Self { web: web.with_pause(pause), repository, logins, authorization: Mutex::default() })
    }

    /// Checks whether `version` still has this digest. It uses HEAD, which does not count toward pull rate limits.
    pub(crate) async fn resolves_to(&self, version: &str, digest: &str) -> bool {
        let response = self.request(Method::HEAD, &self.url("manifests", version), 0).await;
        response.is_ok_and(|it| {
            it.headers().get("docker-content-digest").is_some_and(|it| it == digest)
        })
    }

    pub(super) async fn read(&self, kind: &str, version: &str) -> Result<Vec<u8>, ImageError> {
        let (url, mut backoff) = (self.url(kind, version), Backoff::default());
        loop {
            let result = match self.request(Method::GET, &url, 0).await {
                Ok(response) => {
                    self.web.read(response, DOCUMENT_BYTES).await.map_err(Failure::from)
                }
                Err(failure) => Err(failure),
            };
            match result {
                Ok(body) => return Ok(body),
                Err(failure) => retry(&mut backoff, failure, &url).await?,
            }
        }
    }

    /// Downloads a blob, resuming after interruptions, and returns its size.
    pub(super) async fn download(&self, digest: &str, path: &Path) -> Result<u64, ImageError> {
        let (url, mut backoff, mut size) = (self.url("blobs", digest), Backoff::default(), 0);
        let file = File::create(path).map_err(failed("create", path))?;
        while let Err(failure) = self.resume(&url, &file, path, &mut size).await {
            retry(&mut backoff, failure, &url).await?;
        }
        Ok(size)
    }

    async fn resume(
        &self,
        url: &Url,
        file: &File,
        path: &Path,
        size: &mut u64,
    ) -> Result<(), Failure> {
        let mut response = self.request(Method::GET, url, *size).await;
        if let Err(Failure::Registry(error) | Failure::Redirected(_, error)) = &response
            && matches!(
                error,
                DownloadError::Status { status: StatusCode::RANGE_NOT_SATISFIABLE, .. }
            )
        {
            response = self.request(Method::GET, url, 0).await;
        }
        let mut response = response?;
        if response.status() != StatusCode::PARTIAL_CONTENT {
            *size = 0;
        }
        while let Some(data) = self.web.chunk(&mut response).await? {
            if *size + data.len() as u64 > LAYER_BYTES {
                return Err(DownloadError::TooLarge(LAYER_BYTES).into());
            }
            let written =
                disk_space::check(data.len(), file).and_then(|()| file.write_all_at(&data, *size));
            written.map_err(failed("write", path))?;
            *size += data.len() as u64;
        }
        Ok(())
    }

    fn url(&self, kind: &str, version: &str) -> Url {
        let mut url = self.repository.clone();
        if let Ok(mut segments) = url.path_segments_mut() {
            segments.extend([kind, version]);
        }
        url
    }

    /// Sends a request, and authenticates if the registry itself, not a redirect target, demands it.
    async fn request(&self, method: Method, url: &Url, offset: u64) -> Result<Response, Failure> {
        let send = |authorization: Option<HeaderValue>| {
            let mut request = Request::new(method.clone(), url.clone());
            let range =
                HeaderValue::try_from(format!("bytes={offset}-")).ok().filter(|_| offset > 0);
            let headers = request.headers_mut();
            headers.insert(ACCEPT, HeaderValue::from_static(MEDIA_TYPES));
            headers.extend(authorization.map(|it| (AUTHORIZATION, it)));
            headers.extend(range.map(|it| (RANGE, it)));
            self.web.send(request)
        };
        let is_challenge = |it: &Response| {
            it.status() == StatusCode::UNAUTHORIZED && it.url().origin() == url.origin()
        };
        let used = self.authorization.lock().await.clone();
        let mut response = send(used.clone()).await?;
        let registry = self.repository.as_str();
        let has_login =
            self.logins.find(registry).is_some() || self.logins.helper(registry).is_some();
        // Some registries hide a private image or limit anonymous requests, and challenge only at `/v2/`.
        if used.is_none() && has_login && matches!(response.status().as_u16(), 403 | 404 | 429) {
            let mut root = url.clone();
            root.set_path("/v2/");
            if let Ok(challenge) = self.web.send(Request::new(Method::GET, root)).await
                && is_challenge(&challenge)
            {
                response = challenge;
            }
        }
        if is_challenge(&response) {
            // Parallel downloads share one renewal.
            let mut current = self.authorization.lock().await;
            if *current != used {
                response = send(current.clone()).await?;
            }
            if is_challenge(&response) {
                let headers = response.headers().clone();
                *current = Some(
                    auth::authenticate(&self.web, &self.repository, &self.logins, &headers).await?,
                );
                response = send(current.clone()).await?;
            }
        }
        let target = (response.url() != url && !is_challenge(&response))
            .then(|| response.url().origin().ascii_serialization());
        self.web.successful(response).await.map_err(|error| match target {
            Some(target) => Failure::Redirected(target, error),
            None => Failure::Registry(error),
        })
    }
}

/// Waits for the next attempt, or returns the final error.
async fn retry(backoff: &mut Backoff, failure: Failure, url: &Url) -> Result<(), ImageError> {
    let result = match failure {
        Failure::Permanent(error) => return Err(error),
        Failure::Redirected(target, error) => {
            let result = backoff.insist(error).await;
            return result.map_err(|error| {
                ImageError::Fetch(format!("the registry redirected to {target}: {error}"))
            });
        }
        Failure::Registry(error @ DownloadError::Stalled(_)) => backoff.insist(error).await,
        Failure::Registry(error) => backoff.wait(error).await,
    };
    result.map_err(|error| registry_error(&error, &crate::download::redact(url.as_str())))
}

pub(super) fn registry_error(error: &DownloadError, object: &str) -> ImageError {
    match error {
        DownloadError::Status { status, explanation, .. } => {
            let message = format!("the registry returned {status} for {object}{explanation}");
            // Some registries report a private image as missing, and rate limits depend on the login.
            if matches!(status.as_u16(), 401 | 403 | 404 | 429) {
                ImageError::Closed(message)
            } else {
                ImageError::Fetch(message)
            }
        }
        DownloadError::Connect(cause) => ImageError::Fetch(format!(
            "cannot connect to the registry for {object}: {}",
            error_chain(cause)
        )),
        _ => ImageError::Fetch(format!("cannot download {object}: {}", error_chain(error))),
    }
}
