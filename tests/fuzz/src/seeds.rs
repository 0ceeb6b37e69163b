//! Builds seeds from inline texts and from the repository's files.

use std::path::Path;

/// Valid inputs of a target.
pub(crate) type Seeds = Vec<Vec<u8>>;

pub(crate) fn inline(texts: &[&str]) -> Seeds {
    texts.iter().map(|text| text.as_bytes().to_vec()).collect()
}

/// Reads a file by its path from the repository's root.
pub(crate) fn read(path: &str) -> String {
    let text =
        std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(path));
    text.unwrap_or_else(|error| panic!("cannot read {path}: {error}"))
}
