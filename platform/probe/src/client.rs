//! Sends the probe's requests, and judges their responses.

use std::error::Error;
use std::time::Duration;

use reqwest::header::HeaderMap;
use reqwest::{Method, StatusCode};

/// The time for one request, with its response.
const TIMEOUT: Duration = Duration::from_secs(120);
/// The maximum size of a response. The largest are a pack and the list of all packs.
const BYTES_MAX: usize = 256 << 20;

/// The directories of a repository whose files no agent needs to delete.
pub(crate) const DIRECTORIES: [&str; 4] = ["data", "index", "keys", "snapshots"];
/// A valid name that no file has, because a name is the hash of its content.
pub(crate) const ABSENT: &str = "0000000000000000000000000000000000000000000000000000000000000000";

/// Why storage is not known to be append-only.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Finding {
    /// What the credentials can do, as in "delete files in data/".
    Allowed(String),
    /// The storage has neither allowed nor refused a request, for this cause.
    Unknown(String),
}

/// Collects the results of several attempts. An allowed one outweighs an unknown one.
#[derive(Default)]
pub(crate) struct Findings(Option<Finding>);

impl Findings {
    /// Fails if the attempt was allowed.
    pub(crate) fn note(&mut self, result: Result<(), Finding>) -> Result<(), Finding> {
        if let Err(unknown @ Finding::Unknown(_)) = result {
            self.0.get_or_insert(unknown);
            return Ok(());
        }
        result
    }

    pub(crate) fn finish(self) -> Result<(), Finding> {
        self.0.map_or(Ok(()), Err)
    }
}

pub(crate) struct Response {
    pub(crate) status: StatusCode,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Vec<u8>,
}

impl Response {
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// Returns the body of a request that must succeed, such as the one that shows that the credentials are valid.
    pub(crate) fn require(self, action: &str) -> Result<Vec<u8>, Finding> {
        if self.status.is_success() { Ok(self.body) } else { Err(self.unknown(action)) }
    }

    /// Judges the response to a destructive request.
    pub(crate) fn judge(&self, is_refusal: bool, action: &str) -> Result<(), Finding> {
        if self.status.is_success() {
            Err(Finding::Allowed(action.into()))
        } else if is_refusal {
            Ok(())
        } else {
            Err(self.unknown(action))
        }
    }

    pub(crate) fn unknown(&self, action: &str) -> Finding {
        Finding::Unknown(format!("the request to {action} has returned {}", self.status))
    }
}

pub(crate) struct Client(reqwest::Client);

impl Client {
    pub(crate) async fn new() -> Result<Self, Finding> {
        let tls = tokio::task::spawn_blocking(|| http_client::tls::Policy::Public.config()).await;
        let tls = tls.map_err(|error| Finding::Unknown(error.to_string()))?;
        http_client::external(tls).timeout(TIMEOUT).build().map(Self).map_err(failed)
    }

    pub(crate) async fn send(
        &self,
        (method, url): (Method, &str),
        headers: &[(&str, String)],
        body: Vec<u8>,
    ) -> Result<Response, Finding> {
        let mut request = self.0.request(method, url).body(body);
        for (name, value) in headers {
            request = request.header(*name, value);
        }
        let (mut response, mut body) = (request.send().await.map_err(failed)?, Vec::new());
        while let Some(chunk) = response.chunk().await.map_err(failed)? {
            body.extend_from_slice(&chunk);
            if body.len() > BYTES_MAX {
                return Err(Finding::Unknown("a response is too large".into()));
            }
        }
        Ok(Response { status: response.status(), headers: response.headers().clone(), body })
    }
}

/// Names the innermost cause, because the outer ones have the URL.
fn failed(error: reqwest::Error) -> Finding {
    let error = error.without_url();
    let mut cause: &dyn Error = &error;
    while let Some(inner) = cause.source() {
        cause = inner;
    }
    Finding::Unknown(format!("cannot send a request: {cause}"))
}
