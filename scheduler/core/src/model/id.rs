//! Ids of services, groups, instances and deployments. The methods of these types are part of the stable Rust API.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

/// The maximum length of a path. Task ids contain it, and they are file names on the agent.
pub const PATH_BYTES_MAX: usize = 128;
const DNS_LABEL_BYTES_MAX: usize = 63;

/// The absolute id of a service or group, such as `/prod/web`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Path(Arc<str>);

/// Why a text is not a [`Path`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PathError {
    /// A segment is not a lowercase host name.
    #[error(
        "each segment must consist of lowercase letters, digits, hyphens and dots, and start and \
         end with a letter or digit"
    )]
    Segment,
    /// It exceeds [`PATH_BYTES_MAX`].
    #[error("must be at most {PATH_BYTES_MAX} bytes long")]
    TooLong,
    /// It has more `..` segments than its base has levels.
    #[error("must not lead above the root group")]
    AboveRoot,
}

impl Path {
    /// Returns the root group's path.
    pub fn root() -> Self {
        Self("/".into())
    }

    /// Resolves an absolute path, or one that is relative to this group.
    pub fn join(&self, text: &str) -> Result<Self, PathError> {
        let mut segments: Vec<&str> =
            if text.starts_with('/') { Vec::new() } else { self.segments().collect() };
        for segment in text.split('/') {
            match segment {
                "" | "." => {}
                ".." => drop(segments.pop().ok_or(PathError::AboveRoot)?),
                _ if segment.split('.').all(is_label) => segments.push(segment),
                _ => return Err(PathError::Segment),
            }
        }
        let path = format!("/{}", segments.join("/"));
        if path.len() > PATH_BYTES_MAX { Err(PathError::TooLong) } else { Ok(Self(path.into())) }
    }

    /// Returns the path as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns whether this is the root group.
    pub fn is_root(&self) -> bool {
        &*self.0 == "/"
    }

    /// Iterates over the segments, outermost first.
    pub fn segments(&self) -> impl DoubleEndedIterator<Item = &str> {
        self.0.split('/').filter(|segment| !segment.is_empty())
    }

    /// Returns the enclosing group, or `None` for the root.
    pub fn parent(&self) -> Option<Self> {
        let (parent, _) = self.0.rsplit_once('/').filter(|_| !self.is_root())?;
        Some(if parent.is_empty() { Self::root() } else { Self(parent.into()) })
    }

    /// Iterates over the enclosing groups, innermost first.
    pub fn ancestors(&self) -> impl Iterator<Item = Self> + use<> {
        std::iter::successors(self.parent(), Self::parent)
    }

    /// Returns the DNS label of this service, such as `web-prod`. Different paths can have the same label.
    pub fn dns_label(&self) -> String {
        let name = self.segments().rev().collect::<Vec<_>>().join("-").replace('.', "-");
        name.get(..DNS_LABEL_BYTES_MAX).unwrap_or(&name).trim_end_matches('-').to_owned()
    }

    /// Returns the start of this service's task ids, such as `prod_web.instance-`.
    pub fn task_prefix(&self) -> String {
        format!("{}.instance-", self.segments().collect::<Vec<_>>().join("_"))
    }
}

/// Returns the prefix that all paths below a group share. It sorts directly before them.
pub fn children_prefix(group: &Path) -> Path {
    if group.is_root() { group.clone() } else { Path(format!("{group}/").into()) }
}

fn is_label(label: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    !label.is_empty()
        && label.bytes().all(is_allowed)
        && !label.starts_with('-')
        && !label.ends_with('-')
}

impl FromStr for Path {
    type Err = PathError;

    fn from_str(text: &str) -> Result<Self, PathError> {
        Self::root().join(text)
    }
}

impl fmt::Display for Path {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The id of an instance or deployment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Uuid(#[serde(with = "serde_bytes")] [u8; 16]);

impl Uuid {
    /// Derives a version 4 UUID from a random seed and the time.
    pub fn new(seed: u64, now: statemachine::Time) -> Self {
        let hash = blake3::hash(&[seed.to_le_bytes(), now.0.to_le_bytes()].concat());
        let mut bytes: [u8; 16] = std::array::from_fn(|index| hash.as_bytes()[index]);
        bytes[6] = bytes[6] & 0x0f | 0x40;
        bytes[8] = bytes[8] & 0x3f | 0x80;
        Self(bytes)
    }

    /// Parses the hyphenated form.
    pub fn parse(text: &str) -> Option<Self> {
        let id = Self(u128::from_str_radix(&text.replace('-', ""), 16).ok()?.to_be_bytes());
        id.to_string().eq_ignore_ascii_case(text).then_some(id)
    }
}

impl fmt::Display for Uuid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hex = format!("{:032x}", u128::from_be_bytes(self.0));
        write!(f, "{}-{}-{}-{}-{}", &hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn relative_paths_resolve_against_their_group() {
        let group: Path = "prod/web".parse().expect("valid");
        assert_eq!(group.join("../db.main").expect("valid").as_str(), "/prod/db.main");
        assert_eq!(group.join("//a/").expect("valid").as_str(), "/a");
        assert_eq!(group.join("../../.."), Err(PathError::AboveRoot));
        for invalid in ["Web", "a_b", "-a", "a..b", "a b"] {
            assert_eq!(group.join(invalid), Err(PathError::Segment), "{invalid}");
        }
    }

    #[test]
    fn uuids_round_trip_through_text() {
        let id = Uuid::new(1, statemachine::Time(2));
        assert_eq!(Uuid::parse(&id.to_string()), Some(id));
        assert_eq!(Uuid::parse("12"), None);
    }
}
