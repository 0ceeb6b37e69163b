//! A directory of append-only files of frames, with a size limit. A file is named after the start of its first frame.
//!
//! Each [record](durable_file::record) is a [`Record`] in `MessagePack`. Readers stop at a torn record, and writers never
//! continue a file after an error or a restart, so nothing needs `fsync` or repair.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::frame::{Frame, Key, Totals};

/// How long frames are kept.
const RETENTION_MS: u64 = 7 * 86_400_000;
/// A file has at most this part of the size limit, apart from its last record.
const FILE_DIVISOR: u64 = 16;
const BLOCK_BYTES: u64 = 4096;

#[derive(Serialize, Deserialize)]
struct Record {
    start: u64,
    end: u64,
    /// The keys that the file has not had yet. A row names its key by its position in the file.
    keys: Vec<Key>,
    rows: Vec<(usize, Totals)>,
}

/// The files of one resolution.
#[derive(Clone, Debug)]
pub(crate) struct Segments {
    pub(crate) directory: PathBuf,
    /// The frames of a file start within one multiple of this time.
    pub(crate) span_ms: u64,
    pub(crate) bytes_max: u64,
}

/// The file that is being written.
#[derive(Debug)]
pub(crate) struct OpenSegment {
    file: File,
    start: u64,
    bytes: u64,
    positions: BTreeMap<Key, usize>,
}

impl Segments {
    /// Lists the files with their starts, oldest first.
    pub(crate) fn list(&self) -> io::Result<Vec<(u64, PathBuf)>> {
        let entries = match fs::read_dir(&self.directory) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries?.flatten(),
        };
        let named = |it: fs::DirEntry| Some((it.file_name().to_str()?.parse().ok()?, it.path()));
        let mut all: Vec<(u64, PathBuf)> = entries.filter_map(named).collect();
        all.sort();
        Ok(all)
    }

    /// Appends to `open`, or else to a new file. Returns the file for the next frame.
    pub(crate) fn append(
        &self,
        open: Option<OpenSegment>,
        frame: &Frame,
    ) -> io::Result<OpenSegment> {
        let fits = |it: &OpenSegment| {
            it.start <= frame.start
                && it.start / self.span_ms == frame.start / self.span_ms
                && it.bytes < self.bytes_max / FILE_DIVISOR
        };
        let mut open = open.filter(fits).map_or_else(|| self.create(frame.start), Ok)?;
        let (mut keys, mut rows) = (Vec::new(), Vec::new());
        for (key, totals) in &frame.rows {
            let next = open.positions.len();
            let position = open.positions.get(key).copied().unwrap_or(next);
            if position == next {
                open.positions.insert(key.clone(), next);
                keys.push(key.clone());
            }
            rows.push((position, *totals));
        }
        let record = Record { start: frame.start, end: frame.end, keys, rows };
        let body = rmp_serde::to_vec(&record).map_err(io::Error::other)?;
        let bytes = durable_file::record::encode(&body);
        open.file.write_all(&bytes)?;
        open.bytes += bytes.len() as u64;
        Ok(open)
    }

    /// Deletes the files that have expired or that leave no space for a new one, and creates that.
    fn create(&self, start: u64) -> io::Result<OpenSegment> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.directory)?;
        let mut total = 2 * self.bytes_max / FILE_DIVISOR;
        let mut files = self.list()?;
        // After the clock was set back, files of the future must not outlast the current ones.
        files.sort_by_key(|(begin, _)| begin.abs_diff(start));
        let mut name = start;
        for (begin, path) in files {
            name += u64::from(begin == name);
            let bytes = fs::metadata(&path)?.len();
            total += bytes.next_multiple_of(BLOCK_BYTES);
            let has_expired = start.saturating_sub(begin) > RETENTION_MS + self.span_ms;
            if bytes == 0 || total > self.bytes_max || has_expired {
                fs::remove_file(path)?;
            }
        }
        let file = File::create_new(self.directory.join(name.to_string()))?;
        Ok(OpenSegment { file, start, bytes: 0, positions: BTreeMap::new() })
    }
}

/// Visits the intact rows of a file with their frames' times. `select` maps each key once, or omits its rows.
pub(crate) fn read<T>(
    path: &Path,
    select: impl Fn(Key) -> Option<T>,
    mut visit: impl FnMut((u64, u64), &T, &Totals),
) -> io::Result<()> {
    let bytes = match fs::read(path) {
        // It has just been pruned.
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        bytes => bytes?,
    };
    let (bodies, mut keys) = (durable_file::record::bodies(&bytes), Vec::new());
    for record in bodies.map_while(|body| rmp_serde::from_slice::<Record>(body).ok()) {
        keys.extend(record.keys.into_iter().map(&select));
        for (position, totals) in &record.rows {
            if let Some(Some(key)) = keys.get(*position) {
                visit((record.start, record.end), key, totals);
            }
        }
    }
    Ok(())
}
