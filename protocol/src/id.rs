//! Conversion and validation of ids.

use crate::v1;
use std::fmt;

/// Longest id, in bytes.
pub const MAX_ID_BYTES: usize = 255;

/// Longest container id, in bytes. It becomes part of file names.
pub const MAX_CONTAINER_ID_BYTES: usize = 242;

/// An invalid id.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IdError {
    /// The id is empty.
    #[error("an id must not be empty")]
    Empty,
    /// The id is too long for a file name.
    #[error("an id must not be longer than {0} bytes")]
    TooLong(usize),
    /// The id is `.` or `..`.
    #[error("'{0}' is not a valid id")]
    Directory(String),
    /// The id contains a forbidden character.
    #[error("'{}' contains invalid characters", .0.escape_debug())]
    InvalidCharacters(String),
}

/// Validates the id of a task, executor, framework, agent or persistent volume. It must be usable as a file name.
pub fn validate(id: &str) -> Result<(), IdError> {
    check(id, MAX_ID_BYTES, |character| {
        character.is_ascii_control() || matches!(character, '/' | '\\')
    })
}

/// Validates a container id and its parents. They must also not contain dots or spaces.
pub fn validate_container(id: &v1::ContainerId) -> Result<(), IdError> {
    let mut next = Some(id);
    while let Some(id) = next {
        check(&id.value, MAX_CONTAINER_ID_BYTES, |character| {
            character.is_ascii_control() || matches!(character, '/' | '\\' | '.' | ' ')
        })?;
        next = id.parent.as_deref();
    }
    Ok(())
}

fn check(id: &str, max_bytes: usize, invalid: fn(char) -> bool) -> Result<(), IdError> {
    if id.is_empty() {
        return Err(IdError::Empty);
    }
    if id.len() > max_bytes {
        return Err(IdError::TooLong(max_bytes));
    }
    if id == "." || id == ".." {
        return Err(IdError::Directory(id.to_owned()));
    }
    if id.chars().any(invalid) {
        return Err(IdError::InvalidCharacters(id.to_owned()));
    }
    Ok(())
}

macro_rules! text_id {
    ($($id:ident),*) => {$(
        impl From<String> for v1::$id {
            fn from(value: String) -> Self {
                Self { value }
            }
        }

        impl From<&str> for v1::$id {
            fn from(value: &str) -> Self {
                Self { value: value.to_owned() }
            }
        }

        impl fmt::Display for v1::$id {
            fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                formatter.write_str(&self.value)
            }
        }
    )*};
}

text_id!(FrameworkId, OfferId, AgentId, TaskId, ExecutorId, ResourceProviderId, OperationId);

/// Creates a top-level container id.
impl From<String> for v1::ContainerId {
    fn from(value: String) -> Self {
        Self { value, parent: None }
    }
}

/// Creates a top-level container id.
impl From<&str> for v1::ContainerId {
    fn from(value: &str) -> Self {
        value.to_owned().into()
    }
}

/// Parents first: `parent.child`.
impl fmt::Display for v1::ContainerId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The decoders bound the nesting depth, and so this recursion.
        if let Some(parent) = &self.parent {
            write!(formatter, "{parent}.")?;
        }
        formatter.write_str(&self.value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_convert_to_and_from_strings() {
        assert_eq!(v1::FrameworkId::from("f-1").to_string(), "f-1");
        assert_eq!(v1::TaskId::from("t".to_owned()).value, "t");
    }

    #[test]
    fn nested_containers_show_their_parents() {
        let mut container = v1::ContainerId::from("child");
        container.parent = Some(Box::new("parent".into()));
        assert_eq!(container.to_string(), "parent.child");
    }

    #[test]
    fn ids_must_be_valid_file_names() {
        for id in ["a", "a.b", "a b", "...", "-", "ü", &"x".repeat(MAX_ID_BYTES)] {
            assert_eq!(validate(id), Ok(()), "{id}");
        }
        for id in ["", ".", "..", "a/b", "a\\b", "a\nb", "\u{7f}", &"x".repeat(MAX_ID_BYTES + 1)] {
            assert!(validate(id).is_err(), "{id:?}");
        }
        let error = validate("a/b").unwrap_err().to_string();
        assert_eq!(error, "'a/b' contains invalid characters");
    }

    #[test]
    fn container_ids_and_their_parents_have_stricter_rules() {
        let check = |id: &str| validate_container(&id.into());
        assert_eq!(check("a-b_c"), Ok(()));
        for id in ["", "a.b", "a b", "a/b", &"x".repeat(MAX_CONTAINER_ID_BYTES + 1)] {
            assert!(check(id).is_err(), "{id:?}");
        }
        let mut child = v1::ContainerId::from("child");
        child.parent = Some(Box::new("a.b".into()));
        assert_eq!(validate_container(&child), Err(IdError::InvalidCharacters("a.b".to_owned())));
    }
}
