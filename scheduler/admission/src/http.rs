//! Requests and responses, without a transport.

use std::sync::Arc;

use bytes::Bytes;
use platform_state::Sealed;
use scheduler_core::volumes::kept::Kept;
use serde::Serialize;
use serde_json::Value;
use statemachine::Time;

use crate::error::Error;

/// Bounds the memory of a parsed body to about 200 MB. A typical definition has 20 objects and lists.
const CONTAINERS_MAX: usize = 150_000;
/// The maximum length of the name of a field. Errors repeat it in their paths.
const KEY_BYTES_MAX: usize = 4096;

/// An HTTP request.
#[derive(Clone, Debug, Default)]
pub struct Request {
    pub method: String,
    /// The decoded path after the API's prefix.
    pub path: String,
    /// The decoded query parameters.
    pub query: Vec<(String, String)>,
    /// The headers that identify a client, with their names in lowercase.
    pub headers: Vec<(&'static str, String)>,
    /// Null if the body is empty.
    pub body: Value,
    /// Replaces a body that is not JSON.
    pub attachment: Option<Attachment>,
    /// The copies of volumes that the agents report, if the route can name one. Only the leader knows them.
    pub kept_copies: Vec<Kept>,
}

/// A raw body after the master has processed it. The plaintext of a secret never reaches an API.
#[derive(Clone, Debug)]
pub enum Attachment {
    /// What the master has taken out of the JSON body of a release.
    Release(Arc<ReleaseParts>),
    /// The URL of a webhook, which is one field of a JSON body.
    Url(Sealed),
    Secret {
        /// The size of the plaintext.
        bytes: usize,
        /// `None` if the request cannot change anything.
        value: Option<Sealed>,
        /// The retained version of the secret that has this plaintext.
        same_as: Option<Time>,
    },
    File {
        /// The hash that the master has computed.
        digest: String,
        content: Bytes,
    },
}

/// The sealed fields of a release, and what the master's own translation adds to it.
#[derive(Debug, Default)]
pub struct ReleaseParts {
    pub source: Option<Sealed>,
    /// They store its secrets and files, and are not authorized yet.
    pub contents: Vec<platform_state::secrets::Command>,
    /// The size of their values.
    pub bytes: usize,
    pub translation: Option<Translation>,
}

/// What the response says about a Compose file that the master has translated.
pub struct Translation {
    pub group: String,
    /// The names of the secrets that it gives a value.
    pub secrets: Vec<String>,
    pub warnings: Vec<String>,
    pub locate: Box<Locate>,
}

/// Converts the path of a field in a request to its place in the Compose file.
type Locate = dyn Fn(&str) -> Option<String> + Send + Sync;

impl std::fmt::Debug for Translation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Translation").field("group", &self.group).finish_non_exhaustive()
    }
}

impl Attachment {
    /// Returns the size of the body that it replaces.
    pub fn bytes(&self) -> usize {
        match self {
            Self::Secret { bytes, .. } => *bytes,
            Self::Release(parts) => parts.bytes,
            Self::Url(sealed) => sealed.bytes.len(),
            Self::File { content, .. } => content.len(),
        }
    }
}

/// An HTTP response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Response {
    pub status: u16,
    /// The names are in lowercase.
    pub headers: Vec<(&'static str, String)>,
    /// Otherwise the body is plain text.
    pub is_json: bool,
    pub body: Vec<u8>,
}

impl Request {
    /// Parses a request body, which may start with a byte order mark.
    pub fn parse_body(bytes: &[u8]) -> Result<Value, Error> {
        let bytes = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes).trim_ascii();
        if bytes.is_empty() {
            return Ok(Value::Null);
        }
        let (mut containers, mut commas) = (0, 0);
        for byte in bytes {
            match byte {
                b'{' | b'[' => containers += 1,
                b',' => commas += 1,
                _ => {}
            }
        }
        if containers > CONTAINERS_MAX || commas > 10 * CONTAINERS_MAX {
            return Err(Error::BadRequest("The request has too many values; split it".into()));
        }
        let body = serde_json::from_slice(bytes)
            .map_err(|error| Error::BadRequest(format!("Invalid JSON: {error}")))?;
        if has_long_key(&body) {
            let cause = format!("The name of a field must be at most {KEY_BYTES_MAX} bytes long");
            return Err(Error::BadRequest(cause));
        }
        Ok(body)
    }

    /// Returns the attached parts of a release.
    pub fn release_parts(&self) -> Option<&ReleaseParts> {
        if let Some(Attachment::Release(parts)) = &self.attachment { Some(parts) } else { None }
    }

    /// Returns the Compose file's side of a release that the master has translated itself.
    pub fn translation(&self) -> Option<&Translation> {
        self.release_parts()?.translation.as_ref()
    }

    /// Splits the path, ignoring empty segments: marathon-python sends `/v2/apps//id`.
    pub fn segments(&self) -> Vec<&str> {
        self.path.split('/').filter(|it| !it.is_empty()).collect()
    }

    /// Returns the value of a header, which is empty if it is absent.
    pub fn header(&self, name: &str) -> &str {
        self.headers.iter().find(|(key, _)| *key == name).map_or("", |(_, value)| value)
    }

    /// Iterates over the values of a query parameter.
    pub fn parameters<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.query.iter().filter(move |(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    /// Reads a boolean parameter. A wrong value is an error, because `dryRun=yes` must not deploy.
    pub fn flag(&self, name: &str, default: bool) -> Result<bool, Error> {
        match self.parameters(name).last().map(str::to_ascii_lowercase).as_deref() {
            None => Ok(default),
            Some("true" | "") => Ok(true),
            Some("false") => Ok(false),
            Some(_) => Err(Error::BadRequest(format!(
                "Invalid parameter '{name}': expected true or false"
            ))),
        }
    }
}

/// The parser's depth limit bounds the recursion.
fn has_long_key(value: &Value) -> bool {
    match value {
        Value::Array(items) => items.iter().any(has_long_key),
        Value::Object(fields) => {
            fields.iter().any(|(key, it)| key.len() > KEY_BYTES_MAX || has_long_key(it))
        }
        _ => false,
    }
}

impl Response {
    /// Builds a response from serialized JSON, or without a body.
    pub fn new(status: u16, body: Vec<u8>) -> Self {
        Self { status, headers: Vec::new(), is_json: true, body }
    }

    /// Builds a JSON response.
    pub fn json(status: u16, body: &impl Serialize) -> Self {
        Self::new(status, serde_json::to_vec(body).unwrap_or_default())
    }
}

impl From<Error> for Response {
    fn from(error: Error) -> Self {
        Self::json(error.status(), &error.body())
    }
}
