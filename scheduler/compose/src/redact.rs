//! Renders a Compose file for a viewer. Any free text can be a secret, so only the values of known keys are shown.

use std::fmt::Write;

use crate::limits::Limits;
use crate::node::{Node, Value};
use crate::yaml;

const HIDDEN: &str = "<hidden>";
/// The keys of a service whose values describe only its structure.
const SHOWN: [&str; 14] = [
    "configs",
    "cpus",
    "depends_on",
    "deploy",
    "expose",
    "image",
    "mem_limit",
    "networks",
    "ports",
    "profiles",
    "restart",
    "scale",
    "secrets",
    "volumes",
];
/// The keys below those that have free text.
const FREE_TEXT: [&str; 3] = ["labels", "driver_opts", "options"];

/// Returns the keys of a file with its harmless values, and without its comments.
pub fn redact(text: &str) -> String {
    let render = |document: &Node| {
        let mut out = String::new();
        write(document, &mut Vec::new(), &mut out);
        format!("{}\n", out.trim_start())
    };
    let documents = yaml::parse_compose(text, "", Limits::TEXT);
    documents.map_or_else(
        |_| HIDDEN.into(),
        |all| all.iter().map(render).collect::<Vec<_>>().join("---\n"),
    )
}

fn is_shown(path: &[&str]) -> bool {
    match path {
        ["name" | "version"] => true,
        ["services", _, key, rest @ ..] => {
            SHOWN.contains(key)
                && !rest.iter().any(|key| FREE_TEXT.contains(key) || key.starts_with("x-"))
        }
        _ => false,
    }
}

fn write<'a>(node: &'a Node, path: &mut Vec<&'a str>, out: &mut String) {
    let is_name =
        |key: &str| key.chars().all(|next| next.is_ascii_alphanumeric() || "._-".contains(next));
    let mut child = |key: &'a str, label: &str, value: &'a Node| {
        let _ = write!(out, "\n{}{label}", "  ".repeat(path.len()));
        path.push(key);
        write(value, path, out);
        path.pop();
    };
    match &node.value {
        Value::Null => {}
        Value::List(items) => items.iter().for_each(|item| child("", "-", item)),
        Value::Map(entries) => entries.iter().for_each(|(key, value)| {
            child(key, &format!("{}:", if is_name(key) { key } else { HIDDEN }), value);
        }),
        Value::Plain(text) | Value::Text(text) => {
            let _ = write!(out, " {}", if is_shown(path) { text } else { HIDDEN });
        }
    }
}
