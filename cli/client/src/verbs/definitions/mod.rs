//! What the `service` and `job` commands share: reading definitions, responses and task output.

mod condition;
mod contents;
mod differences;
mod file;
pub(crate) mod files;
pub(super) mod network;
mod shell_text;
mod source;
mod template;

use routes::types::Victim;
pub(super) use scheduler_admission::text::{amount, megabytes, number, pair, seconds};
use serde_json::Value;
use task_usage::names::short_name;

pub(super) use self::condition::IfVersion;
pub(super) use self::contents::ContentFlags;
pub(super) use self::differences::{Difference, describe};
pub(super) use self::file::read;
pub(super) use self::source::Source;
pub(super) use self::template::{Outline, container, placement};
use crate::say::say;

/// Reads a string of a Marathon or Chronos document.
pub(super) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Reads a list of a Marathon or Chronos document.
pub(super) fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// Warns about the unknown fields of a document.
pub(super) fn warn_of_ignored(fields: &[String], label: &str) {
    for field in fields {
        say(&format!("warning: {label}ignoring the unknown field {field}"));
    }
}

/// Formats the evictions of a dry run.
pub(super) fn evictions(victims: &[Victim]) -> impl Iterator<Item = String> {
    let line = |it: &Victim| {
        format!(
            "  would evict {} (role {}, priority {})",
            short_name(&it.task_id),
            it.role,
            it.priority
        )
    };
    victims.iter().map(line)
}

/// Parses a flag whose amount cannot be zero.
pub(crate) fn positive_amount(text: &str) -> Result<scheduler_core::template::Amount, String> {
    let number = text.parse::<f64>().ok().filter(|number| *number >= 0.001);
    number.ok_or("expected a number of at least 0.001")?.try_into()
}
