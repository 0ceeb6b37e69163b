//! Lists and corrupts journal files.

use std::fs;
use std::path::{Path, PathBuf};

/// Lists the files in `dir` whose names start with `prefix`, in order.
///
/// # Panics
/// When the directory cannot be read.
pub fn files(dir: &Path, prefix: &str) -> Vec<PathBuf> {
    let files = fs::read_dir(dir).expect("readable").map(|file| file.expect("readable").path());
    let named = |path: &PathBuf| {
        path.file_name().is_some_and(|it| it.to_string_lossy().starts_with(prefix))
    };
    let mut files: Vec<_> = files.filter(named).collect();
    files.sort();
    files
}

/// Flips a bit in the first compressed block of a segment or snapshot. Returns the original content.
///
/// # Panics
/// When the file cannot be read or written.
pub fn damage(path: &Path) -> Vec<u8> {
    let good = fs::read(path).expect("readable");
    // This is zstd's magic number. A small state is not compressed.
    let compressed = good.windows(4).position(|it| it == [0x28, 0xb5, 0x2f, 0xfd]);
    let mut bad = good.clone();
    bad[compressed.map_or(good.len() / 2, |at| at + 20)] ^= 1;
    fs::write(path, bad).expect("written");
    good
}
