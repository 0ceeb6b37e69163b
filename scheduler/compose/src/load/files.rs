//! Reads Compose files and environment files, up to a size limit.

use std::fs::File;
use std::io::{self, Read};
use std::sync::OnceLock;

/// The maximum size of a Compose file or an environment file.
const FILE_BYTES_MAX: u64 = 8 << 20;

/// Reads a file, or for `-` standard input. That is retained, because a command may load its project again.
pub(crate) fn read(path: &str) -> io::Result<String> {
    static STDIN: OnceLock<String> = OnceLock::new();
    if path != "-" {
        return read_all(File::open(path)?);
    } else if let Some(text) = STDIN.get() {
        return Ok(text.clone());
    }
    let text = read_all(io::stdin())?;
    Ok(STDIN.get_or_init(|| text).clone())
}

fn read_all(source: impl Read) -> io::Result<String> {
    let mut bytes = Vec::new();
    source.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    decode(&bytes)
}

/// Returns the text of a file's content.
pub(super) fn decode(bytes: &[u8]) -> io::Result<String> {
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(io::Error::other(format!("it exceeds {} MiB", FILE_BYTES_MAX >> 20)));
    }
    protocol::text_file::decode(bytes)
}

/// Returns the directory of an absolute path.
pub(super) fn parent(path: &str) -> &str {
    path.rsplit_once('/').map(|(it, _)| it).filter(|it| !it.is_empty()).unwrap_or("/")
}
