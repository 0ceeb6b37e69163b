//! Parses `--resources`: `cpus:8;mem(role):512;ports:[1-10,20-30];set:{a,b}`, or a JSON array.

use super::format::upgrade;
use super::validate::{ResourceError, validate};
use crate::json::{self, JsonError};
use crate::v1::Resource;
use crate::v1::value::Type;
use crate::value_text::{self, ValueError};
use crate::{size_text, text_file};

/// An error from parsing resources.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum TextError {
    /// The text starts with `[` but is not a JSON array of resources.
    #[error("cannot parse the resources as a JSON array: {0}")]
    Json(JsonError),
    /// An entry is not of the form `name:value` or `name(role):value`.
    #[error("resource '{0}' is not of the form name:value or name(role):value")]
    Form(String),
    /// A value is invalid.
    #[error("resource '{name}' has an invalid value: {source}")]
    Value {
        /// Name of the resource.
        name: String,
        /// The cause.
        source: ValueError,
    },
    /// The value is text, which resources do not support.
    #[error("resource '{0}' must be a scalar, ranges or a set, not text")]
    Text(String),
    /// A resource fails validation.
    #[error(transparent)]
    Invalid(#[from] ResourceError),
}

/// Reads resources, in the stack format. Those without a role are reserved for `default_role`,
/// unless that is `*`.
pub fn parse(text: &str, default_role: &str) -> Result<Vec<Resource>, TextError> {
    // JSON is not trimmed, so that errors have the right line numbers.
    let mut resources = if text.trim_start().starts_with('[') {
        json::list_from_slice(text.as_bytes()).map_err(json_error)?
    } else {
        let entries = text_file::lines(text)
            .flat_map(|line| line.split(';'))
            .map(str::trim)
            .filter(|entry| !entry.is_empty());
        entries.map(resource).collect::<Result<Vec<_>, _>>()?
    };
    for resource in &mut resources {
        if resource.role.is_none() && resource.reservations.is_empty() {
            resource.role = Some(default_role.to_owned());
        }
        validate(resource)?;
        upgrade(resource);
    }
    Ok(resources)
}

/// Adds the valid types to an error, because the decoder reports an unknown type as missing.
fn json_error(error: JsonError) -> TextError {
    TextError::Json(match error {
        JsonError::Convert(text)
            if text
                .split(", ")
                .any(|path| path.matches('.').count() == 1 && path.ends_with("].type")) =>
        {
            JsonError::Convert(format!(
                "{text}; the type must be SCALAR, RANGES or SET, in capitals"
            ))
        }
        other => other,
    })
}

fn resource(entry: &str) -> Result<Resource, TextError> {
    let form = || TextError::Form(entry.to_owned());
    let (name, text) = entry.split_once(':').ok_or_else(form)?;
    let (name, role) = match name.trim().split_once('(') {
        Some((name, role)) => (name, Some(role.strip_suffix(')').ok_or_else(form)?)),
        None => (name, None),
    };
    let name = name.trim().to_owned();
    if name.is_empty() || name.contains(')') {
        return Err(form());
    }
    let amount = size_text::parse_amount(&name, text).map(|amount| amount.to_string());
    let value = value_text::parse(amount.as_deref().unwrap_or(text))
        .map_err(|source| TextError::Value { name: name.clone(), source })?;
    if value.r#type() == Type::Text {
        return Err(TextError::Text(name));
    }
    Ok(Resource {
        name,
        r#type: value.r#type,
        scalar: value.scalar,
        ranges: value.ranges,
        set: value.set,
        role: role.map(|role| role.trim().to_owned()),
        ..Resource::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::role;

    fn check(text: &str, default_role: &str, expected: &serde_json::Value) {
        let resources = parse(text, default_role).unwrap_or_else(|error| panic!("{text}: {error}"));
        assert_eq!(&serde_json::to_value(resources).unwrap(), expected, "{text}");
    }

    fn error_of(text: &str) -> String {
        parse(text, role::DEFAULT).unwrap_err().to_string()
    }

    #[test]
    fn every_kind_of_value_is_read() {
        check(
            "cpus:8;mem(role):512; ports:[1-10,20-30];\nset:{a,b};",
            role::DEFAULT,
            &serde_json::json!([
                {"name": "cpus", "type": "SCALAR", "scalar": {"value": 8.0}},
                {"name": "mem", "type": "SCALAR", "scalar": {"value": 512.0},
                 "reservations": [{"type": "STATIC", "role": "role"}]},
                {"name": "ports", "type": "RANGES",
                 "ranges": {"range": [{"begin": 1, "end": 10}, {"begin": 20, "end": 30}]}},
                {"name": "set", "type": "SET", "set": {"item": ["a", "b"]}},
            ]),
        );
        check("", role::DEFAULT, &serde_json::json!([]));
    }

    #[test]
    fn sizes_may_have_units_and_lines_may_be_comments() {
        let expected = parse("mem:4096;disk(a):512", "*").unwrap();
        assert_eq!(parse("# was: 8\nmem:4GB\r\ndisk(a):0.5g", "*"), Ok(expected));
    }

    #[test]
    fn json_arrays_are_parsed() {
        check(
            r#" [{"name":"cpus","type":"SCALAR","scalar":{"value":8},"role":"*"},
                 {"name":"mem","type":"SCALAR","scalar":{"value":512},"role":"a"},
                 {"name":"disk","type":"SCALAR","scalar":{"value":10},
                  "reservations":[{"type":"STATIC","role":"b"}],
                  "disk":{"source":{"type":"MOUNT","mount":{"root":"/mnt"}}}}]"#,
            role::DEFAULT,
            &serde_json::json!([
                {"name": "cpus", "type": "SCALAR", "scalar": {"value": 8.0}},
                {"name": "mem", "type": "SCALAR", "scalar": {"value": 512.0},
                 "reservations": [{"type": "STATIC", "role": "a"}]},
                {"name": "disk", "type": "SCALAR", "scalar": {"value": 10.0},
                 "reservations": [{"type": "STATIC", "role": "b"}],
                 "disk": {"source": {"type": "MOUNT", "mount": {"root": "/mnt"}}}},
            ]),
        );
    }

    #[test]
    fn the_default_role_applies_to_resources_without_a_role() {
        check(
            "cpus:1;mem(b):2;disk(*):3",
            "a",
            &serde_json::json!([
                {"name": "cpus", "type": "SCALAR", "scalar": {"value": 1.0},
                 "reservations": [{"type": "STATIC", "role": "a"}]},
                {"name": "mem", "type": "SCALAR", "scalar": {"value": 2.0},
                 "reservations": [{"type": "STATIC", "role": "b"}]},
                {"name": "disk", "type": "SCALAR", "scalar": {"value": 3.0}},
            ]),
        );
    }

    #[test]
    fn errors_name_the_invalid_resource() {
        for text in ["cpus", "cpus(a:1", "cpus)a(:1", "cpus(a)b:1", ":1", "(a):1"] {
            assert!(error_of(text).contains("is not of the form"), "{text}");
        }
        assert_eq!(error_of("cpus:"), "resource 'cpus' has an invalid value: the value is empty");
        assert_eq!(
            error_of("cpus:many"),
            "resource 'cpus' must be a scalar, ranges or a set, not text"
        );
        assert!(error_of("[{]").starts_with("cannot parse the resources as a JSON array"));
        assert!(error_of(r#"[{"name":"cpus"}]"#).contains("Missing required fields: [0].type"));
    }

    #[test]
    fn parsed_resources_are_validated() {
        for text in [
            "cpus:-1",
            "cpus:0.0001",
            "gpus:0.5",
            "ports:[5-1]",
            "ports:[1-5,5-9]",
            "s:{a,a}",
            "cpus(-a):1",
        ] {
            assert!(matches!(parse(text, role::DEFAULT), Err(TextError::Invalid(_))), "{text}");
        }
        assert!(matches!(parse("cpus:1", "a//b"), Err(TextError::Invalid(_))));
    }
}
