//! Probes a bucket of S3. A key that may add an object may also replace it, so only the object's earlier versions protect it.

use std::collections::BTreeMap;
use std::time::SystemTime;

use percent_encoding::percent_decode_str;
use reqwest::{Method, StatusCode};

use crate::client::{ABSENT, Client, DIRECTORIES, Finding, Findings, Response};
use crate::signature::{Request, Signer, escape};

/// The name and the content of an object beside the repository's `config`. It is no valid setting of a bucket either.
const PROBE: &str = "append-only-probe";
/// The settings with which a key could stop the versioning, expire versions, or give itself permissions.
const SETTINGS: [&str; 3] = ["versioning", "lifecycle", "policy"];
const GLOBAL_HOST: &str = "s3.amazonaws.com";

struct Bucket<'a> {
    client: &'a Client,
    signer: Signer,
    scheme: &'a str,
    host: String,
    /// The escaped paths of the bucket and of the repository.
    path: String,
    repository: String,
}

/// Probes the repository at a location of restic, without its `s3:`.
pub(crate) async fn check(
    client: &Client,
    address: &str,
    environment: &BTreeMap<String, String>,
) -> Result<(), Finding> {
    let signer = Signer::of(environment).ok_or_else(|| {
        Finding::Unknown("only an access key can be tested for overwriting".into())
    })?;
    let (mut bucket, mut findings) = (Bucket::at(client, signer, address), Findings::default());
    bucket.open().await?;
    findings.note(bucket.overwrite().await)?;
    for directory in DIRECTORIES {
        // The files of `data` are in subdirectories.
        let inner = if directory == "data" { "00/" } else { "" };
        let path = format!("{}/{directory}/{inner}{ABSENT}", bucket.repository);
        for (query, objects) in [("", "objects"), ("versionId=null", "versions of objects")] {
            let action = format!("delete {objects} in {directory}/");
            findings.note(bucket.attempt((Method::DELETE, &path, query), &action).await)?;
        }
    }
    for setting in SETTINGS {
        let (query, action) = (format!("{setting}="), format!("change the bucket's {setting}"));
        findings.note(bucket.attempt((Method::PUT, &bucket.path, &query), &action).await)?;
    }
    findings.finish()
}

/// Returns the text of an element in an error's document.
fn element(response: &Response, name: &str) -> Option<String> {
    let text = String::from_utf8_lossy(&response.body);
    Some(text.split_once(&format!("<{name}>"))?.1.split_once('<')?.0.to_owned())
}

impl<'a> Bucket<'a> {
    fn at(client: &'a Client, signer: Signer, address: &'a str) -> Self {
        let (scheme, rest) = match address.split_once("://") {
            Some((scheme, rest)) => (scheme, percent_decode_str(rest).decode_utf8_lossy()),
            None => ("https", address.into()),
        };
        let mut parts = rest.split('/').filter(|part| !part.is_empty());
        let host = parts.next().unwrap_or_default().to_owned();
        let path = format!("/{}", escape(parts.next().unwrap_or_default()));
        let repository = parts.fold(path.clone(), |all, part| format!("{all}/{}", escape(part)));
        Self { client, signer, scheme, host, path, repository }
    }

    /// Sends a request. A PUT has [`PROBE`] as its body.
    async fn send(&self, (method, path, query): (Method, &str, &str)) -> Result<Response, Finding> {
        let body = if method == Method::PUT { PROBE.as_bytes() } else { &[] };
        let request = Request { method: method.as_str(), host: &self.host, path, query, body };
        let headers = self.signer.sign(&request, SystemTime::now());
        let url = format!("{}://{}{path}?{query}", self.scheme, self.host);
        self.client.send((method, url.trim_end_matches('?')), &headers, body.to_vec()).await
    }

    /// Finds the bucket's region, and fails unless the credentials are valid there.
    async fn open(&mut self) -> Result<(), Finding> {
        let config = format!("{}/config", self.repository);
        let mut response = self.send((Method::GET, &config, "")).await?;
        let named = response.header("x-amz-bucket-region").map(str::to_owned);
        if !response.status.is_success()
            && let Some(region) = named.or_else(|| element(&response, "Region"))
            && region.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
        {
            if self.host == GLOBAL_HOST {
                self.host = format!("s3.{region}.amazonaws.com");
            }
            self.signer.region = region;
            response = self.send((Method::GET, &config, "")).await?;
        }
        response.require("read config").map(drop)
    }

    /// Succeeds if a request is denied, or the server lacks its feature.
    async fn attempt(&self, request: (Method, &str, &str), action: &str) -> Result<(), Finding> {
        let is_setting = request.0 == Method::PUT;
        let response = self.send(request).await?;
        // A wrong signature has the same status.
        let is_denied = response.status == StatusCode::FORBIDDEN
            && element(&response, "Code").is_some_and(|code| code == "AccessDenied");
        let is_absent = is_setting && response.status == StatusCode::NOT_IMPLEMENTED;
        response.judge(is_denied || is_absent, action)
    }

    /// Succeeds if a write creates a version that the credentials cannot delete.
    async fn overwrite(&self) -> Result<(), Finding> {
        let path = format!("{}/{PROBE}", self.repository);
        let response = self.send((Method::PUT, &path, "")).await?;
        if !response.status.is_success() {
            return Err(response.unknown("write a test object"));
        }
        let Some(version) = response.header("x-amz-version-id").filter(|it| *it != "null") else {
            return Err(Finding::Allowed(
                "overwrite objects, because the bucket has neither versioning nor Object Lock"
                    .into(),
            ));
        };
        let query = format!("versionId={}", escape(version));
        self.attempt((Method::DELETE, &path, &query), "delete versions of objects").await?;
        self.attempt((Method::DELETE, &path, ""), "delete objects").await
    }
}
