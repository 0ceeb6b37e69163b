//! Percent-encodes the bytes of an HTTP/1 request's target that clients send as they are, and that hyper rejects.

use std::io::Write;

/// The part of a request that the next byte belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Position {
    Method,
    Path,
    Query,
    Rest,
}

impl Position {
    /// Advances over the next bytes. If any of them needs encoding, it stays instead, and returns their replacement.
    pub(super) fn escape(&mut self, bytes: &[u8]) -> Option<Vec<u8>> {
        let (mut position, mut escaped, mut copied) = (*self, Vec::new(), 0);
        let mut is_utf8 = None;
        for (index, byte) in bytes.iter().enumerate() {
            let is_rejected = match (position, byte) {
                (Self::Rest, _) => break,
                (Self::Path | Self::Query, b'<' | b'>')
                | (Self::Path, b'`')
                | (Self::Query, b'"') => true,
                (Self::Path | Self::Query, 0x80..) => !*is_utf8.get_or_insert_with(|| {
                    let target = bytes[index..].split(u8::is_ascii_whitespace).next();
                    str::from_utf8(target.unwrap_or_default()).is_ok()
                }),
                _ => false,
            };
            if is_rejected {
                escaped.extend_from_slice(&bytes[copied..index]);
                let _ = write!(escaped, "%{byte:02X}");
                copied = index + 1;
            }
            position = match (position, byte) {
                (Self::Method, b' ') => Self::Path,
                // It never passes a line break, so it cannot reach a body even if it starts within a head.
                (Self::Method, b'A'..=b'Z' | b'-') => Self::Method,
                (Self::Method, _) | (_, b' ' | b'\r' | b'\n') => Self::Rest,
                (_, b'?') => Self::Query,
                _ => position,
            };
        }
        if escaped.is_empty() {
            *self = position;
            return None;
        }
        escaped.extend_from_slice(&bytes[copied..]);
        Some(escaped)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_target_is_encoded_however_it_is_split() {
        let sent = b"GET /\"`<?\"`>\xe9 HTTP/1.1\r\na: \"<\xe9\r\n\r\n<";
        let expected = b"GET /\"%60%3C?%22`%3E%E9 HTTP/1.1\r\na: \"<\xe9\r\n\r\n<";
        for step in 1..=sent.len() {
            let (mut position, mut seen) = (Position::Method, Vec::<u8>::new());
            for part in sent.chunks(step) {
                let escaped = position.escape(part);
                assert_eq!(escaped.as_ref().and_then(|it| position.escape(it)), None);
                seen.extend(escaped.as_deref().unwrap_or(part));
            }
            assert_eq!(seen, expected, "{step}");
        }
        assert_eq!(Position::Method.escape("GET /é HTTP/1.1\r\n".as_bytes()), None);
    }
}
