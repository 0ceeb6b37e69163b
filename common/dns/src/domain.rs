//! The domain that a server is authoritative for.

use std::fmt;
use std::str::FromStr;

use hickory_proto::rr::Name;

/// Leaves room for two labels of maximum length and their prefixes within the 255 bytes of a name.
const DOMAIN_BYTES_MAX: usize = 100;

/// A domain name in lower case, such as `mesos`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Domain(Name);

impl Domain {
    /// Returns the part of `name` before this domain, in lower case, or `None` if the name is outside it.
    pub(crate) fn strip_from(&self, name: &Name) -> Option<String> {
        let count = name.iter().count().checked_sub(self.0.iter().count())?;
        let mut suffix = name.iter().skip(count).zip(self.0.iter());
        if !suffix.all(|(label, expected)| label.eq_ignore_ascii_case(expected)) {
            return None;
        }
        Some(text(name.iter().take(count)))
    }

    /// Appends this domain to a relative name. Returns `None` if the result is not a valid name.
    pub(crate) fn qualify(&self, relative: &str) -> Option<Name> {
        Name::from_labels(relative.split('.').map(str::as_bytes).chain(self.0.iter())).ok()
    }

    pub(crate) fn name(&self) -> &Name {
        &self.0
    }
}

/// Joins labels in lower case. Bytes that no published label has become `?`, so that a dot inside a label never acts as a
/// separator.
pub(crate) fn text<'a>(labels: impl Iterator<Item = &'a [u8]>) -> String {
    let character = |byte: &u8| match byte.to_ascii_lowercase() {
        byte @ (b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_' | b'*') => char::from(byte),
        _ => '?',
    };
    labels.map(|label| label.iter().map(character).collect()).collect::<Vec<String>>().join(".")
}

impl FromStr for Domain {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim().trim_matches('.').to_ascii_lowercase();
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-.".contains(&byte);
        let name = Name::from_labels(text.split('.').map(str::as_bytes)).ok();
        name.filter(|_| text.len() <= DOMAIN_BYTES_MAX && text.bytes().all(is_allowed))
            .map(Self)
            .ok_or_else(|| {
                format!(
                    "expected a domain such as 'mesos': at most {DOMAIN_BYTES_MAX} letters, digits, hyphens and dots"
                )
            })
    }
}

impl fmt::Display for Domain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0.to_ascii().trim_end_matches('.'))
    }
}
