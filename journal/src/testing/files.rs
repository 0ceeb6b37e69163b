//! Lists and corrupts journal files.

use std::fs;
use std::path::{Path, PathBuf};

/// Those in a directory whose names begin so, in order.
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

/// Flips a bit within what a closed file or a snapshot has packed first. Gives what the file held.
///
/// # Panics
/// When the file cannot be read or written.
pub fn damage(path: &Path) -> Vec<u8> {
    let good = fs::read(path).expect("readable");
    // what zstd packs begins so; a small state is not packed
    let packed = good.windows(4).position(|it| it == [0x28, 0xb5, 0x2f, 0xfd]);
    let mut bad = good.clone();
    bad[packed.map_or(good.len() / 2, |at| at + 20)] ^= 1;
    fs::write(path, bad).expect("written");
    good
}
