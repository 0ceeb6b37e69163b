//! Appends to a log. Its writers lock its directory, and enforce its size themselves, also while the agent is down.

use std::fs::{DirBuilder, File};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::PathBuf;

use memchr::{memchr, memchr_iter, memrchr};
use serde::{Deserialize, Serialize};

use crate::api::Stream;
use crate::block::{Block, now};
use crate::layout::{SEGMENT_BYTES, segment, segments};
use crate::retention;

/// A longer line is split.
pub const LINE_BYTES_MAX: usize = 256 << 10;
/// How much output becomes one block, apart from the start of its first line.
pub const CHUNK_BYTES: usize = 16 << 10;

/// A log, and the size above which its oldest segments are deleted. The last two always stay.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Target {
    pub directory: PathBuf,
    pub bytes_max: u64,
}

/// Opens its files with the first write, so a silent task costs nothing.
#[derive(Debug)]
pub struct Writer {
    target: Target,
    /// The directory, and the segment that was the newest at the last write.
    open: Option<(File, File)>,
}

/// Unlocks explicitly, because a forked process may share the descriptor.
struct Lock<'a>(&'a File);

impl<'a> Lock<'a> {
    fn take(directory: &'a File) -> io::Result<Self> {
        directory.lock().map(|()| Self(directory))
    }
}

impl Drop for Lock<'_> {
    fn drop(&mut self) {
        let _ = self.0.unlock();
    }
}

impl Writer {
    pub fn new(target: Target) -> Self {
        Self { target, open: None }
    }

    /// Appends entries, each with its time, its task and whole lines.
    pub fn append(&mut self, stream: Stream, entries: &[(u64, &str, &[u8])]) -> io::Result<()> {
        let mut bytes = Vec::new();
        for &(time, task, text) in entries {
            Block { time, stream, task, text }.encode(&mut bytes);
        }
        if let Some((directory, file)) = &mut self.open {
            let _lock = Lock::take(directory)?;
            let metadata = file.metadata()?;
            if metadata.nlink() > 0 && metadata.len() < SEGMENT_BYTES {
                return file.write_all(&bytes);
            }
        }
        match self.reopen(&bytes) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                DirBuilder::new().recursive(true).mode(0o700).create(&self.target.directory)?;
                self.reopen(&bytes)
            }
            result => result,
        }
    }

    /// Appends to the newest segment, or starts the next.
    fn reopen(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.open = None;
        let Target { directory: path, bytes_max } = &self.target;
        let directory = File::open(path)?;
        let lock = Lock::take(&directory)?;
        let open = |start| File::options().append(true).create(true).open(segment(path, start));
        let mut older = segments(path)?;
        // A log that is created again starts above the positions of its earlier readers.
        let start = older.pop().unwrap_or_else(|| now().saturating_mul(1000));
        let mut file = open(start)?;
        let size = file.metadata()?.len();
        if size >= SEGMENT_BYTES {
            let end = start.saturating_add(size + SEGMENT_BYTES);
            for old in older.into_iter().take_while(|old| end - old > *bytes_max) {
                // The agent may have deleted it.
                let _ = retention::delete(path, old);
            }
            file = open(end - SEGMENT_BYTES)?;
        }
        file.write_all(bytes)?;
        drop(lock);
        self.open = Some((directory, file));
        Ok(())
    }
}

/// Stores one stream of a task in whole lines. Dropping it stores an unterminated last line.
#[derive(Debug)]
pub struct Recorder {
    writer: Writer,
    stream: Stream,
    pub task: String,
    /// The start of a line.
    pending: Vec<u8>,
    /// The number of lines that could not be written, with the last cause.
    lost: Option<(usize, io::Error)>,
}

impl Recorder {
    pub fn new(target: Target, stream: Stream, task: String) -> Self {
        Self { writer: Writer::new(target), stream, task, pending: Vec::new(), lost: None }
    }

    /// Takes more output. Lines that do not fit on a full disk are counted, so that the program keeps running.
    pub fn write(&mut self, data: &[u8]) {
        for chunk in data.chunks(CHUNK_BYTES) {
            let first_line = self.pending.len() + memchr(b'\n', chunk).unwrap_or(chunk.len());
            self.pending.extend_from_slice(chunk);
            let mut end = memrchr(b'\n', chunk).map(|at| self.pending.len() - chunk.len() + at + 1);
            if first_line > LINE_BYTES_MAX {
                let starts_character = |at: &usize| self.pending[*at] & 0xc0 != 0x80;
                let cut = (LINE_BYTES_MAX - 3..=LINE_BYTES_MAX).rfind(starts_character);
                let cut = cut.unwrap_or(LINE_BYTES_MAX);
                self.pending.insert(cut, b'\n');
                end = Some(end.unwrap_or(cut) + 1);
            }
            if let Some(end) = end {
                let rest = self.pending.split_off(end);
                let lines = std::mem::replace(&mut self.pending, rest);
                self.store(&lines);
            }
        }
    }

    /// Ends the current line, if one has begun.
    pub fn flush(&mut self) {
        if !self.pending.is_empty() {
            self.write(b"\n");
        }
        self.report_loss();
    }

    fn store(&mut self, lines: &[u8]) {
        self.report_loss();
        if let Err(error) = self.writer.append(self.stream, &[(now(), &self.task, lines)]) {
            let earlier = self.lost.take().map_or(0, |(count, _)| count);
            self.lost = Some((earlier + memchr_iter(b'\n', lines).count(), error));
        }
    }

    fn report_loss(&mut self) {
        self.lost.take_if(|(count, cause)| {
            let line = format!("mesolith: cannot store {count} lines: {cause}\n");
            self.writer.append(Stream::Stderr, &[(now(), &self.task, line.as_bytes())]).is_ok()
        });
    }
}

impl Drop for Recorder {
    fn drop(&mut self) {
        self.flush();
    }
}
