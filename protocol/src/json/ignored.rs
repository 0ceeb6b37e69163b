//! Finds the keys and enum values that decoding ignores, so that a misspelling can be reported.

use std::fmt;
use std::marker::PhantomData;

use serde::de::DeserializeSeed;

use super::{JsonMessage, MEMORY_FACTOR, list, read, without_byte_order_mark};
use crate::report::Report;

/// Maximum length of a quoted key or value, which is client input.
const NAME_CHARS_MAX: usize = 100;

/// A key or enum value that a message does not define.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ignored {
    pub(crate) path: String,
    kind: Kind,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Kind {
    Key { meant: Option<&'static str> },
    Value { name: String, allowed: Vec<&'static str> },
}

impl Ignored {
    /// Describes an unknown key of an object in which the fields `absent` are not set.
    pub(super) fn key(key: &str, mut absent: impl Iterator<Item = &'static str>) -> Self {
        let meant = absent.find(|field| is_misspelling(key, field));
        Self { path: format!(".{key:.NAME_CHARS_MAX$}"), kind: Kind::Key { meant } }
    }

    pub(super) fn value(name: &str, allowed: Vec<&'static str>) -> Self {
        Self {
            path: String::new(),
            kind: Kind::Value { name: format!("{name:.NAME_CHARS_MAX$}"), allowed },
        }
    }

    /// Returns whether this is a key that closely resembles a field that its object lacks.
    pub fn is_misspelled_key(&self) -> bool {
        matches!(self.kind, Kind::Key { meant: Some(_) })
    }
}

impl fmt::Display for Ignored {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = self.path.trim_start_matches('.');
        match &self.kind {
            Kind::Key { meant: None } => write!(out, "unknown key '{path}'"),
            Kind::Key { meant: Some(meant) } => {
                write!(out, "unknown key '{path}'; did you mean '{meant}'?")
            }
            Kind::Value { name, allowed } => {
                write!(
                    out,
                    "unknown value '{name}' of '{path}'; expected one of {}",
                    allowed.join(", ")
                )
            }
        }
    }
}

/// Returns whether a key differs from a field name only by case, underscores and at most one edit.
pub fn is_misspelling(key: &str, field: &str) -> bool {
    let plain = |name: &str| name.replace(['_', '-'], "").to_ascii_lowercase();
    key.len() <= NAME_CHARS_MAX
        && strsim::osa_distance(&plain(key), &plain(field)) <= usize::from(field.len() > 3)
}

/// Lists what decoding `text` as one `M`, or as an array of them, ignores. The list is limited in length.
pub fn ignored<M: JsonMessage>(text: &[u8]) -> Vec<Ignored> {
    let text = without_byte_order_mark(text);
    let mut report = Report::of_input::<M>(text.len(), MEMORY_FACTOR).collecting_ignored();
    let mut json = serde_json::Deserializer::from_slice(text);
    // The decoder itself reports errors.
    let _ = if text.trim_ascii_start().starts_with(b"[") {
        list::List::<M>(PhantomData, &mut report).deserialize(&mut json).map(drop)
    } else {
        read::Message::<M>(PhantomData, &mut report).deserialize(&mut json).map(drop)
    };
    report.into_ignored()
}

/// Formats an error from decoding `text` as `M`. An unknown enum value counts as unset, so if it is the cause of a
/// missing field, the allowed values are added.
pub fn explain<M: JsonMessage>(text: &[u8], error: &impl fmt::Display) -> String {
    let message = error.to_string();
    let Some((_, missing)) = message.split_once("Missing required fields: ") else {
        return message;
    };
    let is_cause = |it: &Ignored| {
        matches!(it.kind, Kind::Value { .. })
            && missing.split(", ").any(|path| path == it.path.trim_start_matches('.'))
    };
    match ignored::<M>(text).into_iter().find(is_cause) {
        Some(cause) => format!("{message}; {cause}"),
        None => message,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::from_slice;
    use crate::v1;

    #[test]
    fn unknown_keys_and_values_are_listed_with_their_paths() {
        let text =
            br#"[{"name":"cpus","type":"SCALAR","roles":"web","scalar":{"value":1,"values":2}}]"#;
        let found = ignored::<v1::Resource>(text);
        let texts: Vec<_> =
            found.iter().map(|it| (it.to_string(), it.is_misspelled_key())).collect();
        let expected = [
            ("unknown key '[0].scalar.values'", false),
            ("unknown key '[0].roles'; did you mean 'role'?", true),
        ];
        assert_eq!(texts, expected.map(|(text, is_misspelled)| (text.to_owned(), is_misspelled)));

        let found = ignored::<v1::CapabilityInfo>(br#"{"capabilities":["CHOWN","net_raw"]}"#);
        let text = found[0].to_string();
        assert!(
            text.starts_with("unknown value 'net_raw' of 'capabilities[1]'")
                && text.contains("NET_RAW"),
            "{text}"
        );
    }

    #[test]
    fn an_unknown_value_of_a_required_field_is_explained() {
        let text = br#"{"container_path":"/a","mode":"ro"}"#;
        let error = from_slice::<v1::Volume>(text).expect_err("no mode");
        let expected =
            "Missing required fields: mode; unknown value 'ro' of 'mode'; expected one of RW, RO";
        assert_eq!(explain::<v1::Volume>(text, &error), expected);
    }

    #[test]
    fn a_byte_order_mark_is_skipped() {
        assert_eq!(from_slice("\u{feff}{\"value\":\"t\"}".as_bytes()), Ok(v1::TaskId::from("t")));
    }
}
