//! Masks secret values and URI passwords in output for operators.
//!
//! Messages for agents and executors need the real values and must not be redacted.

mod generated;

use std::borrow::Cow;
use std::ops::Range;

use serde_json::Value;

/// The replacement for a secret.
pub const MASK: &str = "***";

/// [`MASK`] as the JSON value of a bytes field.
const MASK_BASE64: &str = "Kioq";

/// A value that can contain secrets. Implemented for strings and for every such v1 message.
pub trait Redact {
    /// Masks secret values and URI passwords, at any depth.
    fn redact(&mut self);
}

impl Redact for String {
    fn redact(&mut self) {
        if let Cow::Owned(masked) = uri_passwords(self) {
            *self = masked;
        }
    }
}

/// Returns `value` with its secrets masked.
pub fn redacted<T: Redact>(mut value: T) -> T {
    value.redact();
    value
}

/// Masks secrets in a JSON tree that embeds v1 messages. Labels are kept: they identify
/// reservations.
pub fn json(value: &mut Value) {
    match value {
        Value::String(text) => text.redact(),
        Value::Array(items) => items.iter_mut().for_each(json),
        Value::Object(fields) => {
            for (name, field) in fields.iter_mut().filter(|(name, _)| *name != "labels") {
                let secret = match name.as_str() {
                    "value" => field.get_mut("data").zip(Some(MASK_BASE64)),
                    "credential" => field.get_mut("secret").zip(Some(MASK)),
                    _ => None,
                };
                match secret {
                    Some((secret, mask)) => *secret = mask.into(),
                    None => json(field),
                }
            }
        }
        _ => {}
    }
}

/// Masks the password of every URI in `text`: `ftp://me:pw@host` becomes `ftp://me:***@host`.
/// An HTTP user name without a password is usually a token, and is masked too.
pub fn uri_passwords(text: &str) -> Cow<'_, str> {
    let (mut masked, mut copied) = (String::new(), 0);
    for (position, separator) in text.match_indices("://") {
        let start = position + separator.len();
        let is_http = ["http", "https"].iter().any(|scheme| text[..position].ends_with(scheme));
        let rest = text[start..].split(separator).next().unwrap_or_default();
        let before = text[..position].trim_end_matches(|it: char| it.is_ascii_alphanumeric());
        let is_delimited = before.is_empty() || before.ends_with('\'');
        let unescaped = is_delimited.then(|| find_unescaped_password(rest)).flatten();
        if let Some(password) = unescaped.or_else(|| find_password(rest, is_http)) {
            masked.extend([&text[copied..start + password.start], MASK]);
            copied = start + password.end;
        }
    }
    if copied == 0 { Cow::Borrowed(text) } else { Cow::Owned(masked + &text[copied..]) }
}

/// Locates the password in the text that follows `://`.
fn find_password(rest: &str, is_http: bool) -> Option<Range<usize>> {
    let uri = rest.split(|it: char| it.is_whitespace() || it == '"').next()?;
    let authority = uri.split(['/', '?', '#']).next()?;
    let end = authority.rfind('@').or_else(|| {
        // A non-numeric "port" starts a password with an unescaped '/', as S3 keys often have.
        let (host, port) = authority.split_once(':')?;
        uri.find('@').filter(|_| !host.starts_with('[') && port.parse::<u16>().is_err())
    })?;
    let start = uri[..end].find(':').map(|colon| colon + 1).filter(|start| *start < end);
    start.or(is_http.then_some(0)).map(|start| start..end)
}

/// Locates a password that may contain spaces and double quotes, which the fetcher accepts. In free text those end
/// a URI, so this applies only to one that is a whole value or in single quotes.
fn find_unescaped_password(rest: &str) -> Option<Range<usize>> {
    let (authority, _path) = rest.split_once('/')?;
    let (login, _host) = authority.rsplit_once('@')?;
    let (user, password) = login.split_once(':')?;
    let is_login = !user.contains([' ', '[']) && !login.contains('\n') && !password.is_empty();
    is_login.then_some(user.len() + 1..login.len())
}

#[cfg(test)]
mod tests;
