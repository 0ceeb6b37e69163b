//! Reads the files that users write, as editors save them: with or without a byte order mark, and with any line ending.

use std::path::Path;
use std::{fs, io};

/// Reads a file and [decodes](decode) it.
pub fn read(path: impl AsRef<Path>) -> io::Result<String> {
    decode(&fs::read(path)?)
}

/// Decodes UTF-8, or UTF-16 with a byte order mark. The result has no byte order mark, and its lines end in LF.
pub fn decode(bytes: &[u8]) -> io::Result<String> {
    let (text, is_malformed) = decode_lossy(bytes);
    if is_malformed || text.contains('\0') {
        let cause = "unsupported encoding; save the file as UTF-8";
        return Err(io::Error::new(io::ErrorKind::InvalidData, cause));
    }
    Ok(text)
}

/// Like [`decode`], but replaces malformed bytes, and returns whether there were any.
pub fn decode_lossy(bytes: &[u8]) -> (String, bool) {
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    (text.replace("\r\n", "\n").replace('\r', "\n"), is_malformed)
}

/// Returns the trimmed lines that are neither empty nor `#` comments.
pub fn lines(text: &str) -> impl Iterator<Item = &str> {
    text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encodings_and_line_endings_are_normalized() {
        let file = tempfile::NamedTempFile::new().expect("a temporary file");
        let decode = |bytes: &[u8]| fs::write(&file, bytes).and_then(|()| read(&file)).ok();
        for bytes in [
            &b"a\nb"[..],
            b"\xEF\xBB\xBFa\r\nb",
            b"a\rb",
            b"\xFF\xFEa\0\n\0b\0",
            b"\xFE\xFF\0a\0\n\0b",
        ] {
            assert_eq!(decode(bytes).as_deref(), Some("a\nb"), "{bytes:?}");
        }
        for bytes in [&b"\xE9"[..], b"a\0b\0", b"\xFF\xFEa"] {
            assert_eq!(decode(bytes), None, "{bytes:?}");
        }
    }
}
