//! Credential files and HTTP Basic authentication (RFC 7617).

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use http::HeaderMap;
use http::header::AUTHORIZATION;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::reloadable::Reloadable;
use crate::text_file;

/// A principal and its secret. Clones share the secret, so that a reload reaches all of them.
#[derive(Clone, PartialEq, Eq, Deserialize)]
pub struct Credential {
    /// Name of the principal.
    pub principal: String,
    secret: Reloadable<String>,
}

impl fmt::Debug for Credential {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut shown = formatter.debug_struct("Credential");
        shown.field("principal", &self.principal).finish_non_exhaustive()
    }
}

/// The principals that can authenticate.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Credentials(BTreeMap<String, String>);

impl fmt::Debug for Credentials {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_set().entries(self.0.keys()).finish()
    }
}

/// An error from loading a credentials file.
#[derive(Debug, thiserror::Error)]
pub enum CredentialsError {
    /// The file cannot be read.
    #[error("cannot read credentials file {path}")]
    Read {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: std::io::Error,
    },
    /// The file has the wrong format.
    #[error("cannot parse {path}: expected {expected}")]
    Json {
        /// The file.
        path: PathBuf,
        /// The expected format.
        expected: &'static str,
        /// The cause.
        source: serde_json::Error,
    },
    /// A principal is empty or contains a colon, which HTTP Basic authentication uses as its separator.
    #[error("principal '{principal}' in {path} must not be empty or contain ':'")]
    Name {
        /// The file.
        path: PathBuf,
        /// The invalid principal.
        principal: String,
    },
    /// A principal is listed twice.
    #[error("duplicate principal '{principal}' in {path}")]
    Twice {
        /// The file.
        path: PathBuf,
        /// The duplicate principal.
        principal: String,
    },
}

impl Credential {
    /// Creates a credential. HTTP Basic authentication cannot carry a principal that contains `:`.
    pub fn new(principal: impl Into<String>, secret: impl Into<String>) -> Self {
        Self { principal: principal.into(), secret: Reloadable::new(secret.into()) }
    }

    /// Parses an `Authorization` header without verifying it.
    pub fn from_header(header: &str) -> Option<Self> {
        basic(header).map(|(principal, secret)| Self::new(principal, secret))
    }

    /// Returns the current secret.
    pub fn secret(&self) -> String {
        self.secret.get().to_string()
    }

    /// Replaces the secret in this credential and all its clones.
    pub fn set_secret(&self, secret: String) {
        self.secret.set(secret.into());
    }

    /// Reads a file with one credential: `{"principal":"…","secret":"…"}`.
    pub fn load(path: &Path) -> Result<Self, CredentialsError> {
        let expected = r#"one credential: {"principal":"…","secret":"…"}"#;
        let credential: Self =
            read(path, expected, |mut all| all.pop().filter(|_| all.is_empty()))?;
        credential.checked(path)
    }

    /// Returns the value of the `Authorization` header.
    pub fn header(&self) -> String {
        format!("Basic {}", BASE64.encode(format!("{}:{}", self.principal, self.secret.get())))
    }

    /// Checks an `Authorization` header against this credential.
    pub fn is_proven_by(&self, header: &str) -> bool {
        basic(header).is_some_and(|(user, secret)| {
            user == self.principal
                && constant_time_eq(secret.as_bytes(), self.secret.get().as_bytes())
        })
    }

    fn checked(self, path: &Path) -> Result<Self, CredentialsError> {
        if self.principal.is_empty() || self.principal.contains(':') {
            let (path, principal) = (path.to_owned(), self.principal);
            return Err(CredentialsError::Name { path, principal });
        }
        Ok(self)
    }
}

impl Credentials {
    /// Reads a credentials file: `{"credentials":[{"principal":"…","secret":"…"}]}`. Duplicate principals are an error.
    pub fn load(path: &Path) -> Result<Self, CredentialsError> {
        #[derive(Deserialize)]
        struct File {
            credentials: Vec<Credential>,
        }
        let expected = r#"credentials: {"credentials":[{"principal":"…","secret":"…"}]}"#;
        let file = read(path, expected, |credentials| Some(File { credentials }))?;
        let mut all = BTreeMap::new();
        for credential in file.credentials {
            let credential = credential.checked(path)?;
            let principal = credential.principal.clone();
            if all.insert(principal.clone(), credential.secret()).is_some() {
                return Err(CredentialsError::Twice { path: path.to_owned(), principal });
            }
        }
        Ok(Self(all))
    }

    /// Returns the principal that an `Authorization` header authenticates.
    pub fn find(&self, header: &str) -> Option<&str> {
        let (user, presented) = basic(header)?;
        let (principal, secret) = self.0.get_key_value(&user)?;
        constant_time_eq(presented.as_bytes(), secret.as_bytes()).then_some(principal)
    }

    /// Returns the secret of a principal, for challenge-response authentication.
    pub fn secret(&self, principal: &str) -> Option<&str> {
        self.0.get(principal).map(String::as_str)
    }

    /// Returns each principal with its secret, sorted by principal.
    pub fn entries(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(principal, secret)| (principal.as_str(), secret.as_str()))
    }
}

/// Returns a request's `Authorization` header, or an empty string if it is missing or not text.
pub fn authorization(headers: &HeaderMap) -> &str {
    headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

/// Returns the user name in an `Authorization` header, without verifying it.
pub fn user(header: &str) -> Option<String> {
    basic(header).map(|(user, _)| user).filter(|user| !user.is_empty())
}

/// Parses the user and password of the Basic scheme.
fn basic(header: &str) -> Option<(String, String)> {
    let (scheme, encoded) = header.split_once(' ')?;
    let decoded =
        BASE64.decode(encoded.trim()).ok().filter(|_| scheme.eq_ignore_ascii_case("basic"))?;
    let decoded = String::from_utf8(decoded).ok()?;
    let (user, secret) = decoded.split_once(':')?;
    Some((user.to_owned(), secret.to_owned()))
}

/// Compares secrets of equal length in constant time.
fn constant_time_eq(one: &[u8], other: &[u8]) -> bool {
    let differing = one.iter().zip(other).fold(0, |sum, (one, other)| sum | (one ^ other));
    one.len() == other.len() && std::hint::black_box(differing) == 0
}

/// Reads JSON, or the `principal secret` lines of older Mesos versions.
fn read<T: DeserializeOwned>(
    path: &Path,
    expected: &'static str,
    from_lines: fn(Vec<Credential>) -> Option<T>,
) -> Result<T, CredentialsError> {
    // Mesos's flags also accept `file://` URLs.
    let url = path.to_str().and_then(|path| path.strip_prefix("file://"));
    let text = text_file::read(url.map_or(path, Path::new))
        .map_err(|source| CredentialsError::Read { path: path.to_owned(), source })?;
    if let Some(value) = plain_text(&text).and_then(from_lines) {
        return Ok(value);
    }
    serde_json::from_str(&text).map_err(|error| CredentialsError::Json {
        path: path.to_owned(),
        expected,
        source: invalid_line(&text).unwrap_or_else(|| without_value(error)),
    })
}

/// Names the first invalid line of a file that is not meant as JSON.
fn invalid_line(text: &str) -> Option<serde_json::Error> {
    text_file::lines(text).next().filter(|first| !first.contains(['{', '[']))?;
    let is_invalid =
        |line: &str| text_file::lines(line).any(|it| it.split_whitespace().count() != 2);
    let number = text.lines().position(is_invalid)? + 1;
    Some(serde::de::Error::custom(format!(
        "line {number} is not a principal and a secret, separated by spaces"
    )))
}

fn plain_text(text: &str) -> Option<Vec<Credential>> {
    let credential = |line: &str| match line.split_whitespace().collect::<Vec<_>>()[..] {
        [principal, secret] if !principal.contains(['{', '[', '"']) => {
            Some(Credential::new(principal, secret))
        }
        _ => None,
    };
    text_file::lines(text).map(credential).collect::<Option<Vec<_>>>().filter(|all| !all.is_empty())
}

/// Removes the quoted value from a type error, because it may be a secret.
fn without_value(error: serde_json::Error) -> serde_json::Error {
    match error.to_string().rsplit_once(", expected ") {
        Some((_, expected)) => serde::de::Error::custom(format!("expected {expected}")),
        None => error,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(name: &str, text: &str) -> Result<Credentials, CredentialsError> {
        let path = std::env::temp_dir().join(format!("{name}-{}", std::process::id()));
        std::fs::write(&path, text).expect("a file");
        let loaded = Credentials::load(&path);
        std::fs::remove_file(&path).expect("removed");
        loaded
    }

    #[test]
    fn an_invalid_line_of_a_text_file_is_named() {
        for text in ["ops secret\nweb\n", "# comment\nweb two words\n"] {
            assert!(invalid_line(text).expect(text).to_string().starts_with("line 2 "), "{text}");
        }
        assert!(invalid_line("{\n\"credentials\"").is_none());
    }

    #[test]
    fn only_the_right_secret_authenticates() {
        let text = r#"{"credentials":[{"principal":"ops","secret":"a:b"},
            {"principal":"web","secret":""}]}"#;
        let known = load("credentials", text).expect("credentials");
        let check = |header: &str, expected| assert_eq!(known.find(header), expected, "{header}");
        let ops = Credential::new("ops", "a:b");
        check(&ops.header(), Some("ops"));
        check("basic b3BzOmE6Yg==", Some("ops"));
        check("Basic d2ViOg==", Some("web"));
        for wrong in ["Basic b3BzOmE=", "Basic b3Bz", "Basic", "Bearer b3BzOmE6Yg==", "Basic !", ""]
        {
            check(wrong, None);
        }
        assert_eq!(user("Basic b3BzOmE="), Some("ops".to_owned()));
        assert!(!format!("{known:?}").contains("a:b"));
    }

    #[test]
    fn the_plain_text_format_is_read() {
        let known = load("plain", "\u{feff}ops one\r\n\r\nweb\ttwo\r\n").expect("credentials");
        assert_eq!(known.entries().collect::<Vec<_>>(), [("ops", "one"), ("web", "two")]);
    }

    #[test]
    fn errors_do_not_quote_secrets() {
        let error = load("numeric", r#"{"credentials":[{"principal":"a","secret":987654321}]}"#);
        assert!(!format!("{:?}", error.expect_err("not a string")).contains("987654321"));
    }

    #[test]
    fn invalid_files_are_rejected() {
        let check = |text: &str, expected: &str| {
            let error = load("faulty", text).expect_err(text).to_string();
            assert!(error.contains(expected), "{text}: {error}");
        };
        check("ops two secrets", "expected credentials");
        check("", "expected credentials");
        check(r#"{"credentials":[{"principal":"a"}]}"#, "expected credentials");
        check(r#"{"credentials":[{"principal":"a:b","secret":""}]}"#, "contain ':'");
        let one = r#"{"principal":"a","secret":"b"}"#;
        check(&format!(r#"{{"credentials":[{one},{one}]}}"#), "duplicate principal 'a'");
    }
}
