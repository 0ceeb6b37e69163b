//! The names of pushed images.

use std::fmt;

/// The registry in the name by which a definition refers to a pushed image. No host has that name.
pub const REGISTRY: &str = "mesolith.internal";
/// Stands for the namespace of an image whose name has no slash. No name can start with it.
pub const NO_NAMESPACE: &str = "_";
const DEFAULT_TAG: &str = "latest";
/// An agent puts the name and the id into one file name.
const REPOSITORY_BYTES_MAX: usize = 150;
const TAG_BYTES_MAX: usize = 128;

/// The parts of `REPOSITORY[:TAG][@ID]`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reference<'a> {
    pub repository: &'a str,
    pub tag: &'a str,
    pub id: Option<&'a str>,
}

impl<'a> Reference<'a> {
    /// Splits a name, with or without [`REGISTRY`], and does not check it.
    pub fn split(name: &'a str) -> Self {
        let name = without_registry(name).unwrap_or(name);
        let (rest, id) = name.split_once('@').map_or((name, None), |(rest, id)| (rest, Some(id)));
        let (repository, tag) = rest.split_once(':').unwrap_or((rest, DEFAULT_TAG));
        Self { repository, tag, id }
    }

    /// Splits the image name of a definition. Returns `None` unless it names a pushed image.
    pub fn of_image(name: &'a str) -> Option<Self> {
        without_registry(name).map(|_| Self::split(name))
    }

    /// Checks the characters and lengths of all parts.
    pub fn check(self) -> Result<(), String> {
        let is_tag = (1..=TAG_BYTES_MAX).contains(&self.tag.len())
            && !self.tag.starts_with(['.', '-'])
            && self.tag.bytes().all(|it| it.is_ascii_alphanumeric() || b"._-".contains(&it));
        if self.repository.len() > REPOSITORY_BYTES_MAX
            || !self.repository.split('/').all(is_segment)
        {
            Err(format!(
                "an image's name must be at most {REPOSITORY_BYTES_MAX} lowercase letters, digits and ._- in \
                 segments that slashes separate, such as shop/web"
            ))
        } else if !is_tag {
            Err(format!("a tag must be at most {TAG_BYTES_MAX} letters, digits and ._-"))
        } else if self.id.is_some_and(|it| !is_digest(it)) {
            Err("an image's id must be sha256: and 64 lowercase hexadecimal digits".into())
        } else {
            Ok(())
        }
    }
}

/// Writes `REPOSITORY:TAG[@ID]`.
impl fmt::Display for Reference<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.repository, self.tag)?;
        self.id.map_or(Ok(()), |id| write!(f, "@{id}"))
    }
}

/// Returns the first of a name's several segments, and otherwise [`NO_NAMESPACE`].
pub fn namespace_of(repository: &str) -> &str {
    repository.split_once('/').map_or(NO_NAMESPACE, |(first, _)| first)
}

/// Checks that [`namespace_of`] can return this text for a valid name.
pub fn check_namespace(namespace: &str) -> Result<(), String> {
    let is_valid = namespace == NO_NAMESPACE
        || is_segment(namespace) && namespace.len() < REPOSITORY_BYTES_MAX;
    is_valid.then_some(()).ok_or_else(|| "invalid namespace".into())
}

pub(super) fn is_digest(text: &str) -> bool {
    let digits = text.strip_prefix("sha256:").unwrap_or_default();
    digits.len() == 64 && digits.bytes().all(|it| matches!(it, b'0'..=b'9' | b'a'..=b'f'))
}

fn is_segment(text: &str) -> bool {
    let is_plain = |it: char| it.is_ascii_lowercase() || it.is_ascii_digit();
    text.starts_with(is_plain) && text.chars().all(|it| is_plain(it) || "._-".contains(it))
}

fn without_registry(name: &str) -> Option<&str> {
    name.strip_prefix(REGISTRY)?.strip_prefix('/')
}
