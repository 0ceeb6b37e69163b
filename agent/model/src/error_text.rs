//! Formats error chains for status messages and logs.

/// Longest text of an error, in bytes: names in it may be anybody's, and the masters keep what is said of tasks.
const TEXT_BYTES_MAX: usize = 4096;

/// An error with its causes, as people read it in a task's status.
pub fn error_chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        text = format!("{text}: {error}");
        cause = error.source();
    }
    shorten(text)
}

/// Leaves out what is too much to be read.
pub fn shorten(text: String) -> String {
    // Mask first: a truncated URI could no longer be recognized.
    let mut text = protocol::redact::redacted(text);
    if let Some(end) = (0..=TEXT_BYTES_MAX).rev().find(|end| text.is_char_boundary(*end))
        && end < text.len()
    {
        text.truncate(end);
        text.push('…');
    }
    text
}
