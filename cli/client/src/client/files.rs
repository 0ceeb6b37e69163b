//! Reads tokens, secrets and certificates from files, within a size limit.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use anyhow::{Context, ensure};
use identity::token::Bearer;
use protocol::text_file;

use super::context::certificates;

const BYTES_MAX: u64 = 1 << 20;

/// Reads a text file.
pub(crate) fn read_small(path: &Path) -> anyhow::Result<String> {
    text_file::decode(&read_bytes(path)?).with_context(|| format!("cannot read {}", path.display()))
}

/// Returns the value of a connection setting, which is in a file if its text is `file://PATH`.
pub(crate) fn read_setting(text: &str) -> anyhow::Result<String> {
    match text.strip_prefix("file://") {
        Some(path) => Ok(read_small(Path::new(path))?.trim().to_owned()),
        None => Ok(text.to_owned()),
    }
}

/// Reads a PEM file. The text around its sections may have any encoding.
pub(crate) fn read_pem(path: &Path) -> anyhow::Result<String> {
    Ok(text_file::decode_lossy(&read_bytes(path)?).0)
}

fn read_bytes(path: &Path) -> anyhow::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|it| it.take(BYTES_MAX + 1).read_to_end(&mut bytes));
    let length = read.with_context(|| format!("cannot read {}", path.display()))?;
    ensure!(
        length as u64 <= BYTES_MAX,
        "cannot read {}: it exceeds {BYTES_MAX} bytes",
        path.display()
    );
    Ok(bytes)
}

/// Reads a file with one token.
pub(crate) fn read_token(path: &Path) -> anyhow::Result<Bearer> {
    read_small(path)?.parse().with_context(|| format!("cannot use {}", path.display()))
}

/// Reads the certificates of a PEM file, without any key that it has besides.
pub(crate) fn read_ca(path: &Path) -> anyhow::Result<String> {
    let found =
        certificates(&read_pem(path)?).with_context(|| format!("cannot use {}", path.display()))?;
    Ok(found.iter().map(|it| super::pinning::pem(it)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_setting_can_name_a_file() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "a:1,b:2\n").unwrap();
        assert_eq!(read_setting(&format!("file://{}", file.path().display())).unwrap(), "a:1,b:2");
        assert_eq!(read_setting("a:1").unwrap(), "a:1");
        assert!(
            read_setting("file:///no/such/file").unwrap_err().to_string().contains("/no/such/file")
        );
    }

    #[test]
    fn files_are_read_as_editors_save_them() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for bytes in [&b"\xEF\xBB\xBFa\r\n"[..], b"\xFF\xFEa\0\n\0"] {
            std::fs::write(&file, bytes).unwrap();
            assert_eq!(read_small(file.path()).unwrap(), "a\n");
        }
        std::fs::write(&file, b"\xE9\n-----BEGIN").unwrap();
        assert!(read_small(file.path()).is_err());
        assert!(read_pem(file.path()).unwrap().ends_with("\n-----BEGIN"));
    }
}
