//! Reads the text of a file, whatever its byte order mark and line endings.

use std::fs::File;
use std::io::{self, Read};

/// The maximum size of a Compose file or an environment file.
const FILE_BYTES_MAX: u64 = 8 << 20;

/// Reads a file, or for `-` standard input.
pub(crate) fn read(path: &str) -> io::Result<String> {
    let source: Box<dyn Read> =
        if path == "-" { Box::new(io::stdin()) } else { Box::new(File::open(path)?) };
    let mut bytes = Vec::new();
    source.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    decode(bytes)
}

/// Returns the text of a file's content.
pub(super) fn decode(bytes: Vec<u8>) -> io::Result<String> {
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(io::Error::other(format!("it exceeds {} MiB", FILE_BYTES_MAX >> 20)));
    }
    let text = String::from_utf8(bytes).ok().filter(|it| !it.contains('\0'));
    let text = text.ok_or_else(|| io::Error::other("unsupported encoding; save it as UTF-8"))?;
    Ok(text.trim_start_matches('\u{feff}').replace("\r\n", "\n"))
}

/// Returns the directory of an absolute path.
pub(super) fn parent(path: &str) -> &str {
    path.rsplit_once('/').map(|(it, _)| it).filter(|it| !it.is_empty()).unwrap_or("/")
}
