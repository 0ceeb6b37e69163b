//! Derives `/flags` and `GET_FLAGS` of both daemons from their flag declarations.
//!
//! Every field of a flag struct is listed under its own name, unless it is `None` or has `#[serde(skip)]`. Nested
//! structs are flattened, lists are joined with commas, and durations use the Mesos format. A field whose type has no
//! suitable `Serialize` names one of the functions below in `#[serde(serialize_with)]`. So does every path.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::path::PathBuf;
use std::time::Duration;

use protocol::access::OperatorFlags;
use protocol::duration_text;
use protocol::json::JsonMessage;
use protocol::tls::TlsFlags;
use serde::{Deserialize, Serialize, Serializer};
use serde_json::Value;

/// Returns the values of a flag struct by name.
pub fn list(flags: &impl Serialize) -> BTreeMap<String, String> {
    let mut listed = BTreeMap::new();
    match serde_json::to_value(flags) {
        Ok(group) => add(&mut listed, "", &group),
        Err(error) => tracing::error!(%error, "cannot list the flags"),
    }
    listed
}

fn add(listed: &mut BTreeMap<String, String>, name: &str, value: &Value) {
    match value {
        Value::Null => {}
        Value::Object(group) if Duration::deserialize(value).is_err() => {
            for (name, value) in group {
                add(listed, name, value);
            }
        }
        _ => drop(listed.insert(name.to_owned(), format(value))),
    }
}

fn format(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(items) => items.iter().map(format).collect::<Vec<_>>().join(","),
        Value::Object(_) => {
            Duration::deserialize(value).map_or_else(|_| value.to_string(), duration_text::format)
        }
        _ => value.to_string(),
    }
}

/// A field that holds a `T`, an optional `T` or a list of them.
pub trait Field<T> {
    /// Returns the values, or `None` if the flag is not set.
    fn values(&self) -> Option<&[T]>;
}

impl<T> Field<T> for T {
    fn values(&self) -> Option<&[T]> {
        Some(std::slice::from_ref(self))
    }
}

impl<T> Field<T> for Option<T> {
    fn values(&self) -> Option<&[T]> {
        self.as_ref().map(std::slice::from_ref)
    }
}

impl<T> Field<T> for Vec<T> {
    fn values(&self) -> Option<&[T]> {
        Some(self)
    }
}

/// Lists each value of a field as the text that `format` returns.
fn formatted<T, S: Serializer>(
    field: &impl Field<T>,
    format: impl Fn(&T) -> String,
    to: S,
) -> Result<S::Ok, S::Error> {
    field.values().map(|values| values.iter().map(format).collect::<Vec<_>>()).serialize(to)
}

/// Lists a value as its `Display` text.
pub fn text<S: Serializer>(value: &impl Display, to: S) -> Result<S::Ok, S::Error> {
    to.collect_str(value)
}

/// Lists a value as its `Display` text, if it is set.
pub fn optional_text<S: Serializer, T: Display>(
    value: &Option<T>,
    to: S,
) -> Result<S::Ok, S::Error> {
    value.as_ref().map(ToString::to_string).serialize(to)
}

/// Lists a Mesos message as JSON, if it is set.
pub fn message<S: Serializer, M: JsonMessage + Serialize>(
    value: &Option<M>,
    to: S,
) -> Result<S::Ok, S::Error> {
    let json = value.as_ref().map(protocol::json::to_vec);
    json.as_deref().map(String::from_utf8_lossy).serialize(to)
}

/// Lists a number of bytes with its unit.
pub fn size<S: Serializer>(bytes: &impl Field<u64>, to: S) -> Result<S::Ok, S::Error> {
    formatted(bytes, |bytes: &u64| protocol::size_text::format(*bytes), to)
}

/// Lists a path, which need not be UTF-8.
pub fn path<S: Serializer>(path: &impl Field<PathBuf>, to: S) -> Result<S::Ok, S::Error> {
    formatted(path, |path: &PathBuf| path.display().to_string(), to)
}

/// Lists the TLS flags.
pub fn tls<S: Serializer>(flags: &TlsFlags, to: S) -> Result<S::Ok, S::Error> {
    to.collect_map(flags.shown())
}

/// Lists the flags that protect the operator API.
pub fn operators<S: Serializer>(flags: &OperatorFlags, to: S) -> Result<S::Ok, S::Error> {
    to.collect_map(flags.shown())
}

#[cfg(test)]
mod tests {
    use std::ffi::OsStr;
    use std::os::unix::ffi::OsStrExt;

    use super::*;

    #[derive(Serialize)]
    struct Group {
        #[serde(serialize_with = "path")]
        directories: Vec<PathBuf>,
        #[serde(serialize_with = "size")]
        limit: Option<u64>,
        #[serde(serialize_with = "size")]
        unset: Option<u64>,
        timeout: Duration,
    }

    #[test]
    fn values_have_the_syntax_of_their_flags_even_if_a_path_is_not_utf8() {
        let directories = vec!["/a".into(), OsStr::from_bytes(b"/\xff").into()];
        let group = Group {
            directories,
            limit: Some(2 << 20),
            unset: None,
            timeout: Duration::from_secs(120),
        };
        let expected = [("directories", "/a,/\u{fffd}"), ("limit", "2MB"), ("timeout", "2mins")];
        assert_eq!(
            list(&group),
            BTreeMap::from(expected.map(|(name, value)| (name.to_owned(), value.to_owned())))
        );
    }
}
