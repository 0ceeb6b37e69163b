//! Container ids. A nested container's id has the form `<parent>.<own>`.

use protocol::v1;
use uuid::fmt::Hyphenated;

/// Between the names of a parent and its child.
pub const SEPARATOR: char = '.';

/// Returns the full id of the container `own` nested in `parent`.
pub fn within(parent: &str, own: &str) -> String {
    format!("{parent}{SEPARATOR}{own}")
}

/// Whether this could be a container's name.
pub fn is_one(name: &str) -> bool {
    name.split(SEPARATOR).all(|part| part.parse::<Hyphenated>().is_ok())
}

/// What a container is called beside others with its parent.
pub fn own(id: &str) -> &str {
    id.rsplit(SEPARATOR).next().unwrap_or(id)
}

/// The container that one lives in, if it lives in one.
pub fn parent(id: &str) -> Option<&str> {
    id.rsplit_once(SEPARATOR).map(|(parent, _)| parent)
}

/// Its name and those of what it lives in, outermost first: the parts of a path.
pub fn path(id: &str) -> impl Iterator<Item = &str> {
    id.split(SEPARATOR)
}

/// The container that one lives in, however deep, and that lives in none.
pub fn outermost(id: &str) -> &str {
    path(id).next().unwrap_or(id)
}

/// Whether a container is `parent` or lives in it.
pub fn belongs(id: &str, parent: &str) -> bool {
    id.strip_prefix(parent).is_some_and(|rest| rest.is_empty() || rest.starts_with(SEPARATOR))
}

/// Files of every cgroup (v1), in which one of that name would lie.
const OF_CGROUPS: [&str; 2] = ["notify_on_release", "tasks"];
/// Most bytes of a whole name: it names files and directories.
const BYTES_MAX: usize = 200;

/// The name of a container as a client says it. Errors say in words why it cannot be one.
pub fn from_wire(id: &v1::ContainerId) -> Result<String, String> {
    let mut parts = Vec::new();
    let mut next = Some(id);
    while let Some(id) = next {
        let is_plain = |it: char| it.is_ascii_alphanumeric() || "-_".contains(it);
        if !id.value.chars().all(is_plain)
            || !is_name(&id.value)
            || OF_CGROUPS.contains(&&*id.value)
        {
            return Err(format!("invalid container ID '{}'", id.value.escape_default()));
        }
        parts.push(id.value.as_str());
        next = id.parent.as_deref();
    }
    parts.reverse();
    let name = parts.join(&SEPARATOR.to_string());
    if name.len() > BYTES_MAX {
        let why = format!("the container ID, including its parents, exceeds {BYTES_MAX} bytes");
        return Err(why);
    }
    Ok(name)
}

/// The id as clients see it.
pub fn on_wire(id: &str) -> v1::ContainerId {
    match id.rsplit_once(SEPARATOR) {
        None => id.into(),
        Some((parent, own)) => {
            v1::ContainerId { value: own.to_owned(), parent: Some(Box::new(on_wire(parent))) }
        }
    }
}

/// Whether an id can be part of a path: one name, not too long, neither `.` nor `..` (semantics
/// 138).
pub fn is_name(id: &str) -> bool {
    let is_plain = |character: char| !character.is_control() && !matches!(character, '/' | '\\');
    (1..=255).contains(&id.len()) && id != "." && id != ".." && id.chars().all(is_plain)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_come_as_they_went() {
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
