//! Formatting shared by `status`, `task show` and `agent show`.

use std::fmt;

use crate::table::align;

/// Writes aligned name and value pairs, omitting empty values.
pub(super) fn fields(out: &mut fmt::Formatter<'_>, fields: &[(&str, &str)]) -> fmt::Result {
    let set = fields.iter().filter(|(_, value)| !value.is_empty());
    let lines: Vec<_> = set.map(|&(name, value)| vec![name.to_owned(), value.to_owned()]).collect();
    out.write_str(align(&lines).trim_end())
}

/// Writes a table after a blank line, unless it has no rows.
pub(super) fn section<R: crate::table::Row>(
    out: &mut fmt::Formatter<'_>,
    rows: &[R],
) -> fmt::Result {
    if rows.is_empty() {
        return Ok(());
    }
    write!(out, "\n\n{}", crate::table::render(rows).trim_end())
}

/// Joins pairs as `a=1, b=2`.
pub(super) fn pairs<'a>(pairs: impl IntoIterator<Item = (&'a String, &'a String)>) -> String {
    pairs.into_iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(", ")
}

/// Formats seconds since the epoch in UTC. Executors choose their timestamps, so the range is clamped.
pub(super) fn time(seconds: f64) -> String {
    const YEAR_9999: f64 = 253_370_764_800.0;
    replay::Time((seconds.clamp(0.0, YEAR_9999) * 1000.0) as u64).to_string()
}
