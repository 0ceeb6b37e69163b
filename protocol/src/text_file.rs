//! Reads configuration files as editors save them: with or without a byte order mark, and with any line ending.

use std::path::Path;
use std::{fs, io};

/// Reads a UTF-8 or UTF-16 file. The result has no byte order mark, and its lines end in LF.
pub fn read(path: impl AsRef<Path>) -> io::Result<String> {
    let text = String::from_utf8(read_bytes(path)?);
    let text = text.map_err(|_| invalid_encoding())?;
    if text.contains('\0') {
        return Err(invalid_encoding());
    }
    Ok(text.replace("\r\n", "\n").replace('\r', "\n"))
}

/// Reads a file without its byte order mark, and converts UTF-16 to UTF-8.
pub fn read_bytes(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    decode(fs::read(path)?)
}

/// Removes a byte order mark, and converts UTF-16 to UTF-8.
pub fn decode(bytes: Vec<u8>) -> io::Result<Vec<u8>> {
    match bytes.as_slice() {
        [0xEF, 0xBB, 0xBF, rest @ ..] => Ok(rest.to_vec()),
        [0xFF, 0xFE, rest @ ..] => from_utf16(rest, u16::from_le_bytes),
        [0xFE, 0xFF, rest @ ..] => from_utf16(rest, u16::from_be_bytes),
        _ => Ok(bytes),
    }
}

/// Returns the trimmed lines that are neither empty nor `#` comments.
pub fn lines(text: &str) -> impl Iterator<Item = &str> {
    text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'))
}

fn from_utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> io::Result<Vec<u8>> {
    let (pairs, []) = bytes.as_chunks::<2>() else { return Err(invalid_encoding()) };
    let units: Vec<u16> = pairs.iter().copied().map(unit).collect();
    String::from_utf16(&units).map(String::into_bytes).map_err(|_| invalid_encoding())
}

fn invalid_encoding() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "unsupported encoding; save the file as UTF-8")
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
