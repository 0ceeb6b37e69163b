//! A file that stores a value as a snapshot and the changes since, so that a write costs what has changed.
//!
//! The snapshot must show where it ends. A separator and one [record](crate::record) for each change follow it. Nothing is synced.
//! An interrupted append leaves the previous value, and no writer continues a file after that.

use std::fs::File;
use std::io::{self, Write};
use std::path::PathBuf;

use crate::record;
use crate::writer::Writer;

/// No JSON or `MessagePack` value starts with this byte.
const SEPARATOR: u8 = 0xc1;
/// The changes may take as many bytes as their snapshot, or this many after a smaller one.
const CHANGES_BYTES_MIN: u64 = 64 << 10;

/// A value that a [`ChangeLog`] stores.
pub trait Content {
    /// Encodes the whole value.
    fn snapshot(&self) -> io::Result<Vec<u8>>;

    /// Encodes the difference from `stored`, which may be empty. Returns `None` if a snapshot must replace the file.
    fn change_since(&self, stored: &Self) -> io::Result<Option<Vec<u8>>>;
}

/// The only writer of a file, which only its owner can read.
#[derive(Debug)]
pub struct ChangeLog<T: Content> {
    path: PathBuf,
    /// The last value that was stored.
    stored: Option<T>,
    snapshot_bytes: u64,
    /// The size of the file after that value was stored.
    bytes: u64,
}

impl<T: Content> ChangeLog<T> {
    /// Creates a writer whose first write replaces the file.
    pub fn new(path: PathBuf) -> Self {
        Self { path, stored: None, snapshot_bytes: 0, bytes: 0 }
    }

    /// Stores a value. After an error, the file still has the previous one. Blocks.
    pub fn store(&mut self, value: T) -> io::Result<()> {
        let change = match &self.stored {
            Some(stored) => value.change_since(stored)?,
            None => None,
        };
        if !change.is_some_and(|change| change.is_empty() || self.append(&change)) {
            self.replace(&value)?;
        }
        self.stored = Some(value);
        Ok(())
    }

    /// Returns false if the change exceeds the limit, the file is not as this writer left it, or the write fails.
    fn append(&mut self, change: &[u8]) -> bool {
        let mut bytes = record::encode(change);
        if self.bytes == self.snapshot_bytes {
            bytes.insert(0, SEPARATOR);
        }
        let end = self.bytes + bytes.len() as u64;
        if end - self.snapshot_bytes > self.snapshot_bytes.max(CHANGES_BYTES_MIN) {
            return false;
        }
        let Ok(mut file) = File::options().append(true).open(&self.path) else { return false };
        let is_intact = file.metadata().is_ok_and(|it| it.len() == self.bytes);
        if !is_intact || file.write_all(&bytes).is_err() {
            return false;
        }
        self.bytes = end;
        true
    }

    fn replace(&mut self, value: &T) -> io::Result<()> {
        let snapshot = value.snapshot()?;
        Writer::volatile().private().replace(&self.path, &snapshot)?;
        self.snapshot_bytes = snapshot.len() as u64;
        self.bytes = self.snapshot_bytes;
        Ok(())
    }
}

/// Iterates over the intact changes in the bytes that follow a snapshot, oldest first.
pub fn changes(after_snapshot: &[u8]) -> impl Iterator<Item = &[u8]> {
    record::bodies(after_snapshot.strip_prefix(&[SEPARATOR]).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::MetadataExt;
    use std::path::Path;

    use super::*;

    /// Text that only grows. Its snapshot ends with a line feed.
    struct Text(String);

    impl Content for Text {
        fn snapshot(&self) -> io::Result<Vec<u8>> {
            Ok(format!("{}\n", self.0).into_bytes())
        }

        fn change_since(&self, stored: &Self) -> io::Result<Option<Vec<u8>>> {
            Ok(self.0.strip_prefix(stored.0.as_str()).map(|added| added.as_bytes().to_vec()))
        }
    }

    fn decode(bytes: &[u8]) -> String {
        let end = bytes.iter().position(|byte| *byte == b'\n').expect("a snapshot");
        let mut text = bytes[..end].to_vec();
        text.extend(changes(&bytes[end + 1..]).flatten());
        String::from_utf8(text).expect("text")
    }

    fn read(path: &Path) -> String {
        decode(&fs::read(path).expect("read"))
    }

    fn log_of(path: &Path, texts: &[&str]) -> ChangeLog<Text> {
        let mut log = ChangeLog::new(path.to_owned());
        for text in texts {
            log.store(Text((*text).to_owned())).expect("stored");
        }
        log
    }

    #[test]
    fn an_append_that_ends_at_any_byte_leaves_the_previous_value() -> io::Result<()> {
        let directory = tempfile::tempdir()?;
        let (path, texts) = (directory.path().join("file"), ["a", "abc", "abcdef"]);
        let ends = [2, 13, 24];
        for length in ends[0]..=ends[2] {
            let mut log = log_of(&path, &texts);
            let whole = fs::read(&path)?;
            assert_eq!(whole.len(), ends[2]);
            let expected = texts[ends.iter().rposition(|end| *end <= length).expect("an end")];
            assert_eq!(decode(&whole[..length]), expected);
            let padded = [&whole[..length], &[0; 32][..]].concat();
            assert_eq!(decode(&padded), expected);
            fs::write(&path, &whole[..length])?;
            log.store(Text("abcdefg".into()))?;
            assert_eq!(read(&path), "abcdefg");
        }
        Ok(())
    }

    #[test]
    fn a_failed_write_keeps_the_value_and_loses_no_change() -> io::Result<()> {
        let directory = tempfile::tempdir()?;
        let (path, draft) = (directory.path().join("file"), directory.path().join("file.tmp"));
        let mut log = log_of(&path, &["a", "ab"]);
        // As on a full disk, a part of a record is written, and no draft can be.
        File::options().append(true).open(&path)?.write_all(&record::encode(b"c")[..5])?;
        fs::create_dir(&draft)?;
        for text in ["abc", "abcd"] {
            log.store(Text(text.into())).expect_err("no draft");
            assert_eq!(read(&path), "ab");
        }
        fs::remove_dir(&draft)?;
        log.store(Text("abcde".into()))?;
        assert_eq!(read(&path), "abcde");
        fs::remove_file(&path)?;
        log.store(Text("abcdef".into()))?;
        assert_eq!(read(&path), "abcdef");
        Ok(())
    }

    #[test]
    fn the_file_and_the_written_bytes_are_bounded() -> io::Result<()> {
        let directory = tempfile::tempdir()?;
        let (path, mut text) = (directory.path().join("file"), "a".repeat(100_000));
        let (mut log, mut snapshots) = (log_of(&path, &[text.as_str()]), 0);
        for _ in 0..400 {
            text.push_str(&"b".repeat(1000));
            log.store(Text(text.clone()))?;
            assert!(fs::metadata(&path)?.len() <= 2 * log.snapshot_bytes);
            snapshots += usize::from(log.bytes == log.snapshot_bytes);
        }
        assert_eq!((snapshots, fs::metadata(&path)?.mode() & 0o777), (2, 0o600));
        assert_eq!(read(&path), text);
        Ok(())
    }
}
