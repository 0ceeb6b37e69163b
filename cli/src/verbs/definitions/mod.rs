//! What the `service` and `job` commands share: reading definitions, responses and task output.

mod file;
mod logs;
mod source;

use serde_json::Value;

pub(super) use self::file::read;
pub(super) use self::logs::Logs;
pub(super) use self::source::Source;
use crate::say::say;

pub(super) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

pub(super) fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// Parses a flag's `KEY=VALUE`.
pub(super) fn pair(text: &str) -> Result<(String, String), &'static str> {
    text.split_once('=')
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .ok_or("expected KEY=VALUE")
}

/// Parses a flag's number. JSON has no NaN or infinity, and would send them as an absent field.
pub(super) fn amount(text: &str) -> Result<f64, &'static str> {
    text.parse().ok().filter(|it: &f64| it.is_finite()).ok_or("expected a number")
}

/// Warns about the `ignoredFields` of a response.
pub(super) fn warn_of_ignored(response: &Value, label: &str) {
    for field in items(&response["ignoredFields"]) {
        say(&format!("warning: {label}ignoring the unknown field {}", text(field)));
    }
}

/// Formats the `evicts` of a dry run.
pub(super) fn evictions(prediction: &Value) -> impl Iterator<Item = String> {
    items(&prediction["evicts"]).iter().map(|it| {
        format!(
            "  would evict {} (role {}, priority {})",
            text(&it["taskId"]),
            text(&it["role"]),
            it["priority"]
        )
    })
}
