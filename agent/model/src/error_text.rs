//! Formats error chains for status messages and logs.

/// Maximum length of an error text in bytes. It may contain client input, and the masters store task statuses.
const TEXT_BYTES_MAX: usize = 4096;

/// Formats an error and its causes on one line.
pub fn error_chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        text = format!("{text}: {error}");
        cause = error.source();
    }
    shorten(text)
}

/// Redacts a text and truncates it to the maximum length.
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
