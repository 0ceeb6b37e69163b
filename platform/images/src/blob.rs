//! The name of a blob, the check of its content, and the errors of both.

use std::fmt::{self, Write};
use std::io::{self, Read};

use http::StatusCode;
use ring::digest::{Context, SHA256};
use serde::{Deserialize, Serialize};

/// The maximum size of a blob as it is sent and stored.
pub const BLOB_BYTES_MAX: u64 = 10 << 30;
/// As in the agent's extraction, the content can exceed this size only by [`RATIO_MAX`] times the compressed one.
const CONTENT_BASE_BYTES: u64 = 1 << 30;
const RATIO_MAX: u64 = 200;
const CONTENT_BYTES_MAX: u64 = 64 << 30;
const NAMESPACE_BYTES_MAX: usize = 150;

/// Identifies a blob. Namespaces share none, so knowing a digest gives no access to the content.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Key {
    namespace: String,
    digest: String,
}

/// Why a blob was not stored or delivered.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The name or the content is wrong, and would be for every agent.
    #[error("{0}")]
    Invalid(String),
    /// A documented limit is reached.
    #[error("{0}")]
    Limit(String),
    /// The disk is full.
    #[error("{0}")]
    Full(String),
    /// An agent has failed, or lacks the blob. A later attempt can succeed.
    #[error("{0}")]
    Unavailable(String),
}

impl Key {
    /// Checks both parts, which become file names.
    pub fn new(namespace: &str, digest: &str) -> Result<Self, Error> {
        let is_plain =
            |it: u8| it.is_ascii_lowercase() || it.is_ascii_digit() || b"._-".contains(&it);
        let is_namespace = (1..=NAMESPACE_BYTES_MAX).contains(&namespace.len())
            && !namespace.starts_with('.')
            && namespace.bytes().all(is_plain);
        let is_hex = |it: &str| {
            it.len() == 64 && it.bytes().all(|it| matches!(it, b'0'..=b'9' | b'a'..=b'f'))
        };
        if !is_namespace || !digest.strip_prefix("sha256:").is_some_and(is_hex) {
            return Err(Error::Invalid(
                "a blob is named by a namespace and a SHA-256 digest".into(),
            ));
        }
        Ok(Self { namespace: namespace.into(), digest: digest.into() })
    }

    /// Returns the namespace that uploaded it.
    pub fn namespace(&self) -> &str {
        &self.namespace
    }

    /// Returns the digest of its uncompressed content.
    pub fn digest(&self) -> &str {
        &self.digest
    }

    /// Checks that `bytes` of possibly compressed input have the content that the digest names.
    pub(crate) fn verify(&self, input: impl Read, bytes: u64) -> Result<(), Error> {
        let limit = bytes
            .saturating_mul(RATIO_MAX)
            .saturating_add(CONTENT_BASE_BYTES)
            .min(CONTENT_BYTES_MAX);
        let hashed =
            crate::compression::decompress(input).and_then(|it| digest_of(it.take(limit + 1)));
        let cause = match hashed {
            Ok((found, _)) if found == self.digest => return Ok(()),
            Ok((_, size)) if size > limit => format!("its content exceeds {limit} bytes"),
            Ok((found, _)) => format!("its content has the digest {found}"),
            // Decoders have no error codes of the operating system.
            Err(error) if error.raw_os_error().is_some() => return Err(error.into()),
            Err(error) => error.to_string(),
        };
        Err(Error::Invalid(format!("{} is corrupt: {cause}", self.digest)))
    }
}

/// Returns the digest and the size of the input.
pub(crate) fn digest_of(mut input: impl Read) -> io::Result<(String, u64)> {
    let (mut context, mut buffer, mut size) = (Context::new(&SHA256), vec![0; 128 << 10], 0);
    loop {
        let count = input.read(&mut buffer)?;
        if count == 0 {
            return Ok((format!("sha256:{}", hex(context.finish().as_ref())), size));
        }
        context.update(&buffer[..count]);
        size += count as u64;
    }
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        let _ = write!(text, "{byte:02x}");
        text
    })
}

/// Writes `NAMESPACE/DIGEST`.
impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.namespace, self.digest)
    }
}

impl TryFrom<String> for Key {
    type Error = Error;

    fn try_from(text: String) -> Result<Self, Error> {
        let (namespace, digest) = text.split_once('/').unwrap_or_default();
        Self::new(namespace, digest)
    }
}

impl From<Key> for String {
    fn from(key: Key) -> Self {
        key.to_string()
    }
}

impl Error {
    /// Returns the status with which an agent reports it.
    pub(crate) fn status(&self) -> StatusCode {
        match self {
            Self::Invalid(_) => StatusCode::UNPROCESSABLE_ENTITY,
            Self::Limit(_) => StatusCode::PAYLOAD_TOO_LARGE,
            Self::Full(_) => StatusCode::INSUFFICIENT_STORAGE,
            Self::Unavailable(_) => StatusCode::CONFLICT,
        }
    }

    /// Reverses [`Self::status`].
    pub(crate) fn of_status(status: StatusCode, text: String) -> Self {
        match status {
            StatusCode::UNPROCESSABLE_ENTITY => Self::Invalid(text),
            StatusCode::PAYLOAD_TOO_LARGE => Self::Limit(text),
            StatusCode::INSUFFICIENT_STORAGE => Self::Full(text),
            _ => Self::Unavailable(text),
        }
    }
}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::StorageFull => Self::Full(error.to_string()),
            _ => Self::Unavailable(error.to_string()),
        }
    }
}
