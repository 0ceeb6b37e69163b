//! Sanitizes user-controlled text for terminals, JSON and spreadsheets.

use std::borrow::Cow;
use std::fmt::Display;

use event_log::{escape, steers};
use protocol::redact::uri_passwords;
use serde::Serialize;

/// Masks URI passwords, and escapes control characters (newlines too) and bidi controls.
pub fn plain(text: &str) -> Cow<'_, str> {
    match uri_passwords(text) {
        Cow::Borrowed(text) => escape(text),
        Cow::Owned(masked) => escape(&masked).into_owned().into(),
    }
}

/// Sanitizes each line of a multi-line report.
pub(crate) fn lines(report: &impl Display) -> String {
    report.to_string().split('\n').map(plain).collect::<Vec<_>>().join("\n")
}

/// Serializes `value` as one line of JSON that is safe to print.
pub fn json(value: &(impl Serialize + ?Sized)) -> serde_json::Result<String> {
    serde_json::to_string(value).map(escape_json)
}

/// Escapes DEL, C1 and bidi controls, which JSON allows unescaped. The decoded value is unchanged.
pub(crate) fn escape_json(json: String) -> String {
    let is_unsafe = |c: char| c > '~' && steers(c);
    if !json.contains(is_unsafe) {
        return json;
    }
    let escaped =
        |c: char| if is_unsafe(c) { format!("\\u{:04x}", u32::from(c)) } else { c.into() };
    json.chars().map(escaped).collect()
}

/// Sanitizes a CSV cell. A leading apostrophe keeps spreadsheets from evaluating it as a formula.
pub fn csv_cell(text: &str) -> String {
    let text = plain(text);
    if text.trim_start().starts_with(['=', '+', '-', '@']) {
        format!("'{text}")
    } else {
        text.into()
    }
}

/// Escapes a chunk of a task's log, keeping newlines, tabs and colors. Also returns the number of bytes
/// consumed, which excludes a character that the chunk's end cuts short.
pub(crate) fn log_chunk(bytes: &[u8]) -> (String, usize) {
    let cut = bytes.utf8_chunks().last().map_or(0, |chunk| chunk.invalid().len());
    let length = if cut < bytes.len() { bytes.len() - cut } else { cut };
    let text = String::from_utf8_lossy(&bytes[..length]).replace("\r\n", "\n");
    (text.split('\n').map(with_colors_only).collect::<Vec<_>>().join("\n"), length)
}

/// Escapes all but the SGR sequences of a line, and ends their effect with it.
pub(crate) fn with_colors_only(line: &str) -> String {
    const CSI: &str = "\x1b[";
    let escape = |text: &str| text.split('\t').map(escape).collect::<Vec<_>>().join("\t");
    let mut parts = line.split(CSI);
    let mut text = escape(parts.next().unwrap_or_default());
    for part in parts {
        let is_color =
            part.trim_start_matches(|it: char| it.is_ascii_digit() || it == ';').starts_with('m');
        text.extend([if is_color { CSI.to_owned() } else { escape(CSI) }, escape(part)]);
    }
    if text.contains(CSI) {
        text.extend([CSI, "0m"]);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_colors_reach_a_terminal() {
        assert_eq!(log_chunk(b"a\x1b[1;31mb\r\n").0, "a\x1b[1;31mb\x1b[0m\n");
        assert_eq!(with_colors_only("\x1b[2J\x1b]0;m\ra"), "\\u{1b}[2J\\u{1b}]0;m\\ra");
    }

    #[test]
    fn control_and_bidi_characters_are_escaped() {
        let check = |text: &str, expected: &str| assert_eq!(plain(text), expected);
        check("task \"ä\" \\", "task \"ä\" \\");
        check("a\n\u{1b}]0;x\u{7}b", "a\\n\\u{1b}]0;x\\u{7}b");
        check("a\u{9b}1m\u{202e}b\u{200f}", "a\\u{9b}1m\\u{202e}b\\u{200f}");
    }

    #[test]
    fn escaped_json_decodes_to_the_same_value() {
        let value = "ä\\\u{7f}\u{9b}\u{202e}\n";
        let text = json(value).expect("a string");
        assert!(!text.contains(steers), "{text:?}");
        assert_eq!(serde_json::from_str::<String>(&text).expect("JSON"), value);
    }

    #[test]
    fn formulas_are_neutralized() {
        for formula in ["=1+1", "+1", "-1", "@SUM(A1)", " =1"] {
            assert_eq!(csv_cell(formula), format!("'{formula}"));
        }
        assert_eq!([csv_cell("\t=1"), csv_cell("a=1")], ["\\t=1", "a=1"]);
    }

    #[test]
    fn log_chunks_keep_layout_and_split_characters() {
        assert_eq!(log_chunk(b"a\t\x1b[2J\r\n"), ("a\t\\u{1b}[2J\n".into(), 8));
        assert_eq!(log_chunk(b"a\xc3"), ("a".into(), 1));
        assert_eq!(log_chunk(b"\x9b"), ("\u{fffd}".into(), 1));
    }
}
