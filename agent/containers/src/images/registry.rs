//! Pulls images from a registry: first the manifest, then each blob by digest.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Write;
use std::path::Path;

use agent_config::image_reference::Reference;
use agent_config::registry_auth::Logins;
use agent_model::error_text::error_chain;
use agent_sys::disk_space;
use bytes::Bytes;
use http::header::{ACCEPT, AUTHORIZATION, LOCATION, WWW_AUTHENTICATE};
use http::uri::Authority;
use http::{Request, Response, StatusCode, Uri};
use http_body_util::{BodyExt, Empty};
use hyper::body::Incoming;
use ring::digest::{SHA256, digest};
use tokio::time::timeout;

use super::local::{Descriptor, Manifest};
use super::store::{Blob, Digest, PulledImage};
use super::{ImageError, config, failed, schema1};
use crate::download::client::HttpClient;
use crate::download::{digest_text, follow};

/// What a registry may answer when it is asked what a name means.
const MANIFESTS: &str = "application/vnd.oci.image.manifest.v1+json, \
                         application/vnd.oci.image.index.v1+json, \
                         application/vnd.docker.distribution.manifest.v2+json, \
                         application/vnd.docker.distribution.manifest.list.v2+json, \
                         application/vnd.docker.distribution.manifest.v1+prettyjws, \
                         application/vnd.docker.distribution.manifest.v1+json";
/// Redirects that are followed; a circle ends here.
const REDIRECTS: usize = 10;
/// Largest description of an image.
const DESCRIPTION_LIMIT_BYTES: usize = 4 << 20;
/// Largest layer, packed.
const LAYER_LIMIT_BYTES: u64 = 64 << 30;

/// Fetches an image into `partial`. `registry` is the address of the one that is asked if the name says none. `missing`
/// says of the digests of its layers' content which are to be downloaded.
pub(super) async fn fetch(
    registry: &str,
    reference: &Reference,
    logins: &Logins,
    partial: &Path,
    web: &HttpClient,
    missing: impl FnOnce(&[String]) -> Result<Vec<bool>, ImageError>,
) -> Result<PulledImage, ImageError> {
    let mut session = Session::new(base(registry, reference), logins, web.clone());
    let mut text = session.manifest(&reference.version).await?;
    let mut manifest: Manifest = serde_json::from_slice(&text)?;
    if !manifest.manifests.is_empty() {
        text = session.manifest(&manifest.for_this_machine()?.digest).await?;
        manifest = serde_json::from_slice(&text)?;
    }
    let Some(Descriptor { digest, .. }) = manifest.config else {
        let old: schema1::Description = serde_json::from_slice(&text)?;
        let digests = old.layers();
        let blobs = session.blobs(&digests, &[], partial).await?;
        let layers = digests.into_iter().map(Digest::Archive).zip(blobs).collect();
        return Ok(PulledImage { runtime: old.runtime()?, layers });
    };
    let config = config::parse(&session.description(&format!("blobs/{digest}"), &digest).await?)?;
    let digests: Vec<_> = manifest.layers.into_iter().map(|layer| layer.digest).collect();
    let blobs = session.blobs(&digests, &missing(&config.layers)?, partial).await?;
    PulledImage::new(config, blobs)
}

fn fetch_error(text: &str) -> ImageError {
    ImageError::Fetch(text.to_owned())
}

/// Some registries deny to strangers that they have an image.
fn refusal(status: StatusCode, asked: &str) -> ImageError {
    let why = format!("the registry returned {status} for {asked}");
    let closed = [StatusCode::UNAUTHORIZED, StatusCode::FORBIDDEN, StatusCode::NOT_FOUND];
    if closed.contains(&status) { ImageError::Closed(why) } else { ImageError::Fetch(why) }
}

/// Talks with one registry about one repository.
struct Session {
    web: HttpClient,
    /// `https://host/v2/<repository>`
    base: String,
    /// Who we are, if there is a login for this registry.
    login: Option<String>,
    /// What the registry lets us in with (`Authorization`), once it has asked for something.
    pass: Option<String>,
}

impl Session {
    fn new(base: String, logins: &Logins, web: HttpClient) -> Self {
        let login = logins.authorization(&base);
        Self { web, base, login, pass: None }
    }

    async fn manifest(&mut self, version: &str) -> Result<Vec<u8>, ImageError> {
        self.description(&format!("manifests/{version}"), version).await
    }

    /// Downloads the archives of layers, each once, but for those of which it is said that they are not `missing`.
    async fn blobs(
        &mut self,
        digests: &[String],
        missing: &[bool],
        partial: &Path,
    ) -> Result<Vec<Option<Blob>>, ImageError> {
        let mut blobs = BTreeMap::new();
        for (number, digest) in digests.iter().enumerate() {
            if missing.get(number) != Some(&false) && !blobs.contains_key(digest) {
                let file = partial.join(format!("{}.blob", blobs.len()));
                let size = self.download(&format!("blobs/{digest}"), &file).await?;
                blobs.insert(digest, Blob { file, offset: 0, size });
            }
        }
        Ok(digests.iter().map(|digest| blobs.get(digest).cloned()).collect())
    }

    /// Something small. If it was asked for by its digest it must have that.
    async fn description(&mut self, path: &str, version: &str) -> Result<Vec<u8>, ImageError> {
        let mut body = self.get(path).await?.into_body();
        let mut text = Vec::new();
        while let Some(data) = self.next(&mut body).await? {
            text.extend_from_slice(&data);
            if text.len() > DESCRIPTION_LIMIT_BYTES {
                return Err(fetch_error("the image manifest or config is too large"));
            }
        }
        let found = digest_text(&digest(&SHA256, &text));
        if !version.starts_with("sha256:") || found == version {
            return Ok(text);
        }
        let signed = schema1::signed(&text);
        signed.filter(|signed| digest_text(&digest(&SHA256, signed)) == version).ok_or_else(|| {
            fetch_error(&format!("digest mismatch: the registry returned {found} for {version}"))
        })
    }

    /// Its content is checked once it is unpacked.
    async fn download(&mut self, path: &str, file: &Path) -> Result<u64, ImageError> {
        let mut body = self.get(path).await?.into_body();
        let mut target = File::create(file).map_err(failed("make", file))?;
        let mut size = 0;
        while let Some(data) = self.next(&mut body).await? {
            size += data.len() as u64;
            if size > LAYER_LIMIT_BYTES {
                return Err(fetch_error("a layer of the image is too large"));
            }
            let written =
                disk_space::take(data.len(), &target).and_then(|()| target.write_all(&data));
            written.map_err(failed("write", file))?;
        }
        Ok(size)
    }

    async fn next(&self, body: &mut Incoming) -> Result<Option<Bytes>, ImageError> {
        loop {
            let frame = timeout(self.web.stall_timeout, body.frame()).await;
            let frame =
                frame.map_err(|_| fetch_error("timed out waiting for data from the registry"))?;
            match frame.transpose().map_err(|error| fetch_error(&error.to_string()))? {
                None => return Ok(None),
                Some(frame) => {
                    if let Ok(data) = frame.into_data() {
                        return Ok(Some(data));
                    }
                }
            }
        }
    }

    /// Asks below the repository, and once more with a token or a login if the registry wants one, or a newer one.
    async fn get(&mut self, path: &str) -> Result<Response<Incoming>, ImageError> {
        let address = format!("{}/{path}", self.base);
        let mut response = self.ask(&address, self.pass.as_deref()).await?;
        if response.status() == StatusCode::UNAUTHORIZED {
            let challenge = response.headers().get(WWW_AUTHENTICATE);
            let challenge =
                challenge.and_then(|it| it.to_str().ok()).unwrap_or_default().to_owned();
            self.pass = Some(self.log_in(&challenge).await?);
            response = self.ask(&address, self.pass.as_deref()).await?;
        }
        match response.status() {
            StatusCode::OK => Ok(response),
            status => Err(refusal(status, &address)),
        }
    }

    async fn log_in(&self, challenge: &str) -> Result<String, ImageError> {
        let Some(address) = token_address(challenge) else {
            let stranger = || {
                ImageError::Closed(
                    "the registry requires authentication (see --docker-config)".to_owned(),
                )
            };
            return self.login.clone().ok_or_else(stranger);
        };
        let response = self.ask(&address, self.login.as_deref()).await?;
        if response.status() != StatusCode::OK {
            return Err(refusal(response.status(), "the token request"));
        }
        let mut body = response.into_body();
        let mut text = Vec::new();
        while let Some(data) = self.next(&mut body).await? {
            text.extend_from_slice(&data);
            if text.len() > DESCRIPTION_LIMIT_BYTES {
                return Err(fetch_error("the registry token is too large"));
            }
        }
        let answer: serde_json::Value = serde_json::from_slice(&text)?;
        let token = answer["token"].as_str().or_else(|| answer["access_token"].as_str());
        let token = token.ok_or_else(|| fetch_error("the registry returned no token"))?;
        Ok(format!("Bearer {token}"))
    }

    async fn ask(
        &self,
        address: &str,
        pass: Option<&str>,
    ) -> Result<Response<Incoming>, ImageError> {
        let invalid = |_| fetch_error(&format!("invalid URL '{address}'"));
        let mut uri: Uri = address.parse().map_err(invalid)?;
        let first = uri.clone();
        for _ in 0..=REDIRECTS {
            let mut request = Request::get(uri.clone()).header(ACCEPT, MANIFESTS);
            let is_same = uri.scheme() == first.scheme() && uri.authority() == first.authority();
            // Others, to whom we are sent for large files, are not to see it.
            if let Some(pass) = pass.filter(|_| is_same) {
                request = request.header(AUTHORIZATION, pass);
            }
            let request =
                request.body(Empty::new()).map_err(|error| fetch_error(&error.to_string()))?;
            let asked = timeout(self.web.stall_timeout, self.web.ask(request)).await;
            let asked = asked.map_err(|_| fetch_error("the registry request timed out"))?;
            let response = asked.map_err(|error| {
                fetch_error(&format!(
                    "cannot connect to the registry at {uri}: {}",
                    error_chain(&error)
                ))
            })?;
            // Nor do they say where the agent is to log in.
            if response.status() == StatusCode::UNAUTHORIZED && !is_same {
                let host = uri.authority().map_or("", Authority::as_str);
                let why = format!("the registry redirected to {host}, which returned 401");
                return Err(fetch_error(&why));
            }
            if !response.status().is_redirection() {
                return Ok(response);
            }
            let location = response.headers().get(LOCATION).and_then(|it| it.to_str().ok());
            let next = location.and_then(|location| follow(&uri, location).ok());
            uri = next.ok_or_else(|| {
                fetch_error("the registry's redirect has no valid Location header")
            })?;
        }
        Err(fetch_error("too many redirects from the registry"))
    }
}

/// Where a repository is. Docker's own registry has a name of its own for those without an owner.
fn base(registry: &str, reference: &Reference) -> String {
    let is_docker = |host: &str| host.ends_with("docker.io");
    let address = match &reference.registry {
        None if registry.contains("://") => registry.trim_end_matches('/').to_owned(),
        None => format!("https://{registry}"),
        Some(host) if is_docker(host) => "https://registry-1.docker.io".to_owned(),
        // as Docker does, which trusts its own machine
        Some(host) if host.starts_with("localhost") || host.starts_with("127.") => {
            format!("http://{host}")
        }
        // as Mesos does
        Some(host) if host.ends_with(":80") => format!("http://{host}"),
        Some(host) => format!("https://{host}"),
    };
    let repository = &reference.repository;
    let owner = if is_docker(&address) && !repository.contains('/') { "library/" } else { "" };
    format!("{address}/v2/{owner}{repository}")
}

/// Where a token is to be had: `Bearer realm="https://…",service="…",scope="…"`.
fn token_address(challenge: &str) -> Option<String> {
    let (scheme, parts) = challenge.split_once(' ')?;
    if !scheme.eq_ignore_ascii_case("bearer") {
        return None;
    }
    let value = |name: &str| {
        let (_, rest) = parts.split_once(&format!("{name}=\""))?;
        rest.split('"').next()
    };
    let realm = value("realm")?;
    let query: Vec<String> = ["service", "scope"]
        .into_iter()
        .filter_map(|name| Some(format!("{name}={}", value(name)?.replace(' ', "%20"))))
        .collect();
    Some(format!("{realm}?{}", query.join("&")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repositories_are_where_their_names_say() {
        let check = |registry, name, expected| {
            let reference = Reference::parse(name).expect("a name");
            assert_eq!(base(registry, &reference), expected);
        };
        let docker = "https://registry-1.docker.io";
        check(docker, "busybox", "https://registry-1.docker.io/v2/library/busybox");
        check(docker, "docker.io/a/b", "https://registry-1.docker.io/v2/a/b");
        check("http://r.example:5000/", "busybox", "http://r.example:5000/v2/busybox");
        check(docker, "r.example/a", "https://r.example/v2/a");
        check(docker, "r.example:80/a", "http://r.example:80/v2/a");
        check(docker, "localhost:5000/a", "http://localhost:5000/v2/a");
    }

    #[test]
    fn registries_say_where_tokens_are() {
        let challenge = r#"bearer realm="https://a/token",service="r",scope="repository:a/b:pull""#;
        let expected = "https://a/token?service=r&scope=repository:a/b:pull";
        assert_eq!(token_address(challenge).as_deref(), Some(expected));
        assert_eq!(token_address("Basic realm=\"x\""), None);
    }
}
