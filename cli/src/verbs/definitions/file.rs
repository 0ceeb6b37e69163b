//! Reads definitions from JSON or YAML.

use std::path::Path;

use anyhow::Context;
use serde::Deserialize;
use serde_json::Value;

/// Reads the documents in a file, or for `-` in standard input.
pub(crate) fn read(file: &Path) -> anyhow::Result<Vec<Value>> {
    let text = if file.as_os_str() == "-" {
        std::io::read_to_string(std::io::stdin())?
    } else {
        protocol::text_file::read(file)?
    };
    parse(text.trim_start_matches('\u{feff}'))
}

/// Parses one JSON value, or any number of YAML documents.
fn parse(text: &str) -> anyhow::Result<Vec<Value>> {
    // YAML accepts most of JSON, but its errors would not help with a JSON file.
    if text.trim_start().starts_with(['{', '[']) {
        return match serde_json::from_str(text) {
            Ok(document) => Ok(vec![document]),
            Err(error) => parse_yaml(text).map_err(|_| error).context("invalid JSON"),
        };
    }
    parse_yaml(text).context("invalid YAML")
}

fn parse_yaml(text: &str) -> anyhow::Result<Vec<Value>> {
    let document = |input| {
        let mut value = serde_norway::Value::deserialize(input)?;
        value.apply_merge()?;
        Ok(serde_json::to_value(value)?)
    };
    serde_norway::Deserializer::from_str(text).map(document).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn syntax_errors_name_the_format_and_line() {
        for (text, expected) in
            [("{\n\"id\": ]", "invalid JSON"), ("id: a\ncmd: [b", "invalid YAML")]
        {
            let error = format!("{:#}", parse(text).expect_err("invalid"));
            assert!(error.starts_with(expected) && error.contains("line"), "{error}");
        }
    }
}
