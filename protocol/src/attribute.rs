//! Parses `--attributes`, such as `rack:abc;level:10;keys:[1000-1500]`.

use crate::text_file;
use crate::v1::Attribute;
use crate::v1::value::Type;
use crate::value_text::{self, ValueError};

/// An error from parsing attributes.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum AttributeError {
    /// An entry has no colon or no name.
    #[error("attribute '{0}' is not of the form name:value")]
    Form(String),
    /// A value is invalid.
    #[error("attribute '{name}' has an invalid value")]
    Value {
        /// Name of the attribute.
        name: String,
        /// The cause.
        source: ValueError,
    },
    /// The value is a set, which attributes do not support.
    #[error("attribute '{0}' must not be a set")]
    Set(String),
}

/// Reads attributes, separated by semicolons or newlines. A value may itself contain colons.
pub fn parse(text: &str) -> Result<Vec<Attribute>, AttributeError> {
    let entries = text_file::lines(text)
        .flat_map(|line| line.split(';'))
        .map(str::trim)
        .filter(|entry| !entry.is_empty());
    entries.map(attribute).collect()
}

fn attribute(entry: &str) -> Result<Attribute, AttributeError> {
    let Some((name, text)) = entry.split_once(':').filter(|(name, _)| !name.trim().is_empty())
    else {
        return Err(AttributeError::Form(entry.to_owned()));
    };
    let name = name.trim().to_owned();
    let value = match value_text::parse(text) {
        Ok(value) if value.r#type() == Type::Set => return Err(AttributeError::Set(name)),
        Ok(value) => value,
        Err(source) => return Err(AttributeError::Value { name, source }),
    };
    Ok(Attribute {
        name,
        r#type: value.r#type,
        scalar: value.scalar,
        ranges: value.ranges,
        set: value.set,
        text: value.text,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_of_value_is_read() {
        let attributes = parse("rack:abc; level:10;keys:[1000-1500];\nurl:http://x:80").unwrap();
        assert_eq!(
            serde_json::to_value(attributes).unwrap(),
            serde_json::json!([
                {"name": "rack", "type": "TEXT", "text": {"value": "abc"}},
                {"name": "level", "type": "SCALAR", "scalar": {"value": 10.0}},
                {"name": "keys", "type": "RANGES", "ranges": {"range": [{"begin": 1000, "end": 1500}]}},
                {"name": "url", "type": "TEXT", "text": {"value": "http://x:80"}},
            ])
        );
        assert_eq!(parse(" ; "), Ok(Vec::new()));
    }

    #[test]
    fn errors_name_the_invalid_attribute() {
        for (text, expected) in [
            ("rack", "attribute 'rack' is not of the form name:value"),
            (":abc", "attribute ':abc' is not of the form name:value"),
            ("a:1;rack:", "attribute 'rack' has an invalid value"),
            ("s:{a,b}", "attribute 's' must not be a set"),
        ] {
            assert_eq!(parse(text).unwrap_err().to_string(), expected);
        }
    }
}
