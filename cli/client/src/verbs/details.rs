//! Formatting shared by `status`, `task show` and `agent show`.

use std::fmt;
use std::time::{Duration, UNIX_EPOCH};

use crate::table::{Row, align, render};

/// Writes aligned name and value pairs, omitting empty values.
pub(super) fn fields(out: &mut fmt::Formatter<'_>, fields: &[(&str, &str)]) -> fmt::Result {
    let set = fields.iter().filter(|(_, value)| !value.is_empty());
    let lines: Vec<_> = set.map(|&(name, value)| vec![name.to_owned(), value.to_owned()]).collect();
    out.write_str(align(&lines).trim_end())
}

/// Writes a table after a blank line, unless it has no rows.
pub(super) fn section<R: Row>(out: &mut fmt::Formatter<'_>, rows: &[R]) -> fmt::Result {
    if rows.is_empty() {
        return Ok(());
    }
    write!(out, "\n\n{}", render(rows).trim_end())
}

/// Joins pairs as `a=1, b=2`.
pub(super) fn pairs<'a>(pairs: impl IntoIterator<Item = (&'a String, &'a String)>) -> String {
    pairs.into_iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(", ")
}

/// Formats seconds since the epoch in UTC. Executors choose their timestamps, so the range is clamped.
pub fn time(seconds: f64) -> String {
    const YEAR_9999: f64 = 253_370_764_800.0;
    let since_epoch = Duration::from_secs(seconds.min(YEAR_9999) as u64);
    humantime::format_rfc3339_seconds(UNIX_EPOCH + since_epoch).to_string()
}

/// Like [`time`], from milliseconds.
pub(super) fn time_ms(milliseconds: u64) -> String {
    time((milliseconds / 1000) as f64)
}
