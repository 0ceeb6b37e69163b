//! Parses Docker image references: `[registry/]repository[:tag][@digest]`.

/// The tag of a reference that has none.
const DEFAULT_TAG: &str = "latest";

/// Returns whether the first component of a name is a registry address rather than a namespace.
fn is_host(part: &str) -> bool {
    let is_plain = part.starts_with(|first: char| first.is_ascii_alphanumeric() || first == '[');
    is_plain && part.contains(['.', ':']) || part == "localhost"
}

/// A parsed image reference.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reference {
    /// `host:port`, if the reference names a registry.
    pub registry: Option<String>,
    pub repository: String,
    /// The digest if there is one, otherwise the tag.
    pub version: String,
}

impl Reference {
    pub fn parse(name: &str) -> Option<Self> {
        let (rest, digest) = match name.split_once('@') {
            Some((rest, digest)) => (rest, Some(digest)),
            None => (name, None),
        };
        let (registry, rest) = match rest.split_once('/') {
            Some((host, rest)) if is_host(host) => (Some(host.to_owned()), rest),
            _ => (None, rest),
        };
        let (repository, tag) = rest.split_once(':').unwrap_or((rest, DEFAULT_TAG));
        let version = digest.unwrap_or(tag);
        let is_plain = |text: &str, extra: &[char]| {
            !text.is_empty()
                && text.chars().all(|it| it.is_ascii_alphanumeric() || extra.contains(&it))
        };
        let is_part = |part: &str| part != ".." && part != "." && is_plain(part, &['.', '_', '-']);
        let is_valid = repository.split('/').all(is_part)
            && version != ".."
            && is_plain(version, &['.', '_', '-', ':'])
            && registry.as_deref().is_none_or(|host| is_plain(host, &['.', '-', ':', '[', ']']));
        is_valid.then(|| Self {
            registry,
            repository: repository.to_owned(),
            version: version.to_owned(),
        })
    }

    /// Returns a file name that is unique to this reference.
    pub fn file_name(&self) -> String {
        let registry = self.registry.as_deref().unwrap_or_default();
        format!("{registry}%{}%{}", self.repository.replace('/', "%"), self.version)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(name: &str, expected: Option<(Option<&str>, &str, &str)>) {
        let parsed = Reference::parse(name);
        let parts = parsed
            .as_ref()
            .map(|it| (it.registry.as_deref(), it.repository.as_str(), it.version.as_str()));
        assert_eq!(parts, expected, "{name}");
    }

    #[test]
    fn references_are_parsed_like_docker() {
        check("busybox", Some((None, "busybox", "latest")));
        check("library/busybox:1.36", Some((None, "library/busybox", "1.36")));
        check("localhost:5000/a/b:c", Some((Some("localhost:5000"), "a/b", "c")));
        check("r.example/a", Some((Some("r.example"), "a", "latest")));
        check("a:b@sha256:00ff", Some((None, "a", "sha256:00ff")));
        for name in ["", ":a", "a:", "../a", "a/../b", "a b", "a:..", "a//b"] {
            check(name, None);
        }
    }
}
