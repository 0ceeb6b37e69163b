//! Container ids. A nested container's id has the form `<parent>.<own>`.

use protocol::v1;
use uuid::fmt::Hyphenated;

/// Separates the ids of a parent and its child.
pub const SEPARATOR: char = '.';

/// Returns the full id of the container `own` nested in `parent`.
pub fn within(parent: &str, own: &str) -> String {
    format!("{parent}{SEPARATOR}{own}")
}

/// Returns whether the name has the form of a generated container id.
pub fn is_one(name: &str) -> bool {
    name.split(SEPARATOR).all(|part| part.parse::<Hyphenated>().is_ok())
}

/// Returns the last component of an id.
pub fn own(id: &str) -> &str {
    id.rsplit(SEPARATOR).next().unwrap_or(id)
}

/// Returns the parent's id, if the container is nested.
pub fn parent(id: &str) -> Option<&str> {
    id.rsplit_once(SEPARATOR).map(|(parent, _)| parent)
}

/// Returns the components of an id, outermost first.
pub fn path(id: &str) -> impl Iterator<Item = &str> {
    id.split(SEPARATOR)
}

/// Returns the top-level ancestor, or the container itself.
pub fn outermost(id: &str) -> &str {
    path(id).next().unwrap_or(id)
}

/// Returns whether a container is `parent` or is nested in it.
pub fn belongs(id: &str, parent: &str) -> bool {
    id.strip_prefix(parent).is_some_and(|rest| rest.is_empty() || rest.starts_with(SEPARATOR))
}

/// Files in every v1 cgroup, which would collide with a child cgroup of the same name.
const CGROUP_FILES: [&str; 2] = ["notify_on_release", "tasks"];
/// Maximum length of a full id, which is used in file names.
const BYTES_MAX: usize = 200;

/// Validates a client's `ContainerID` and converts it to the dotted form.
pub fn from_wire(id: &v1::ContainerId) -> Result<String, String> {
    let mut parts = Vec::new();
    let mut next = Some(id);
    while let Some(id) = next {
        let is_plain = |it: char| it.is_ascii_alphanumeric() || "-_".contains(it);
        if !id.value.chars().all(is_plain)
            || !is_name(&id.value)
            || CGROUP_FILES.contains(&&*id.value)
        {
            return Err(format!("invalid container ID '{}'", id.value.escape_default()));
        }
        parts.push(id.value.as_str());
        next = id.parent.as_deref();
    }
    parts.reverse();
    let name = parts.join(&SEPARATOR.to_string());
    if name.len() > BYTES_MAX {
        let message = format!("the container ID, including its parents, exceeds {BYTES_MAX} bytes");
        return Err(message);
    }
    Ok(name)
}

/// Converts a dotted id to a `ContainerID`.
pub fn on_wire(id: &str) -> v1::ContainerId {
    match id.rsplit_once(SEPARATOR) {
        None => id.into(),
        Some((parent, own)) => {
            v1::ContainerId { value: own.to_owned(), parent: Some(Box::new(on_wire(parent))) }
        }
    }
}

/// Returns whether an id is a valid path component: at most 255 bytes, without separators, and neither `.` nor `..`.
pub fn is_name(id: &str) -> bool {
    let is_plain = |character: char| !character.is_control() && !matches!(character, '/' | '\\');
    (1..=255).contains(&id.len()) && id != "." && id != ".." && id.chars().all(is_plain)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn container_ids_round_trip() {
        for name in ["a", "a.b", "a.b.c-d_e"] {
            assert_eq!(from_wire(&on_wire(name)).as_deref(), Ok(name));
        }
        for part in ["", "a.b", "a b", "a/b", "..", "a\n"] {
            let parent = Some(Box::new(v1::ContainerId { value: part.to_owned(), parent: None }));
            from_wire(&v1::ContainerId { value: "a".to_owned(), parent }).expect_err(part);
        }
        let deep = ["a"; 1000].join(".");
        from_wire(&on_wire(&deep)).expect_err("too deep");
    }

    #[test]
    fn children_are_named_after_their_parents() {
        let parent = "parent".to_owned();
        let child = within(&parent, "child");
        assert_eq!(child, "parent.child");
        let shown = on_wire(&child);
        assert_eq!(shown.value, own(&child));
        assert_eq!(shown.parent.map(|parent| parent.value), Some(parent.clone()));
        assert_eq!(on_wire(&parent).parent, None);
        assert_eq!(super::parent(&child), Some(parent.as_str()));
        assert_eq!(super::parent(&parent), None);
        assert_eq!(path(&child).collect::<Vec<_>>(), [parent.as_str(), own(&child)]);
        assert!(belongs(&child, &parent) && belongs(&parent, &parent));
        assert!(!belongs(&parent, &child) && !belongs(&format!("{parent}x"), &parent));
    }
}
