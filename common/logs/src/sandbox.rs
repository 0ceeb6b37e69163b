//! The files in a sandbox that mark gaps in its `stdout` and `stderr`.

/// The empty file which shows that output could not be written.
pub const DROP_MARKER: &str = ".output-dropped";
/// The empty file which shows that a part of the output is only in the sandbox, and not among the stored lines. Only the
/// shims of the previous release write it.
pub const UNSTORED_MARKER: &str = ".output-unstored";

/// Returns the name of the empty file which shows that rotation has deleted a part of the stream `name`.
pub fn truncation_marker(name: &str) -> String {
    format!(".{name}-truncated")
}
