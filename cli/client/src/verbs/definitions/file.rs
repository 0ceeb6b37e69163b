//! Reads definitions from JSON or YAML, as they are written.
//!
//! A number or boolean that JSON would spell differently, such as `3.10` or `True`, becomes a string. Only the reader
//! of a field knows whether it wants text, and converts the string if it does not.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use anyhow::{Context, ensure};
use compose::{plain_scalar, yaml};
use serde_json::value::RawValue;
use serde_json::{Deserializer, Value};

const FILE_BYTES_MAX: u64 = 64 << 20;

/// Reads the documents in a file, or for `-` in standard input.
pub(crate) fn read(file: &Path) -> anyhow::Result<Vec<Value>> {
    let source: Box<dyn Read> =
        if file.as_os_str() == "-" { Box::new(io::stdin()) } else { Box::new(File::open(file)?) };
    let mut bytes = Vec::new();
    source.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    ensure!(bytes.len() as u64 <= FILE_BYTES_MAX, "the file exceeds {} MiB", FILE_BYTES_MAX >> 20);
    let text = protocol::text_file::decode(&bytes)?;
    let extension = file.extension().unwrap_or_default().to_string_lossy().to_lowercase();
    parse(&text, &extension)
}

/// Parses any number of JSON values or YAML documents.
pub(super) fn parse(text: &str, extension: &str) -> anyhow::Result<Vec<Value>> {
    match parse_json(text) {
        Ok(documents) => Ok(documents),
        // YAML accepts most broken JSON, with another meaning.
        Err(error) if is_meant_as_json(text, extension) => Err(error).context("invalid JSON"),
        Err(_) => yaml::parse(text).context("invalid YAML"),
    }
}

fn is_meant_as_json(text: &str, extension: &str) -> bool {
    let start = text.trim_start();
    let is_bracketed = start.starts_with(['{', '[']);
    let first = start.trim_start_matches(|c: char| c.is_whitespace() || "{[".contains(c));
    match extension {
        _ if start.starts_with('/') => true,
        "yaml" | "yml" => false,
        "json" => is_bracketed,
        _ => {
            is_bracketed
                && !first.starts_with(char::is_alphabetic)
                && !text.lines().any(|it| it.trim_end() == "---")
        }
    }
}

fn parse_json(text: &str) -> serde_json::Result<Vec<Value>> {
    // Only this pass limits the depth, and reports positions in the file.
    Deserializer::from_str(text).into_iter::<Value>().try_for_each(|it| it.map(drop))?;
    Deserializer::from_str(text).into_iter::<&RawValue>().map(|it| as_written(it?)).collect()
}

fn as_written(raw: &RawValue) -> serde_json::Result<Value> {
    let text = raw.get();
    match text.as_bytes().first() {
        Some(b'{') => {
            let fields: BTreeMap<String, &RawValue> = serde_json::from_str(text)?;
            fields.into_iter().map(|(key, it)| Ok((key, as_written(it)?))).collect()
        }
        Some(b'[') => {
            serde_json::from_str::<Vec<&RawValue>>(text)?.into_iter().map(as_written).collect()
        }
        Some(b'"') => serde_json::from_str(text),
        _ => Ok(plain_scalar(text)),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn one(text: &str) -> Value {
        parse(text, "").expect("valid").remove(0)
    }

    fn error(text: &str, extension: &str) -> String {
        format!("{:#}", parse(text, extension).expect_err("invalid"))
    }

    #[test]
    fn scalars_keep_their_text() {
        let written = ["3.10", "1234e56", "0755", "0x1F", "+1", "1.", "True", "no", "1:30", "-0"];
        for text in written.into_iter().chain(["12345678901234567890123", "2026-01-01", ".inf"]) {
            assert_eq!(one(&format!("a: {text}")), json!({"a": text}));
            assert_eq!(one(&format!("{text}: a")), json!({text: "a"}));
        }
        assert_eq!(one(r#"{"a": [3.10, 1e3, 0.5, -2]}"#), json!({"a": ["3.10", "1e3", 0.5, -2]}));
        let typed = "[a, 1, 0.5, 1.0, true, ~, null, '1', !!str 1, !!int '2', \"null\"]";
        assert_eq!(one(typed), json!(["a", 1, 0.5, 1.0, true, null, null, "1", "1", 2, "null"]));
        assert_eq!(one("a:\nb: ''\nc: |\n  1\n"), json!({"a": null, "b": "", "c": "1\n"}));
    }

    #[test]
    fn merges_apply_at_every_depth_and_own_keys_win() {
        let text = "a: &a {x: 1, y: 1}\nb: &b {y: 2, <<: *a}\nc: {d: [{<<: [*b, {x: 3, z: 3}]}]}\n\
                    e: {'<<': 1}";
        let document = one(text);
        assert_eq!(document["c"], json!({"d": [{"x": 1, "y": 2, "z": 3}]}));
        assert_eq!(document["e"], json!({"<<": 1}));
    }

    #[test]
    fn a_file_may_hold_several_documents() {
        for text in ["{\"a\": 1}\n{\"a\": 2}", "{\"a\": 1}\n---\n{\"a\": 2}", "{a: 1}\n---\na: 2"] {
            assert_eq!(parse(text, "").expect("valid"), [json!({"a": 1}), json!({"a": 2})]);
        }
    }

    #[test]
    fn broken_json_is_reported_as_json() {
        let comment = "{\"name\": \"j\",\n /* paused */ \"disabled\": true}";
        for text in [comment, "{\"a\": 1,\n}", "{\"a\":\n b}", "[{\n\"id\": ]"] {
            for extension in ["", "json"] {
                let error = error(text, extension);
                assert!(error.starts_with("invalid JSON") && error.contains("line 2"), "{error}");
            }
        }
        assert!(error("// a job\n{\"a\": 1}", "").starts_with("invalid JSON"));
        assert!(error("{a: 1}", "json").starts_with("invalid JSON"));
        assert!(error(comment, "yaml").contains("comments start with #"));
    }

    #[test]
    fn yaml_errors_name_the_cause_and_line() {
        for (line, cause) in [
            ("cmd: [b}", "invalid YAML"),
            ("id: b", "repeats the key 'id'"),
            ("b: {<<: 1}", "a mapping or a list of mappings"),
            ("b: &b [*b]", "contains itself"),
            ("b: !secret c", "unsupported tag !secret"),
            ("[b]: c", "a key must be text"),
        ] {
            let error = error(&format!("id: a\n{line}"), "");
            assert!(error.contains(cause) && error.contains("line 2"), "{error}");
        }
    }

    #[test]
    fn depth_and_alias_expansion_are_bounded() {
        let aliases = |level: usize, count: usize| {
            format!("a{level}: &a{level} [{}]\n", format!("*a{},", level - 1).repeat(count))
        };
        let wide: String = (1..30).map(|it| aliases(it, 9)).collect();
        assert!(error(&format!("a0: &a0 x\n{wide}"), "").contains("aliases expand"));
        let deep: String = (1..200).map(|it| aliases(it, 1)).collect();
        assert!(error(&format!("a0: &a0 x\n{deep}"), "").contains("nested"));
        assert!(error(&"- ".repeat(100_000), "").starts_with("invalid YAML"));
        assert!(error(&"[".repeat(100_000), "").starts_with("invalid JSON"));
    }
}
